#!/usr/bin/env bash
# Makes the models of `make long`, once: fetch.sh FOLDER [granite]. They are the hybrid and the
# window model of tools/bench/shapes.py and, if named, IBM's Granite 3.1 1B-A400M Instruct
# (Apache-2.0).
set -euo pipefail
folder=$1
here=$(cd "$(dirname "$0")" && pwd)
bench=$here/../../bench
stamp=$folder/.made-$(cat "$0" "$here/granite.py" "$bench/shapes.py" | cksum | cut -d ' ' -f 1)
python=$folder/venv/bin/python
pip() { "$python" -m pip --quiet --disable-pip-version-check "$@"; }

if [ ! -f "$stamp" ]; then
  rm -rf "$folder"
  python3 -m venv "$folder/venv"
  pip install gguf==0.19.0 numpy==2.4.6
  PYTHONPATH=$bench "$python" -B -c '
import shapes, sys
for kind in shapes.hybrid, shapes.window:
    kind(f"{sys.argv[1]}/{kind.__name__}.gguf", shapes.make.source(sys.argv[1]))' "$folder"
  rm -rf "$folder/archive"
  touch "$stamp"
fi

if [ "${2:-}" = granite ] && [ ! -f "$folder/granite.gguf" ]; then
  for file in config.json tokenizer.json tokenizer_config.json model.safetensors; do
    curl -fsSL --create-dirs -o "$folder/source/$file" \
      "https://huggingface.co/ibm-granite/granite-3.1-1b-a400m-instruct/resolve/main/$file"
  done
  "$python" -B "$here/granite.py" "$folder/source" "$folder/granite.part"
  mv "$folder/granite.part" "$folder/granite.gguf"
  rm -rf "$folder/source"
fi
