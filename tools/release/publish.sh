#!/usr/bin/env bash
# Publishes a folder of packages as a GitHub release: publish.sh FOLDER TAG
#
# It runs again whenever another platform is ready. RELEASE_SECRET_KEY holds the secret key's file.
set -euo pipefail
folder=$1 tag=$2
secret=$(mktemp)
trap 'rm -f "$secret"' EXIT
printf '%s\n' "${RELEASE_SECRET_KEY:?see docs/internals/releasing.md}" >"$secret"
RELEASE_TAGS=$(gh release list --exclude-drafts --exclude-pre-releases --json tagName \
  --jq '.[].tagName')
export RELEASE_TAGS
python3 -B "$(dirname "$0")/sign.py" "$folder" "${tag#v}" "$secret"

# A draft stays invisible until it has a manifest.
gh release view "$tag" >/dev/null 2>&1 ||
  gh release create "$tag" --draft --verify-tag --generate-notes
published=$(gh release view "$tag" --json assets --jq '.assets[] | "\(.name) \(.digest)"')
for file in "$folder"/mesh-*; do
  entry="${file##*/} sha256:$(sha256sum <"$file" | cut -d ' ' -f 1)"
  grep -qxF "$entry" <<<"$published" || gh release upload "$tag" --clobber "$file"
done
# These go last, so that they never list a missing package.
gh release upload "$tag" --clobber "$folder"/{install.sh,manifest.json,manifest.json.minisig}
# A draft that had a manifest already was withdrawn.
grep -q '^manifest.json.minisig ' <<<"$published" || gh release edit "$tag" --draft=false
