#!/usr/bin/env bash
# Compiles a crate of this workspace with the counters that guide libFuzzer. Other projects' crates
# stay as they are, so the build of the tests is reused.
set -euo pipefail
# Build scripts are not linked with libFuzzer.
[[ " $* " != *" build_script_"* ]] || exec "$@"
exec "$@" -Copt-level=1 -Cdebug-assertions=on -Coverflow-checks=on -Cpasses=sancov-module \
  -Cllvm-args=-sanitizer-coverage-{level=4,inline-8bit-counters,pc-table,trace-compares}
