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
    timeout-minutes: 120
    # The tests need Debian, and root with network and mount namespaces. Their containerd keeps its layers in /tmp, and
    # cannot mount them from the container's own overlay file system.
    container: {image: "rust:1.100.1-bookworm", options: --privileged --init, volumes: ["tmp:/tmp"]}
    steps:
      - uses: actions/checkout@v7
        # Tests render the charts of the previous release.
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: ./.github/actions/setup
      - run: .ci/run
