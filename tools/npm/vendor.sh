#!/usr/bin/env bash
# vendor.sh FOLDER [--check]: copies the page's libraries from their pinned packages, which it
# installs in FOLDER, or checks the copies. They are committed, so that a build needs no npm.
set -euo pipefail
folder=$1
cd "$(dirname "$0")/../.."
vendor=runtime/drivers/page/vendor
tools/npm/install.sh "$vendor" "$folder"
action='cp'
[ "${2:-}" != --check ] || action='cmp'
while read -r from name; do
  "$action" "$folder/node_modules/$from" "$vendor/${name:-${from##*/}}"
done <<'FILES'
@highlightjs/cdn-assets/es/highlight.min.js
@highlightjs/cdn-assets/LICENSE highlight.js.LICENSE
temml/dist/temml.min.js
temml/dist/Temml-Local.css
temml/dist/Temml.woff2
temml/LICENSE Temml.LICENSE
FILES
