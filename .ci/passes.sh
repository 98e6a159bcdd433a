#!/usr/bin/env bash
# Sourced by long: the record of each check's last pass. Its first line has the release, the commit, the time and the
# duration in seconds. The other lines are the checksums of the inputs.

passes=${XDG_CACHE_HOME:-$HOME/.cache}/zoobridge/passes

# A candidate such as 0.6.0-dev counts for the release 0.6.0.
current_release() { sed -nE 's/^version = "([0-9.]+).*/\1/p' Cargo.toml; }

# record_pass NAME SECONDS INPUTS
record_pass() {
  local commit
  commit=$(git rev-parse --short HEAD)
  [[ -z $(git status --porcelain) ]] || commit+=-dirty
  mkdir -p "$passes"
  printf '%s\n' "$(current_release) $commit $(date --utc +%FT%TZ) $2" "$3" > "$passes/$1"
}

revoke_pass() { rm -f "$passes/$1"; }

# has_pass NAME INPUTS
has_pass() { [[ -s $passes/$1 && $(tail -n +2 "$passes/$1") == "$2" ]]; }

describe_pass() { awk '{ print "passed on " $2 " at " $3 " in " $4 " s"; exit }' "$passes/$1"; }

# report_passes NAME…: fails unless each check has passed on the same inputs, or on a candidate of this release.
report_passes() {
  local name inputs release seconds total=0 missing=0
  for name; do
    inputs=$(.ci/inputs.py "$name")
    release=
    [[ ! -s $passes/$name ]] || read -r release _ _ seconds < "$passes/$name"
    if has_pass "$name" "$inputs"; then
      echo "$name $(describe_pass "$name")"
    elif [[ $release == "$(current_release)" ]]; then
      echo "$name $(describe_pass "$name"); run it again if one of these later changes touches its subject:"
      { tail -n +2 "$passes/$name" && echo "$inputs"; } | sort | uniq -u | sed -E 's/^\w+/   /' | sort -u
    else
      echo "$name has no pass for this release"
      missing=$((missing + 1))
      continue
    fi
    total=$((total + seconds))
  done
  echo "$(($# - missing)) of $# checks have a pass, which took $total s in all"
  ((missing == 0))
}
