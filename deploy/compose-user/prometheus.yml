# Prometheus in the profile monitoring. It reaches the nodes on the network of the containers.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [millrace/millrace.rules.yml, millrace/millrace.alerts.yml]
scrape_configs:
  - job_name: millrace
    authorization: {credentials_file: /run/secrets/http-token}
    static_configs:
      - targets: ["node1:9646", "node2:9646", "node3:9646"]
    # Alerts link to the runbook at the instance of this metric. A browser needs the published port, by default 9001 to 9003.
    metric_relabel_configs:
      - {source_labels: [__name__, instance], regex: 'millrace_http_info;node(\d):9646', target_label: instance, replacement: '127.0.0.1:900$1'}
