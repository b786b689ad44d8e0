#!/usr/bin/env bash
# Runs the glslc that setup.sh has unpacked, and keeps what it compiles. The packages for Linux and
# Windows and `make gpu` need the same 1,400 shaders.
set -euo pipefail
sdk=$(dirname "$0")/..
glslc=$sdk/shaderc/bin/glslc

# Only llama.cpp's usual call is cached: glslc STAGE TARGET SOURCE -o OUTPUT OPTION...
if [ "${4:-}" != -o ] || [[ " $* " == *" -MD "* ]]; then
  exec "$glslc" "$@"
fi
key=$({ echo "${@:1:3}" "${@:6}" && cat "$3" "${3%/*}"/*.glsl; } | sha256sum)
kept=$sdk/shaders/${key%% *}
[ ! -f "$kept" ] || exec cp "$kept" "$5"
"$glslc" "$@"
install -D -m 644 "$5" "$kept.$$"
mv "$kept.$$" "$kept"
