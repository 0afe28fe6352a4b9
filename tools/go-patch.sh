#!/usr/bin/env bash
# go-patch.sh fails unless Go is the newest patch release of its series, because a binary has the
# vulnerabilities of the standard library that built it. With OLD_GO=allowed, it only warns.
set -uo pipefail
# The version may look like "go1.26.3", "go1.26.3 X:nodwarf5" or "go1.27rc1".
own=$(go env GOVERSION | sed -E 's/^go([0-9a-z.]+).*/\1/')
series=$(echo "$own" | grep -oE '^[0-9]+\.[0-9]+')

if ! newest=$(go list -m -f '{{.Version}}' "go@$series"); then
  problem="cannot tell whether Go $own is the newest patch release"
elif [ "$(printf '%s\n' "$own" "$newest" | sed 's/rc/~rc/' | sort -V | tail -n 1)" != "${own/rc/\~rc}" ]; then
  problem="Go $own is not the newest patch release; GOTOOLCHAIN=go$newest builds with that"
else
  echo "Go $own is the newest patch release"
  exit 0
fi

if [ "${OLD_GO:-}" != allowed ]; then
  echo "$problem; OLD_GO=allowed goes on with this one" >&2
  exit 1
fi
echo "WARNING: $problem"
