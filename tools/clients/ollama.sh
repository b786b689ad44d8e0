#!/usr/bin/env bash
# ollama.sh PROGRAM FOLDER: installs conda-forge's build of Ollama in the folder, and has its
# command line talk to a node. Both run in a network namespace from which nothing can be reached.
set -euo pipefail
version=0.24.0
into=$2/$version
if [ ! -x "$into/bin/ollama" ]; then
  command -v micromamba >/dev/null || {
    echo "Ollama's command line comes from conda-forge: install micromamba" >&2
    exit 1
  }
  micromamba create --yes --quiet --prefix "$into" --channel conda-forge "ollama=$version=cpu*"
fi
exec unshare --map-root-user --net \
  python3 -B "$(dirname "$0")/ollama_cli.py" "$1" "$into/bin/ollama"
