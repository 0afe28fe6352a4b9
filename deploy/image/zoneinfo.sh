#!/usr/bin/env bash
# zoneinfo.sh DIR compiles the zone files of the image into DIR. Their source is tzdata.zi of this machine, or of the
# directory ZONEINFO. The machine's own zone files would not do, because distributions leave out names such as US/Pacific.
set -euo pipefail
export LC_ALL=C PATH=$PATH:/usr/sbin
out=$1 source=${ZONEINFO:-/usr/share/zoneinfo}/tzdata.zi

refuse() {
  echo "zoneinfo.sh: $1. Update the package tzdata, or set ZONEINFO to a directory with a current tzdata.zi." >&2
  exit 1
}

[ -r "$source" ] || refuse "$source is missing"
version=$(sed -n '1s/^# version \([0-9]\{4\}[a-z][a-z]*\).*/\1/p' "$source")
[ -n "$version" ] || refuse "$source names no version"

# A node prefers the files to the table that Go has built in, so older files would be worse than none.
builtin=$(sed -n 's/^DATA=//p' "$("${GO:-go}" env GOROOT)/lib/time/update.bash")
[[ ! $version < ${builtin:?Go does not name the version of its table} ]] || refuse "$source has version $version, and Go has $builtin"

rm -rf "$out"
umask 022
zic -b fat -d "$out" "$source"
cat "$source" >"$out/tzdata.zi"
echo "time zone rules $version" >&2
