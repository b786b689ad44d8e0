#!/usr/bin/env bash
# Fetches and converts the models that see and hear in tests, once: fetch.sh FOLDER. They are
# SmolVLM-256M-Instruct by Hugging Face and whisper-tiny by OpenAI, both under Apache-2.0.
set -euo pipefail
folder=$1
here=$(cd "$(dirname "$0")" && pwd)
stamp=$folder/.made-$(cat "$here"/*.py "$here"/*.sh | cksum | cut -d ' ' -f 1)
[ ! -f "$stamp" ] || exit 0

rm -rf "$folder"
mkdir -p "$folder"
python3 -m venv "$folder/venv"
# httpx2 2.19 overflows on a long HF_HUB_ETAG_TIMEOUT.
"$folder/venv/bin/python" -m pip --quiet --disable-pip-version-check install \
  gguf==0.19.0 numpy==2.4.6 ml_dtypes==0.7.0 safetensors==0.8.0 \
  huggingface_hub==2.8.0 httpx2==2.18.5
"$folder/venv/bin/python" "$here/convert.py" "$folder"
rm -rf "$folder/venv" "$folder/hub"
touch "$stamp"
