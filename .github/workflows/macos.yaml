# This is not a job of ci.yaml, because a release requires all of those to pass.
name: macOS
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
concurrency: {group: "macos-${{ github.ref }}", cancel-in-progress: true}
jobs:
  # The two commands of the README.
  macos:
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - run: rustup show active-toolchain || rustup toolchain install
      - run: cargo demo --for 10s
      - run: ulimit -n 10240 && cargo test --workspace
