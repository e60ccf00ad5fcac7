# Scrapes a cluster and looks after it. docs/metrics.md tells more.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - keyval.rules.yml

scrape_configs:
  # Any name will do. With one that begins with keyval, a node that has never answered alerts, too.
  - job_name: keyval
    static_configs:
      - targets: ["10.0.0.1:11000", "10.0.0.2:11000", "10.0.0.3:11000"]
    # For a secured cluster, the token of a user with the right metrics, and its authority:
    # scheme: https
    # authorization: {credentials_file: /etc/prometheus/keyval.token}
    # tls_config: {ca_file: /etc/prometheus/keyval-ca.crt}
