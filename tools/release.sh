#!/usr/bin/env bash
# release.sh [--snapshot] writes the files of a release to bin/dist, and uploads nothing. A snapshot
# needs no tag and no clean tree. The Makefile sets GORELEASER, a command, and CYCLONEDX, a version.
set -euo pipefail
cd "$(dirname "$0")/.."
dist=$PWD/bin/dist
mkdir -p bin/tools
SNAPSHOT_OF=$(cut -d- -f1 internal/base/version/VERSION)
export SNAPSHOT_OF

if [ "${1:-}" = --snapshot ]; then
  mode=(--snapshot)
else
  ./tools/release-notes.sh >bin/NOTES.md
  mode=(--release-notes bin/NOTES.md)
fi

GOBIN=$PWD/bin/tools go install "github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@$CYCLONEDX"
$GORELEASER check
$GORELEASER release --clean "${mode[@]}"

# The image holds the very binaries of the archives and packages.
version=$(sed 's/.*"version":"\([^"]*\)".*/\1/' "$dist/metadata.json")
image=millrace_$version.oci.tar
go run -C deploy/image . -oci "$dist/$image" -version "$version" \
  -license "$PWD/LICENSE" -license "$PWD/bin/files/THIRD_PARTY_NOTICES" \
  "$dist"/millrace_linux_*/millrace >"$dist/image-digest.txt"
(cd "$dist" && sha256sum "$image" image-digest.txt >>checksums.txt)
[ "${1:-}" = --snapshot ] || mv bin/NOTES.md "$dist/"
cat "$dist/checksums.txt"
