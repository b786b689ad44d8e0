#!/usr/bin/env bash
# Makes the models that rerank and fill gaps in tests, once: fetch.sh FOLDER. It needs the models of
# ../fetch.sh in the folder above. The reranker is ms-marco-MiniLM-L6-v2 by Sentence Transformers,
# under Apache-2.0.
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
  gguf==0.19.0 numpy==2.4.6 safetensors==0.8.0 huggingface_hub==2.8.0 httpx2==2.18.5
"$folder/venv/bin/python" "$here/convert.py" "$folder"
rm -rf "$folder/venv" "$folder/hub"
touch "$stamp"
