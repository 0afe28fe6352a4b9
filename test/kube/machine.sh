#!/usr/bin/env bash
# Runs one machine of Kubernetes within isolate.sh, until one of its programs ends.
#
#   machine.sh NUMBER LABELS
set -euo pipefail
: "${KUBE_CGROUPS:?this script runs only within isolate.sh}"
number=$1 labels=$2
name=machine-$number

# plug gives the machine its cgroups and its link, and enters its namespaces.
plug() {
    for parent in $KUBE_CGROUPS; do
        mkdir "$parent/$name"
        if [ -e "$parent/cpuset.cpus" ]; then # a new cpuset is empty
            for file in cpuset.cpus cpuset.mems; do
                tee "$parent/$file" "$parent/$name/$file" <"$parent/../$file" >/dev/null
            done
        fi
        echo $$ >"$parent/$name/cgroup.procs"
    done
    ip netns add "$name"
    ip link add "$name" up master lan type veth peer name eth0 netns "$name"
    ip route add "10.201.$number.0/24" via "10.200.1.$number"
    exec nsenter --net="/run/netns/$name" unshare --mount --uts --ipc --cgroup "$0" "$number" "$labels" boot
}

# mounts lets the machine see its cgroups as the roots, and gives it empty directories for its state.
mounts() {
    umount --recursive /sys/fs/cgroup
    mount -t tmpfs tmpfs /sys/fs/cgroup
    for parent in $KUBE_CGROUPS; do
        controllers=$(cut -d/ -f5 <<<"$parent")
        mount --mkdir -t cgroup -o "${controllers/systemd/none,name=systemd}" cgroup "/sys/fs/cgroup/$controllers"
    done
    for dir in /var/lib /var/log /run/containerd /run/netns; do
        mount --mkdir -t tmpfs tmpfs $dir
    done
    mount --make-rshared /
    ln -s "$KUBE_BUILT/debian/usr/lib/cni" /var/lib/cni-plugins
}

network() {
    hostname "$name"
    ip link set lo up
    ip link set eth0 up
    ip address add "10.200.1.$number/16" dev eth0
    ip route add default via 10.200.0.1
    mkdir /var/lib/cni-config
    sed "s/NUMBER/$number/" testdata/pods.conflist >/var/lib/cni-config/pods.conflist
}

boot() {
    mounts
    network
    containerd --config testdata/containerd.toml &
    timeout 2m sh -c 'until ctr version; do sleep 1; done' # its socket exists before it listens
    for image in "$KUBE_BUILT"/images/*.tar; do
        ctr --namespace k8s.io images import "$image"
    done
    kubelet --config testdata/kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.200.1.$number" --node-labels "$labels" &
    kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr 10.201.0.0/16 --conntrack-max-per-core 0 --oom-score-adj 0 &
    wait -n
}

"${3:-plug}"
