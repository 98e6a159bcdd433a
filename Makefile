# The two words of daily work: `make verify` reads, `make fix` writes.

.PHONY: verify lint fix

# Changes nothing.
verify: lint
	cargo test --workspace

lint:
	cargo fmt --all --check
	cargo clippy --workspace --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --quiet

# Formats, and applies what clippy can apply by itself.
fix:
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all
