# A static binary and little else. Build from the repository's root: docker build -f deploy/Dockerfile .
FROM rust:1.100.1-alpine AS build
# The image's own toolchain: rust-toolchain.toml also asks for components that a build does not need.
ENV RUSTUP_TOOLCHAIN=1.100.1
RUN apk add --no-cache musl-dev ca-certificates
# What `zoobridge --version` shows, since .git is not copied: --build-arg ZOOBRIDGE_REVISION="$(git rev-parse --short=12 HEAD)"
ARG ZOOBRIDGE_REVISION
WORKDIR /src
COPY . .
# The builder's cache keeps the compiled dependencies, so a change compiles only this repository's crates.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --release --locked --bin zoobridge && deploy/image/root target/release/zoobridge /image

FROM scratch
COPY --from=build /image /
ENV PATH=/usr/local/bin
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/zoobridge"]
