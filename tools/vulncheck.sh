#!/usr/bin/env bash
# vulncheck.sh VERSION ARGUMENT... runs that version of govulncheck. It fails on a vulnerability
# and on every error but one: where the database of vulnerabilities cannot be reached, it says
# so and passes, so that the other checks are of use on a machine without the whole network.
# With VULNCHECK=required, that is a failure too.
set -euo pipefail
version=$1
shift
output=$(mktemp)
trap 'rm -f "$output"' EXIT

if go run "golang.org/x/vuln/cmd/govulncheck@$version" "$@" >"$output" 2>&1; then
  cat "$output"
  exit 0
fi
cat "$output"

# govulncheck exits with 3 when it found something and with 1 on an error; go run exits with 1
# for both and prints the code. The one error that passes is a connection that failed.
if grep -qx 'exit status 1' "$output" &&
  grep -Eq '^govulncheck: fetching vulnerabilities: .*(dial tcp|proxyconnect|connection re|i/o timeout|handshake timeout|deadline exceeded)' "$output"; then
  if [ "${VULNCHECK:-optional}" != optional ]; then
    echo "the dependencies were not checked, because the database of vulnerabilities cannot be reached; VULNCHECK=optional goes on without the check" >&2
    exit 1
  fi
  echo "SKIPPED: the dependencies were not checked, because the database of vulnerabilities cannot be reached"
  exit 0
fi
exit 1
