#!/usr/bin/env bash
# package-files.sh VERSION PROGRAM DIRECTORY writes the files that archives and packages hold beside the binary.
# DIRECTORY/archive gets those of an archive, and DIRECTORY/debian the documents of the .deb.
# PROGRAM is a millrace that runs on this machine. tools/release.sh sets the umask and SOURCE_DATE_EPOCH.
set -euo pipefail
cd "$(dirname "$0")/.."
version=$1 program=$2 archive=$3/archive debian=$3/debian
export TZ=UTC
mkdir -p "$archive"/{completions,man,systemd} "$debian"

install -m 644 LICENSE README.md CHANGELOG.md "$archive"
install -m 644 deploy/systemd/* "$archive/systemd"
./tools/notices.sh >"$archive/THIRD_PARTY_NOTICES"

for shell in bash zsh fish; do
  "$program" completion $shell >"$archive/completions/millrace.$shell"
done

go test ./cmd/millrace -count=1 -vet=off -run '^TestManPages$' -man "$archive/man"
gzip -9n "$archive"/man/*.1

gzip -9n <"$archive/THIRD_PARTY_NOTICES" >"$debian/THIRD_PARTY_NOTICES.gz"
gzip -9n <CHANGELOG.md >"$debian/NEWS.gz"
gzip -9n >"$debian/changelog.gz" <<END
millrace (${version/-/\~}) unstable; urgency=medium

  * The changes are listed in /usr/share/doc/millrace/NEWS.gz.

 -- $(sed -n 's/^maintainer: //p' deploy/nfpm/nfpm.yaml)  $(date -R -d "@$SOURCE_DATE_EPOCH")
END
