# Scrapes the three nodes of `make dev`: prometheus --config.file deploy/prometheus/prometheus.yml
# Give each cluster a job of its own whose name begins with "millrace". For nodes on other machines, add
#   authorization: {credentials_file: token}
# with the token of --http-token-file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [millrace.rules.yml, millrace.alerts.yml]
scrape_configs:
  - job_name: millrace
    static_configs:
      - targets: ["127.0.0.1:7389", "127.0.0.1:7390", "127.0.0.1:7391"]
