#!/usr/bin/env bash
# Runs a command in namespaces and cgroups of its own, on the network that doc.go describes.
set -euo pipefail

# outside makes the cgroups, and removes them afterwards. Mounts, links and processes end with their namespaces.
outside() {
    if [ "$UID" != 0 ] || [ ! -d /sys/fs/cgroup/memory ]; then
        echo "the tests on Kubernetes need root and cgroup v1" >&2
        exit 1
    fi
    cgroups=()
    trap 'for dir in "${cgroups[@]}"; do find "$dir" -depth -type d -delete; done' EXIT
    # Each lies below the caller's cgroup, so that the caller's limits apply.
    while IFS=: read -r _ controllers path; do
        parent=/sys/fs/cgroup/${controllers#name=}$path
        if [ -n "$controllers" ] && [ -d "$parent" ]; then
            mkdir "$parent/millrace-kube-$$"
            cgroups+=("$parent/millrace-kube-$$")
        fi
    done </proc/self/cgroup

    # The environment is empty, so that no part finds the caller's proxy, credentials or cluster.
    built=$(realpath "$(dirname "$0")/../../bin/kube")
    env -i HOME=/run/kube KUBECONFIG=/run/kube/config KUBE_BUILT="$built" KUBE_CGROUPS="${cgroups[*]}" \
        PATH="$built/parts:$built/helm:$built/debian/usr/bin:$built/debian/usr/sbin:/usr/sbin:/usr/bin:/sbin:/bin" \
        unshare --net --mount --pid --ipc --uts --mount-proc --kill-child "$0" "$@" &
    # A signal ends the first process of the namespace, and with it all others.
    trap 'kill -KILL $(ps -o pid= --ppid $!); wait; exit 1' INT TERM HUP
    wait $!
}

inside() {
    mount -t tmpfs tmpfs /run
    mkdir /run/kube
    echo "nameserver 10.200.0.1" >/run/kube/resolv.conf
    resolver=$(realpath -m /etc/resolv.conf) # may be a link into /run
    [ -e "$resolver" ] || install -D /dev/null "$resolver"
    mount --bind /run/kube/resolv.conf "$resolver"

    # Only the sysctls of the network belong to a namespace, so all others become read-only.
    mount --bind /proc/sys /proc/sys
    mount --bind /proc/sys/net /proc/sys/net
    mount -o remount,bind,ro /proc/sys
    # The kubelet insists on these values. It gets plain files that have them.
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        file=$(mktemp -p /run/kube)
        echo "${setting#*=}" >"$file"
        mount --bind "$file" "/proc/sys/${setting%=*}"
    done

    ip link set lo up
    ip link add lan address 02:00:00:00:00:01 up type bridge
    ip address add 10.200.0.1/16 dev lan
    ip route add 10.202.0.0/24 via 10.200.1.1
    echo 1 >/proc/sys/net/ipv4/ip_forward
    "$@" # no exec: this shell reaps the orphans
}

if [ $$ = 1 ] && [ -v KUBE_CGROUPS ]; then inside "$@"; else outside "$@"; fi
