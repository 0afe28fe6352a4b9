# The documentation as a site: `make site` writes it to bin/site.
site_name: Millrace
site_description: A sharded, replicated, durable stream server that speaks the Redis protocol
site_dir: bin/site
use_directory_urls: false # so that the pages can be read without a server; only the search needs one
hooks: [tools/site.py]
extra_css: [site.css]

theme:
  name: material
  font: false # the site loads nothing from other hosts
  icon: {logo: material/waves}
  features: [navigation.tabs]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: blue grey
      toggle: {icon: material/weather-night, name: Dark colours}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: blue grey
      toggle: {icon: material/weather-sunny, name: Light colours}

markdown_extensions:
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.superfences

nav:
  - Home: index.md
  - Tutorials:
      - tutorials/first-stream.md
      - tutorials/three-nodes.md
      - tutorials/work-queue.md
      - tutorials/partitions.md
      - tutorials/event-store.md
  - How-to:
      - how-to/applications.md
      - how-to/frameworks.md
      - how-to/pipelines.md
      - how-to/go-tests.md
      - how-to/load.md
      - how-to/retention.md
      - how-to/tiering.md
      - how-to/migration.md
      - how-to/production.md
      - how-to/cluster.md
      - how-to/systemd.md
      - how-to/containers.md
      - how-to/kubernetes.md
      - how-to/sizing.md
      - how-to/users.md
      - how-to/tls.md
      - how-to/erasure.md
      - how-to/monitoring.md
      - how-to/upgrade.md
      - how-to/nodes.md
      - how-to/shards.md
      - how-to/backup.md
      - how-to/regions.md
      - how-to/mirrors.md
      - how-to/recovery.md
      - how-to/prove.md
      - how-to/release.md
  - Reference:
      - reference/glossary.md
      - reference/commands.md
      - reference/extensions.md
      - reference/databases.md
      - reference/sentinel.md
      - reference/queues.md
      - reference/partitions.md
      - reference/scripts.md
      - reference/lua.md
      - reference/pubsub.md
      - reference/errors.md
      - reference/limits.md
      - reference/settings.md
      - reference/parameters.md
      - reference/values.md
      - reference/formats.md
      - reference/compatibility.md
      - reference/export.md
      - reference/command-line.md
      - reference/cli.md
      - reference/exit-codes.md
      - reference/problems.md
      - reference/alerts.md
      - reference/metrics.md
      - reference/log-messages.md
  - Explanation:
      - explanation/architecture.md
      - explanation/consistency.md
      - explanation/failures.md
      - explanation/performance.md
      - explanation/testing.md
      - explanation/comparison.md
  - Development:
      - guide.md
      - Design:
          - design/README.md
          - design/replication.md
          - design/raft.md
          - design/failover.md
          - design/fitness.md
          - design/batching.md
          - design/reads.md
          - design/pops.md
          - design/storage.md
          - design/keyspace.md
          - design/sets.md
          - design/streams.md
          - design/lists.md
          - design/queues.md
          - design/tiering.md
          - design/erasure.md
          - design/databases.md
          - design/partitions.md
          - design/transactions.md
          - design/scripts.md
          - design/lua.md
          - design/pubsub.md
          - design/limits.md
          - design/cluster.md
          - design/membership.md
          - design/recovery.md
          - design/forgetting.md
          - design/security.md
          - design/moving-data.md
          - design/observability.md
          - design/deployment.md
