#!/bin/sh
# install.sh PROGRAM DIRECTORY copies the program into the directory, for `make install`.
set -eu
program=$1 dir=$2
if ! mkdir -p "$dir" 2>/dev/null || [ ! -w "$dir" ]; then
  echo "You may not write to $dir. Either run: make install PREFIX=~/.local" >&2
  echo "or, because sudo seldom finds Go: sudo install -D $program $dir/millrace" >&2
  exit 1
fi
# A rename replaces the program at once, also while a node runs it.
install -m 755 "$program" "$dir/.millrace.new"
mv -f "$dir/.millrace.new" "$dir/millrace"
echo "installed $dir/millrace"
case ":$PATH:" in
*":$dir:"*) ;;
*) echo "It is not on your path yet: export PATH=\"$dir:\$PATH\"" ;;
esac
