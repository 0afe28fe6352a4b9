#!/usr/bin/env bash
# release.sh VERSION [all] writes the archive, the .deb and the .rpm for this processor to bin/dist. With "all",
# it writes them for amd64 and arm64, and adds the lists of modules and the image. It uploads nothing.
# The Makefile sets NFPM and CYCLONEDX, the versions of two tools, and VCS.
set -euo pipefail
cd "$(dirname "$0")/.."
export VERSION=$1 ARCH CGO_ENABLED=0 LC_ALL=C
all=${2:-} dist=$PWD/bin/dist files=$PWD/bin/files host=$(go env GOHOSTARCH)
archs=$host
[ -z "$all" ] || archs="amd64 arm64"

# All files get the time of the commit and fixed modes, so that two builds of a tag give the same bytes.
SOURCE_DATE_EPOCH=$(git log -1 --no-show-signature --format=%ct 2>/dev/null || date +%s)
export SOURCE_DATE_EPOCH
umask 022
rm -rf "$dist" "$files"
mkdir -p "$dist"
[ -z "$all" ] || ./deploy/image/zoneinfo.sh "$files/zoneinfo"

GOBIN=$PWD/bin/tools go install "github.com/goreleaser/nfpm/v2/cmd/nfpm@$NFPM"
for ARCH in $archs; do
  GOOS=linux GOARCH=$ARCH go build -trimpath -buildvcs="$VCS" -ldflags "-s -w -X millrace/internal/base/version.release=$VERSION" \
    -o "$files/$ARCH/millrace" ./cmd/millrace
done
./tools/package-files.sh "$VERSION" "$files/$host/millrace" "$files"

for ARCH in $archs; do
  name=millrace_${VERSION}_linux_$ARCH
  cp -r "$files/archive" "$files/$name"
  cp "$files/$ARCH/millrace" "$files/$name/"
  tar -c -C "$files" --format=ustar --sort=name --owner=root:0 --group=root:0 --mode=a-s --mtime="@$SOURCE_DATE_EPOCH" "$name" | gzip -n >"$dist/$name.tar.gz"
  for format in deb rpm; do
    bin/tools/nfpm package --config deploy/nfpm/nfpm.yaml --packager $format --target "$dist/$name.$format" >/dev/null
  done
done

if [ -n "$all" ]; then
  GOBIN=$PWD/bin/tools go install "github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@$CYCLONEDX"
  for ARCH in $archs; do
    bin/tools/cyclonedx-gomod bin -json -std -noserial -notimestamp -version "v$VERSION" \
      -output "$dist/millrace_${VERSION}_linux_$ARCH.cdx.json" "$files/$ARCH/millrace"
  done
  go run -C deploy/image . -oci "$dist/millrace_$VERSION.oci.tar" -version "$VERSION" -zoneinfo "$files/zoneinfo" \
    -license "$files/archive/LICENSE" -license "$files/archive/THIRD_PARTY_NOTICES" \
    "$files"/{amd64,arm64}/millrace >"$dist/image-digest.txt"
fi

cd "$dist"
sums=$(sha256sum -- *)
echo "$sums" | tee checksums.txt
