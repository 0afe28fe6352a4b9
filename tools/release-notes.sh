#!/usr/bin/env bash
# release-notes.sh prints the section of CHANGELOG.md for the version in internal/base/version/VERSION. It fails unless the working
# tree is clean, the commit has that version as its tag, such as v0.1.0, and the section has a date: "## 0.1.0, 2027-01-31".
set -euo pipefail
refuse() { echo "no release: $*" >&2; exit 1; }

changes=$(git status --porcelain)
[ -z "$changes" ] || refuse "the working tree differs from the commit:"$'\n'"$changes"
version=$(cat internal/base/version/VERSION)
[ -n "$(git tag --points-at HEAD --list "v$version")" ] || refuse "this commit has no tag v$version, which is the version in internal/base/version/VERSION"
notes=$(awk -v head="$version," '
  /^## / { inside = $2 == head && $3 ~ /^[0-9]+-[0-9]+-[0-9]+$/; next }
  inside && (begun || NF) { begun = 1; print }' CHANGELOG.md)
[ -n "$notes" ] || refuse "CHANGELOG.md has no section \"## $version, YYYY-MM-DD\""
echo "$notes"
