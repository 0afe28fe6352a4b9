#!/usr/bin/env bash
# apidiff.sh VERSION RELEASE compares the promised Go names of the commit RELEASE with those of the working tree, with that
# version of apidiff. It fails if a program for RELEASE could stop compiling. docs/reference/compatibility.md lists those names.
set -euo pipefail
cd "$(dirname "$0")/.."
version=$1 release=$2

if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
  echo "SKIPPED: the Go API was not compared, because the commit $release is not in this clone; run git fetch --unshallow" >&2
  exit 0
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/tree"
git archive "$release" | tar -x -C "$work/tree"
GOBIN=$work go install "golang.org/x/exp/cmd/apidiff@$version"

export GOFLAGS="${GOFLAGS:-$(go env GOFLAGS)} -buildvcs=false"
(cd "$work/tree" && "$work/apidiff" -m -w "$work/release" millrace)
# apidiff exits with 0 whatever it finds, and names each package that it leaves out.
"$work/apidiff" -m -incompatible "$work/release" millrace >"$work/changes" 2>"$work/log" || { cat "$work/log" >&2; exit 1; }
packages='(millracetest|admin|resp|stream/rdb)'
grep -E "^- (\./$packages\.|package millrace/$packages:|\./node\.\(?\*?Config\b|package millrace/node:)" "$work/changes" >"$work/public" || true

# apidiff calls a type changed that has moved to another package and left an alias, and so all that uses it.
# Such a name is compatible if it still has each field, method and signature that it had.
changed='^- (\./[a-z/]+)\.\(?\*?([A-Za-z0-9]+)[^ ]*: changed from .*'
mapfile -t names < <(sed -nE "s#$changed#\1.\2#p" "$work/public" | sort -u)
go build -o "$work/apishape" ./test/apishape
(cd "$work/tree" && "$work/apishape" "${names[@]}") | sort >"$work/before"
"$work/apishape" "${names[@]}" | sort >"$work/after"
{ grep -vE "$changed" "$work/public" || true; comm -23 "$work/before" "$work/after" | sed 's/^/- gone or changed: /'; } >"$work/broken"
if grep . "$work/broken"; then
  echo "these changes break programs for $release: keep the old names beside the new ones" >&2
  exit 1
fi
echo "the Go API is compatible with $release"
