name: Release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
jobs:
  checks:
    uses: ./.github/workflows/ci.yaml
  macos:
    runs-on: macos-15
    # Otherwise a published release would show as failed, and repeating the failed jobs would publish it again.
    continue-on-error: true
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - run: rustup show active-toolchain || rustup toolchain install
      - run: cargo build --release --locked --bin zoobridge && target/release/zoobridge version
      - uses: actions/upload-artifact@v7
        with: {name: macos, path: target/release/zoobridge, if-no-files-found: error}
  # tests/e2e/test_image.py runs the named steps against its own registry.
  release:
    needs: [checks, macos]
    # It waits for the macOS job, but runs however that has ended.
    if: ${{ !cancelled() && needs.checks.result == 'success' }}
    runs-on: ubuntu-24.04
    # The programs need at least this container's C library, glibc 2.35.
    container: ubuntu:22.04
    defaults: {run: {shell: bash}}
    timeout-minutes: 120
    permissions: {contents: write, packages: write}
    env:
      REGISTRY: ${{ vars.REGISTRY || 'ghcr.io' }}
    steps:
      # Without Git, the checkout would have no commit.
      - run: |
          apt-get update
          DEBIAN_FRONTEND=noninteractive apt-get install -y build-essential ca-certificates crossbuild-essential-arm64 curl git skopeo
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          curl --proto '=https' -fsS https://sh.rustup.rs | sh -s -- -y --default-toolchain none
          echo "$HOME/.cargo/bin" >> "$GITHUB_PATH"
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - uses: mamba-org/setup-micromamba@v3
      - uses: actions/download-artifact@v8
        # Unlike a name, a pattern may match no artifact.
        with: {pattern: macos, merge-multiple: true, path: "${{ runner.temp }}/macos"}
      - run: |
          micromamba create -yq -p "$RUNNER_TEMP/tools" -c conda-forge gh kubernetes-helm=4.2.0
          ln -s "$RUNNER_TEMP"/tools/bin/{gh,helm} /usr/local/bin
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
      - name: Add the program for macOS
        run: |
          if [ -f "$RUNNER_TEMP/macos/zoobridge" ]; then
            cd target/dist
            install -m 755 "$RUNNER_TEMP/macos/zoobridge" "zoobridge-${GITHUB_REF_NAME#v}-darwin-arm64"
            sha256sum zoobridge-*-darwin-* >> SHA256SUMS
          else
            echo "::warning::The release has no program for macOS, because the job macos has not built one."
          fi
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          skopeo login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          command=$(deploy/publish "$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}" target/dist/*-linux-*)
          files=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME
          cat > "$RUNNER_TEMP/notes.md" << NOTES
          See the [changelog]($files/CHANGELOG.md). To install, write a [values file]($files/docs/getting-started/install.md), and run:

              $command
          NOTES
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file "$RUNNER_TEMP/notes.md" target/dist/*
