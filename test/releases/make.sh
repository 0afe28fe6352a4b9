#!/usr/bin/env bash
# Writes the fixtures in testdata anew, with binaries that are built from the commits of the releases.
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

fixtures 76bd75b TestMakeLevel1
fixtures 438e5a5 TestMakeLevel2
