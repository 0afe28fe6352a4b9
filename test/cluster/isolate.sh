#!/usr/bin/env bash
# Runs a test program in namespaces of its own, as `go test -exec test/cluster/isolate.sh`. The program has no network but
# its own loopback interface. Its processes, mounts, loop devices and temporary files end with it, however it ends.
set -euo pipefail

namespaces=(--net --mount --mount-proc --pid --fork --kill-child)
[ "$(id -u)" = 0 ] || namespaces+=(--map-root-user)
unshare "${namespaces[@]}" true || { echo "this test needs Linux, unshare, and the right to make namespaces" >&2; exit 1; }

tmp=$(mktemp -d "${TMPDIR:-/tmp}/millrace-XXXXXX")
trap 'rm -rf "$tmp"' EXIT
TMPDIR=$tmp GOTMPDIR=$tmp unshare "${namespaces[@]}" "$@"
