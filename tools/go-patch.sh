#!/usr/bin/env bash
# go-patch.sh says whether Go is the newest patch release of its series, because a binary has the
# vulnerabilities of the standard library that built it. It never fails.
set -uo pipefail
# The version may look like "go1.26.3", "go1.26.3 X:nodwarf5" or "go1.27rc1".
own=$(go env GOVERSION | sed -E 's/^go([0-9a-z.]+).*/\1/')
series=$(echo "$own" | grep -oE '^[0-9]+\.[0-9]+')

if ! newest=$(go list -m -f '{{.Version}}' "go@$series"); then
  echo "WARNING: cannot tell whether Go $own is the newest patch release"
elif [ "$(printf '%s\n' "$own" "$newest" | sed 's/rc/~rc/' | sort -V | tail -n 1)" != "${own/rc/\~rc}" ]; then
  echo "WARNING: Go $own is not the newest patch release; GOTOOLCHAIN=go$newest builds with that"
else
  echo "Go $own is the newest patch release"
fi
