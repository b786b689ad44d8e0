#!/usr/bin/env bash
# check.sh FOLDER PROGRAM: installs the linters there, tests them, and lints the scripts of this
# project. The page's types come from the OpenAPI document of PROGRAM, a build of mesh-node.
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
"$2" reference "$folder/reference"
"$folder/node_modules/.bin/openapi-typescript" "$folder/reference/openapi.json" --root-types \
  --root-types-no-schema-prefix --output runtime/drivers/page/src/pages/schema.d.ts >/dev/null
LINTERS=$folder python3 -B tools/lint/test_scripts.py
python3 -B tools/lint/scripts.py "$folder"
