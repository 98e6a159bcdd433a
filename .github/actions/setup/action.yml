name: Set up the checks
description: Installs the tools that the scripts in .ci expect, and restores their build cache.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v7
      with: {go-version-file: tests/controlplane/go.mod, cache: false}
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - uses: actions/setup-java@v6
      with: {distribution: temurin, java-version: 25}
    - uses: stCarolas/setup-maven@v5
      with: {maven-version: 3.10.3}
    - uses: actions/setup-node@v7
      with: {node-version: 26}
    - uses: mamba-org/setup-micromamba@v3
    - uses: actions/cache@v6
      with:
        path: ~/.cache/zoobridge
        key: ci-${{ hashFiles('Cargo.lock', 'tests/requirements.txt', 'tests/controlplane/*') }}
        restore-keys: ci-
    - shell: bash
      run: |
        apt-get update
        apt-get install -y iproute2
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
