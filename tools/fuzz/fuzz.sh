#!/usr/bin/env bash
# fuzz.sh FUZZER FOLDER MINUTES [TARGET...]: runs each target for so long, one on each core.
# FOLDER keeps each target's log, its findings, and the corpus from which the next run continues.
set -euo pipefail
export fuzzer=$1 folder=$2 seconds=$(($3 * 60))
shift 3
# Each backup is restored to a disk, and synced.
[ ! -w /dev/shm ] || export TMPDIR=/dev/shm

fuzz() {
  local own=$folder/$1 limits=(-timeout=20 -rss_limit_mb=1024)
  mkdir -p "$own/corpus"
  # libFuzzer looks at the memory once a second, and would miss one huge allocation.
  [ "$(uname -s)" != Linux ] || ulimit -v $((4 << 20))
  if FUZZ_TARGET=$1 FUZZ_CORPUS=$own/corpus "$fuzzer" "$own/corpus" -artifact_prefix="$own/" \
    -max_total_time="$seconds" "${limits[@]}" >"$own/log" 2>&1; then
    echo "$1: $(grep -a DONE "$own/log" | tr -d '#' | awk '{ print $1 " inputs, " $4 " edges" }')"
  else
    tail -n 20 "$own/log"
    echo "$1 FAILED. To repeat it:" \
      "FUZZ_TARGET=$1 $fuzzer ${limits[*]} $(sed -n 's/.*Test unit written to //p' "$own/log")"
    return 1
  fi
}
export -f fuzz

if [ $# -gt 0 ]; then printf '%s\n' "$@"; else "$fuzzer"; fi |
  xargs -P "$(getconf _NPROCESSORS_ONLN)" -I TARGET bash -c 'fuzz TARGET'
