#!/usr/bin/env bash
# Unpacks packages of conda-forge into a folder: conda.sh FOLDER. Each line of the input has the
# path of a package and its SHA-256.
set -euo pipefail
folder=$1

if ! command -v zstd >/dev/null; then
  as_root=()
  [ "$(id -u)" -eq 0 ] || as_root=(sudo)
  "${as_root[@]}" apt-get update -q </dev/null
  "${as_root[@]}" apt-get install -q -y --no-install-recommends zstd </dev/null
fi

mkdir -p "$folder"
# shellcheck disable=SC2162 # Without -r a backslash joins two lines.
while read path digest; do
  package=$folder/$(basename "$path" .conda)
  curl -fsSL --retry 3 -o "$package.zip" "https://conda.anaconda.org/conda-forge/$path"
  echo "$digest  $package.zip" | sha256sum --check --quiet
  python3 -m zipfile -e "$package.zip" "$package"
  tar -C "$folder" --zstd -xf "$package"/pkg-*.tar.zst
  rm -rf "$package"{,.zip}
done
