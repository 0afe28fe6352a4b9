#!/usr/bin/env bash
# Installs the Debian packages that `make powercut` needs, or says what is missing.
set -euo pipefail

if [ "$(id -u)" != 0 ] || [ ! -e /dev/loop-control ]; then
    echo "make powercut mounts file systems, so it needs Linux with loop devices, and root" >&2
    exit 1
fi

missing=()
command -v mkfs.ext4 >/dev/null || missing+=(e2fsprogs)
command -v mkfs.xfs >/dev/null || missing+=(xfsprogs)
command -v mount >/dev/null || missing+=(mount)
[ ${#missing[@]} -gt 0 ] || exit 0

command -v apt-get >/dev/null || { echo "make powercut needs the packages ${missing[*]}" >&2; exit 1; }
echo "installing ${missing[*]}"
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
