# Scrapes a cluster and evaluates its alerts. See docs/operations.md.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - keyval.rules.yml

scrape_configs:
  # Any name works. If it begins with keyval, a node that has never responded also raises an alert.
  - job_name: keyval
    static_configs:
      - targets: ["10.0.0.1:11000", "10.0.0.2:11000", "10.0.0.3:11000"]
    # For a secured cluster, set the token of a user with the metrics permission, and the cluster's CA:
    # scheme: https
    # authorization: {credentials_file: /etc/prometheus/keyval.token}
    # tls_config: {ca_file: /etc/prometheus/keyval-ca.crt}
