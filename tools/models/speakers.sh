#!/usr/bin/env bash
# Fetches the speaker model for tests, once: speakers.sh FOLDER. It is Resemblyzer 0.1.4 by
# Resemble AI, under Apache-2.0.
set -euo pipefail
file=$1/Resemblyzer-0.1.4-py3-none-any.whl
[ ! -f "$file" ] || exit 0
mkdir -p "$1"
folder=packages/d9/b5/d897d5de5b2123a1ad5d32e8e007d83f76582f5c32c60992577263bd7c7e
curl -fsSL -o "$file.part" "https://files.pythonhosted.org/$folder/${file##*/}"
mv "$file.part" "$file"
