#!/usr/bin/env bash
# Sourced by run and long, so that they share one build cache.

cache=${XDG_CACHE_HOME:-$HOME/.cache}/zoobridge
export CARGO_BUILD_BUILD_DIR=$cache/cargo CARGO_TERM_PROGRESS_WHEN=never
# The tests look for the programs there.
export CARGO_TARGET_DIR=$PWD/target
# With the commit in it, the release program would be compiled again after each commit.
export ZOOBRIDGE_REVISION=checked
[[ -z ${CI:-} ]] || export CARGO_INCREMENTAL=0

owns_cache() { [[ $(cat "$cache/checkout" 2> /dev/null) == "$PWD" ]]; }

# Cargo compares modification times, which say nothing about a build from another checkout.
mkdir -p "$cache"
if ! owns_cache; then
  git ls-files -z '*.rs' | xargs -0 touch -c
  echo "$PWD" > "$cache/checkout"
fi
