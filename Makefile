# The two words of daily work: `make verify` reads, `make fix` writes.

.PHONY: verify lint format clippy rustdoc fix

# Changes nothing.
verify: lint
	cargo test --workspace

lint: format clippy rustdoc

format:
	cargo fmt --all --check

clippy:
	cargo clippy --workspace --all-targets --keep-going -- -D warnings

rustdoc:
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --quiet

# Formats, and applies what clippy can apply by itself.
fix:
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all
