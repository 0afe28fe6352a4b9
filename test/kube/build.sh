#!/usr/bin/env bash
# Fills bin/kube with the programs and images that the tests need. bin/millrace must be built.
# All that does not depend on this tree is kept below ~/.cache/millrace, which may be thrown away.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CGO_ENABLED=0

cache=${XDG_CACHE_HOME:-$HOME/.cache}/millrace/kube
out=$PWD/bin/kube
released=362a56fa # 1.2.0

# cached NAME FUNCTION lets the function fill a directory of the cache unless it exists, and links it into bin/kube.
cached() {
    if [ ! -d "$cache/$1" ]; then
        echo "preparing $1"
        rm -rf "$cache/$1.new" && mkdir -p "$cache/$1.new"
        "$2" "$cache/$1.new"
        mv "$cache/$1.new" "$cache/$1"
    fi
    ln -sfn "$cache/$1" "$out/$2"
}

# Without inlining and debug information, Kubernetes compiles faster.
parts() {
    local version minor stamp=k8s.io/component-base/version
    version=$(go list -C test/kube/parts -m -f '{{.Version}}' k8s.io/kubernetes)
    minor=$(cut -d. -f2 <<<"$version")
    go build -C test/kube/parts -buildvcs=false -gcflags='k8s.io/...=-l -dwarf=false' -o "$1/parts" \
        -ldflags="-s -w -X $stamp.gitVersion=$version -X $stamp.gitMajor=1 -X $stamp.gitMinor=$minor" .
    for name in kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubelet kubectl coredns; do
        ln -s parts "$1/$name"
    done
}

# Helm needs newer libraries than the parts have. It shares them with the tests of test/deploy.
helm() {
    go build -C test/deploy -buildvcs=false -ldflags='-s -w' -o "$1/helm" helm.sh/helm/v4/cmd/helm
}

# These packages are only unpacked, because an installation would start their services.
debian() (
    cd "$1"
    packages=(etcd-server containerd runc containernetworking-plugins)
    download=(apt-get -q -o APT::Sandbox::User=root download "${packages[@]}")
    "${download[@]}" || { apt-get -q update && "${download[@]}"; }
    for deb in *.deb; do
        dpkg -x "$deb" .
        rm "$deb"
    done
)

# The program and the chart of the last release.
old() {
    mkdir "$1/source"
    git archive $released | tar -x -C "$1/source"
    go build -C "$1/source" -buildvcs=false -o "$1/millrace" ./cmd/millrace
    mv "$1/source/deploy/helm/millrace" "$1/chart"
    rm -rf "$1/source"
}

# image NAME TAG PROGRAM packs an image as a release does.
image() {
    go run -C deploy/image . -zoneinfo "$out/zoneinfo" -docker "$out/images/$1-$2.tar" -name "images.test/$1:$2" "$3" >/dev/null
}

if ! hash ip iptables 2>/dev/null; then
    apt-get -q update
    apt-get -q install --yes iproute2 iptables
fi
mkdir -p "$out/images" "$out/logs"
cached "parts-$(cat test/kube/parts/{go.mod,*.go} | sha256sum | cut -c1-12)" parts
cached "helm-$(go list -C test/deploy -m -f '{{.Version}}' helm.sh/helm/v4)" helm
cached "debian-$(cut -d. -f1 /etc/debian_version)" debian
cached "millrace-$released" old
go build -C test/kube -buildvcs=false -o "$out/pause" ./pause
./deploy/image/zoneinfo.sh "$out/zoneinfo"
image pause 1 "$out/pause"
image millrace 1.2.0 "$out/old/millrace"
image millrace dev "$PWD/bin/millrace"
