name: Scheduled checks
on:
  schedule: [{cron: "17 2 * * 0"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  advisories:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - uses: mamba-org/setup-micromamba@v3
      - run: rustup show active-toolchain || rustup toolchain install
      - run: .ci/tool cargo-deny --locked check --config .ci/deny.toml advisories
  list:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - id: list
        run: echo "names=$(grep -oP '^part_\K[^(]+' .ci/long-checks.sh | jq -Rnc '[inputs]')" >> "$GITHUB_OUTPUT"
  # One job for each part, because a whole check can exceed the time limit of a job.
  long:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.list.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # As in ci.yaml.
    container: {image: "rust:1.100.1-bookworm", options: --privileged --init, volumes: ["tmp:/tmp"]}
    steps:
      - uses: actions/checkout@v7
        # The upgrade tests build the previous release.
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: ./.github/actions/setup
      # Fresh seeds and new packages can fail a check on an unchanged commit.
      - run: .ci/long --full "$NAME"
        env:
          NAME: ${{ matrix.name }}
