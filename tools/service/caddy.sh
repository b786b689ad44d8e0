#!/usr/bin/env bash
# Unpacks a current Caddy as FOLDER/bin/caddy: caddy.sh FOLDER. Debian 12's has other directives.
set -euo pipefail
[ -x "$1/bin/caddy" ] || "$(dirname "$0")/../gpu/conda.sh" "$1" <<'PACKAGES'
linux-64/caddy-2.11.2-hfc2019e_0.conda \
  b8bdc235d38389f7cce76b8f75ce36d47e3f5bb7af631883328d9793be350622
PACKAGES
