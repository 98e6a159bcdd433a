name: CI
on:
  push: {branches: [main]}
  pull_request:
  workflow_call:
permissions: {contents: read}
concurrency: {group: "ci-${{ github.ref }}", cancel-in-progress: true}
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # The tests need Debian, and root with network and mount namespaces.
    container: {image: "rust:1.95.0-bookworm", options: --privileged --init}
    steps:
      - uses: actions/checkout@v4
        # The tests build earlier releases.
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: ./.github/actions/setup
      - run: .ci/run
  # The two commands of the README.
  macos:
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: rustup show active-toolchain || rustup toolchain install
      - run: cargo demo --for 10s
      - run: ulimit -n 10240 && cargo test --workspace
