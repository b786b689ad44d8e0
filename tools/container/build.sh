#!/usr/bin/env bash
# Builds the container image from the Linux package in a folder: build.sh FOLDER
#
# The base comes from Debian's archive, so the build needs no registry and no Docker engine.
set -euo pipefail
folder=$1
cd "$(dirname "$0")/../.."
version=$(sed -nE 's/^version = "(.*)"/\1/p' Cargo.toml | head -n 1)
architecture=$(uname -m)
image=$folder/mesh-node-image-$version-$architecture.tar
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT

cp -r "$folder/mesh-node-$version-linux-$architecture" "$context/package"
[ ! -f "$context/package/release.json" ] || python3 -B tools/release/inputs.py \
  "$version" linux "$architecture" container >"$context/package/release.json"

# The ARM package needs a newer C library.
suite=bookworm
[ "$architecture" = x86_64 ] || suite=trixie
# shellcheck disable=SC2016 # mmdebstrap passes the root's path to its hooks.
mmdebstrap --quiet --variant=essential --include=ca-certificates,libstdc++6 \
  --dpkgopt='path-exclude=/usr/share/locale/*' --dpkgopt='path-exclude=/usr/share/man/*' \
  --customize-hook='echo mesh:x:10001:10001::/data:/bin/sh >>"$1/etc/passwd"' \
  --customize-hook='echo mesh:x:10001: >>"$1/etc/group"' \
  --customize-hook='rm -f "$1/etc/resolv.conf" "$1/etc/hostname"' \
  --customize-hook='install -d -o 10001 -g 10001 "$1/data"' "$suite" "$context/root.tar"

buildah=(buildah --root "$context.store" --runroot "$context.run" --storage-driver vfs)
trap 'rm -rf "$context"{,.store,.run}' EXIT
# Only Docker's format has health checks.
"${buildah[@]}" build --quiet --format docker --tag mesh-node \
  --file tools/container/Containerfile "$context"
rm -f "$folder"/mesh-node-image-*
"${buildah[@]}" push --quiet mesh-node "docker-archive:$image:localhost/mesh-node:latest"
gzip "$image"
printf '%s\n' "$image.gz"
