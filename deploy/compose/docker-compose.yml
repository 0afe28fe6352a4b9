# Three nodes on one machine: a cluster for tests, not for production.
#
#   make compose    prints the addresses, and the commands to log in and to stop
#   curl -H "Authorization: Bearer $(cat deploy/compose/secrets/http-token)" http://127.0.0.1:9001/metrics
#
# `make compose` runs `make image`, which pulls nothing, and then up.sh.
# Without Go, run secrets.sh and then `docker-compose up -d --build`, which builds the image from the Dockerfile.
# For TLS, monitoring or clients on other machines, see ../compose-user.
# `make compose-test` starts this cluster, kills the leader and checks the data.
version: "3.7"

x-node: &node
  image: millrace:dev
  build:
    context: ../..
    dockerfile: deploy/image/Dockerfile
  restart: unless-stopped
  stop_grace_period: 20s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  environment: &env
    MILLRACE_PEER_ADDR: 0.0.0.0:7947
    MILLRACE_GOSSIP_ADDR: 0.0.0.0:7946
    MILLRACE_JOIN: node1:7946,node2:7946,node3:7946
    MILLRACE_BOOTSTRAP_EXPECT: "3"
    MILLRACE_CLUSTER_SECRET_FILE: /run/secrets/cluster
    MILLRACE_HTTP_TOKEN_FILE: /run/secrets/http-token
    MILLRACE_REQUIREPASS_FILE: /run/secrets/password
    MILLRACE_MEMORY: 256MiB
  secrets: [password, cluster, http-token]

# Nodes reach each other as node1 to node3. Clients on this machine use the published ports,
# which MILLRACE_ADVERTISE_CLIENT puts into CLUSTER SLOTS. Clients in other containers can use any node, but as a
# single server, not as a cluster.
services:
  node1:
    <<: *node
    hostname: node1
    environment: {<<: *env, MILLRACE_ADVERTISE: node1, MILLRACE_ADVERTISE_CLIENT: "127.0.0.1:${MILLRACE_PORT1:-7001}"}
    ports: ["127.0.0.1:${MILLRACE_PORT1:-7001}:6379", "127.0.0.1:${MILLRACE_HTTP1:-9001}:9646"]
    volumes: ["data1:/data"]
  node2:
    <<: *node
    hostname: node2
    environment: {<<: *env, MILLRACE_ADVERTISE: node2, MILLRACE_ADVERTISE_CLIENT: "127.0.0.1:${MILLRACE_PORT2:-7002}"}
    ports: ["127.0.0.1:${MILLRACE_PORT2:-7002}:6379", "127.0.0.1:${MILLRACE_HTTP2:-9002}:9646"]
    volumes: ["data2:/data"]
  node3:
    <<: *node
    hostname: node3
    environment: {<<: *env, MILLRACE_ADVERTISE: node3, MILLRACE_ADVERTISE_CLIENT: "127.0.0.1:${MILLRACE_PORT3:-7003}"}
    ports: ["127.0.0.1:${MILLRACE_PORT3:-7003}:6379", "127.0.0.1:${MILLRACE_HTTP3:-9003}:9646"]
    volumes: ["data3:/data"]

volumes:
  data1: {}
  data2: {}
  data3: {}

secrets:
  password:
    file: ./secrets/password
  cluster:
    file: ./secrets/cluster
  http-token:
    file: ./secrets/http-token
