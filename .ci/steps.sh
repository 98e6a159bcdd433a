#!/usr/bin/env bash
# Sourced by scripts that continue after a failure, so that one run shows all failures.

# From here on, a failed command makes the shell fail at its end, and not at once.
keep_going() {
  failed=0
  set +e -o errtrace
  trap 'failed=1; echo "FAILED $BASH_COMMAND" >&2' ERR
  trap 'exit $(($? || $failed))' EXIT
}

# begin_report NAME: the logs of the following steps go to target/logs/NAME.
begin_report() {
  logs=$PWD/target/logs/$1
  rm -rf "$logs"
  mkdir -p "$logs"
}

add_to_report() { echo "=== $*" | tee -a "$logs/report"; }

# step NAME COMMAND…: runs the command in a subshell, and adds its result and its failed tests to the report.
# Do not call it in a condition, where bash ignores the failures inside a function; ask has_passed instead.
step() {
  local name=$1 started=$SECONDS status
  shift
  printf '\n=== %s\n' "$name"
  set +e
  ("$@") 2>&1 | tee "$logs/$name.log"
  status=${PIPESTATUS[0]}
  set -e
  if ((status == 0)); then
    add_to_report "$name passed in $((SECONDS - started)) s"
  else
    add_to_report "$name FAILED after $((SECONDS - started)) s; see $logs/$name.log"
    sed -nE '/^(FAILED|ERROR) |^test .* FAILED$|^error(\[|:)/s/^/    /p' "$logs/$name.log" >> "$logs/report"
  fi
}

has_passed() { grep -q "^=== $1 passed " "$logs/report"; }

# end_report NAME…: prints the report, and fails unless all these steps have passed.
end_report() {
  local name
  printf '\n=== report, after %s s\n' "$SECONDS"
  cat "$logs/report"
  for name; do has_passed "$name" || return 1; done
}
