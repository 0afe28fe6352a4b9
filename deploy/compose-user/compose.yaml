# Three nodes on one machine, with optional TLS and monitoring. docs/how-to/containers.md explains them.
# `make compose` starts another cluster, ../compose, on the same ports.
#
#   ./setup.sh                  makes passwords and certificates, once
#   docker compose up -d
#   redis-cli -c -p 7001 -a "$(cat secrets/password)"
#
# Choose the profiles in .env: plain or tls for the nodes, and monitoring for Prometheus and Grafana.

x-hardened: &hardened
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging: {driver: json-file, options: {max-size: 10m, max-file: "3"}}

x-node: &node
  <<: *hardened
  image: ${MILLRACE_IMAGE:-millrace:dev}
  read_only: true
  stop_grace_period: 60s

x-settings: &settings
  MILLRACE_PEER_ADDR: 0.0.0.0:7947
  MILLRACE_GOSSIP_ADDR: 0.0.0.0:7946
  MILLRACE_JOIN: node1:7946,node2:7946,node3:7946
  MILLRACE_BOOTSTRAP_EXPECT: "3"
  MILLRACE_MEMORY: ${NODE_MEMORY:-512MiB}
  MILLRACE_CLUSTER_SECRET_FILE: /run/secrets/cluster
  MILLRACE_REQUIREPASS_FILE: /run/secrets/password
  MILLRACE_HTTP_TOKEN_FILE: /run/secrets/http-token

# The client port speaks TLS alone, and nodes show certificates to each other. Clients need the password but
# no certificate. The HTTP port answers with and without TLS.
x-tls-settings: &tls-settings
  MILLRACE_PORT: "0"
  MILLRACE_TLS_PORT: "6379"
  MILLRACE_TLS_AUTH_CLIENTS: "no"
  MILLRACE_PEER_TLS: "yes"
  MILLRACE_TLS_CERT_FILE: /run/secrets/node.crt
  MILLRACE_TLS_KEY_FILE: /run/secrets/node.key
  MILLRACE_TLS_CA_CERT_FILE: /run/secrets/ca.crt

x-tls: &tls
  profiles: [tls]
  secrets: [password, cluster, http-token, node.crt, node.key, ca.crt]

services:
  # Nodes reach each other as node1 to node3. To cluster-aware clients they name the published ports.
  node1: &node1
    <<: *node
    profiles: [plain]
    secrets: [password, cluster, http-token]
    hostname: node1
    networks: {default: {aliases: [node1]}}
    volumes: ["data1:/data"]
    ports: ["${CLIENT_IP:-127.0.0.1}:${PORT1:-7001}:6379", "127.0.0.1:${HTTP_PORT1:-9001}:9646"]
    environment: &settings1
      <<: *settings
      MILLRACE_ADVERTISE: node1
      MILLRACE_ADVERTISE_CLIENT: ${CLIENT_IP:-127.0.0.1}:${PORT1:-7001}

  node2: &node2
    <<: *node
    profiles: [plain]
    secrets: [password, cluster, http-token]
    hostname: node2
    networks: {default: {aliases: [node2]}}
    volumes: ["data2:/data"]
    ports: ["${CLIENT_IP:-127.0.0.1}:${PORT2:-7002}:6379", "127.0.0.1:${HTTP_PORT2:-9002}:9646"]
    environment: &settings2
      <<: *settings
      MILLRACE_ADVERTISE: node2
      MILLRACE_ADVERTISE_CLIENT: ${CLIENT_IP:-127.0.0.1}:${PORT2:-7002}

  node3: &node3
    <<: *node
    profiles: [plain]
    secrets: [password, cluster, http-token]
    hostname: node3
    networks: {default: {aliases: [node3]}}
    volumes: ["data3:/data"]
    ports: ["${CLIENT_IP:-127.0.0.1}:${PORT3:-7003}:6379", "127.0.0.1:${HTTP_PORT3:-9003}:9646"]
    environment: &settings3
      <<: *settings
      MILLRACE_ADVERTISE: node3
      MILLRACE_ADVERTISE_CLIENT: ${CLIENT_IP:-127.0.0.1}:${PORT3:-7003}

  # The same nodes with TLS. They have the same volumes, so that a cluster keeps its data when it changes the profile.
  node1-tls:
    <<: [*tls, *node1]
    environment: {<<: [*tls-settings, *settings1]}
  node2-tls:
    <<: [*tls, *node2]
    environment: {<<: [*tls-settings, *settings2]}
  node3-tls:
    <<: [*tls, *node3]
    environment: {<<: [*tls-settings, *settings3]}

  prometheus:
    <<: *hardened
    profiles: [monitoring]
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    secrets: [http-token]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus:/etc/prometheus/millrace:ro
      - prometheus:/prometheus

  grafana:
    <<: *hardened
    profiles: [monitoring]
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.1.0}
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    secrets: [grafana-password]
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana-password
    volumes:
      - ./grafana/datasource.yml:/etc/grafana/provisioning/datasources/millrace.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/millrace.yml:ro
      - ../grafana:/etc/grafana/millrace:ro
      - grafana:/var/lib/grafana

volumes:
  data1: {}
  data2: {}
  data3: {}
  prometheus: {}
  grafana: {}

secrets:
  password: {file: ./secrets/password}
  cluster: {file: ./secrets/cluster}
  http-token: {file: ./secrets/http-token}
  grafana-password: {file: ./secrets/grafana-password}
  node.crt: {file: ./secrets/node.crt}
  node.key: {file: ./secrets/node.key}
  ca.crt: {file: ./secrets/ca.crt}
