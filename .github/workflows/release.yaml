name: Release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
jobs:
  macos:
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: rustup show active-toolchain || rustup toolchain install
      - run: cargo build --release --locked --bin zoobridge && target/release/zoobridge version
      - uses: actions/upload-artifact@v4
        with: {name: macos, path: target/release/zoobridge, if-no-files-found: error}
  # tests/e2e/test_image.py runs the named steps against its own registry.
  release:
    needs: macos
    # The programs need at least this system's C library.
    runs-on: ubuntu-22.04
    timeout-minutes: 120
    permissions: {contents: write, packages: write}
    env:
      REGISTRY: ${{ vars.REGISTRY || 'ghcr.io' }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/download-artifact@v4
        with: {name: macos, path: "${{ runner.temp }}/macos"}
      - run: sudo apt-get update && sudo apt-get install -y crossbuild-essential-arm64 skopeo
      - run: rustup show active-toolchain || rustup toolchain install
      - name: Check the tag
        run: |
          version=$(cargo pkgid | sed 's/.*[@#]//')
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "Cargo.toml has the version $version"; exit 1; }
          grep -qxF "version: $version" deploy/chart/Chart.yaml || { echo "Chart.yaml lacks the version $version"; exit 1; }
      - name: Build
        run: |
          version=${GITHUB_REF_NAME#v}
          IMAGE=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}/zoobridge:$version deploy/release amd64 arm64
          cd target/dist
          install -m 755 "$RUNNER_TEMP/macos/zoobridge" "zoobridge-$version-darwin-arm64"
          sha256sum zoobridge-*-darwin-* >> SHA256SUMS
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          skopeo login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          command=$(deploy/publish "$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}" target/dist/*-linux-*)
          printf 'See CHANGELOG.md. To install:\n\n    %s\n' "$command" > "$RUNNER_TEMP/notes.md"
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file "$RUNNER_TEMP/notes.md" target/dist/*
