#!/bin/sh
# up.sh is the last step of `make compose`. It starts the nodes of docker-compose.yml, waits until each
# of them reports a healthy cluster, and prints how to use and stop it. COMPOSE is the command of Docker Compose.
set -eu
cd "$(dirname "$0")/../.."
compose="${COMPOSE:-docker compose} -f deploy/compose/docker-compose.yml"
password=deploy/compose/secrets/password
status="/millrace status --password-file /run/secrets/password"

how_to_stop() {
  cat <<END
Stop, and keep the data:
  $compose down
Stop, and delete the data:
  $compose down -v
END
}

fail() {
  printf '\n%s\n\n' "$1"
  how_to_stop
  exit 1
} >&2

# published PORT prints the addresses on this machine that lead to PORT of the nodes.
published() {
  for node in $nodes; do docker port "$node" "$1"; done | sort
}

deploy/compose/secrets.sh
$compose up -d || fail "The nodes did not all start. If a port is in use, free it or choose another:
MILLRACE_PORT1 to MILLRACE_PORT3 are for clients, and MILLRACE_HTTP1 to MILLRACE_HTTP3 for consoles.
  make compose MILLRACE_PORT1=7101"

echo "Waiting for the cluster to be healthy"
nodes=$($compose ps -q)
[ "$(echo "$nodes" | grep -c .)" = 3 ] || fail "A node has ended. The logs say why:
  $compose logs --tail 20"
for node in $nodes; do
  # shellcheck disable=SC2086 # status is a command with its arguments
  report=$(docker exec "$node" $status --wait --timeout 1m 2>&1) || fail "$(echo "$report" | grep -v '^waiting')

The cluster did not become healthy. The logs of the nodes say why:
  $compose logs --tail 20"
done

clients=$(published 6379)
cat <<END

Three nodes are serving.
Clients:  $(echo "$clients" | xargs)
Consoles: $(published 9646 | sed 's|.*|http://&/ui/|' | xargs)
The user is "default", and the password is in $password.

Run these commands in $PWD.
Log in:
  REDISCLI_AUTH=\$(cat $password) redis-cli -c -p $(echo "$clients" | sed -n '1s/.*://p')
Show the nodes, without redis-cli:
  $compose exec node1 $status
END
how_to_stop
