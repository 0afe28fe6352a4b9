#!/bin/sh
# secrets.sh makes the secrets of the containers, unless they exist: the password of the clients, the
# secret of the cluster, and the token that opens the HTTP pages.
#
# Only you can enter the directory, so other users of this machine cannot read the files. The files
# themselves are readable by all, because the process in a container runs as a user of its own.
set -eu
cd "$(dirname "$0")"
mkdir -p secrets
chmod 700 secrets
for name in password cluster http-token; do
  [ ! -s "secrets/$name" ] || continue
  head -c 24 /dev/urandom | od -An -v -tx1 | tr -d ' \n' >secrets/new
  chmod 644 secrets/new
  mv secrets/new "secrets/$name"
done
