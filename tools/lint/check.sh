#!/usr/bin/env bash
# check.sh FOLDER: installs the linters there, tests them, and lints the scripts of this project.
set -euo pipefail
folder=$1
cd "$(dirname "$0")/../.."
tools/npm/install.sh tools/lint "$folder"
if ! cmp -s tools/lint/requirements.txt "$folder/requirements.txt"; then
  python3 -m venv "$folder/python"
  "$folder/python/bin/python" -m pip install --quiet -r tools/lint/requirements.txt
  cp tools/lint/requirements.txt "$folder"
fi
tools/npm/vendor.sh "$folder/vendor" --check
LINTERS=$folder python3 -B tools/lint/test_scripts.py
python3 -B tools/lint/scripts.py "$folder"
