#!/usr/bin/env bash
# make.sh COMMIT writes the fixtures of a release to testdata, with a binary that is built from its commit.
set -euo pipefail
cd "$(git rev-parse --show-toplevel)"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# fixtures COMMIT TEST
fixtures() {
	mkdir "$work/$1"
	git archive "$1" | tar -x -C "$work/$1"
	(cd "$work/$1" && go build -buildvcs=false -o millrace ./cmd/millrace)
	go test ./test/releases -count=1 -run "^$2\$" -release "$work/$1/millrace"
}

case ${1:-} in
76bd75b) fixtures "$1" TestMakeLevel1 ;;
438e5a5) fixtures "$1" TestMakeLevel2 ;;
358a160) fixtures "$1" TestMakeLevel3 ;;
b19f925) fixtures "$1" TestMakeLevel4 ;;
b7bace4) fixtures "$1" TestMakeLevel5 ;;
362a56fa) fixtures "$1" TestMakeLevel6 ;;
*) echo "usage: make.sh COMMIT, with the commit of a release" >&2; exit 2 ;;
esac
