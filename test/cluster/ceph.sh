#!/usr/bin/env bash
# Unpacks Debian's Ceph with the packages that this machine lacks for it, and prints their directory. No script of a
# package runs, so that no service starts, no user is added, and root is not needed.
#
# The packages come from the sources of the system's apt. They are kept below ~/.cache/millrace, which may be thrown away.
set -euo pipefail

dir=${XDG_CACHE_HOME:-$HOME/.cache}/millrace/ceph

if [ ! -d "$dir/root" ]; then
    command -v apt-get >/dev/null || { echo "make ceph needs apt-get, to fetch the packages radosgw, ceph-mon and ceph-osd" >&2; exit 1; }
    echo "unpacking Ceph into $dir"
    rm -rf "$dir"
    mkdir -p "$dir/apt/lists/partial" "$dir/apt/cache/archives/partial"
    apt=(apt-get -qq
        -o "Dir::State::Lists=$dir/apt/lists"
        -o "Dir::Cache=$dir/apt/cache"
        -o "Debug::NoLocking=true" # only these two directories are written
        -o "Acquire::Languages=none"
        -o "APT::Sandbox::User=root")
    "${apt[@]}" update
    "${apt[@]}" install --download-only --reinstall --no-install-recommends radosgw ceph-mon ceph-osd ceph-base ceph-common librados2
    for deb in "$dir"/apt/cache/archives/*.deb; do
        dpkg-deb -x "$deb" "$dir/new"
    done
    rm -rf "$dir/apt"
    mv "$dir/new" "$dir/root"
fi >&2

echo "$dir/root"
