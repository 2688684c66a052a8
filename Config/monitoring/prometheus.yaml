# Prometheus configuration for a latchd cluster; Docs/Runbooks.md has the steps. Paths are relative to this file.
# A second cluster has other certificates, so it needs a second job.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yaml]

alerting:
  alertmanagers:
    - static_configs:
        - targets:
            - 127.0.0.1:9093

scrape_configs:
  - job_name: latchd
    # Remove `scheme` and `tls_config` for nodes on loopback, or without certificates.
    scheme: https
    # The folder of `latchctl cert client prometheus`.
    tls_config: {ca_file: latchd/ca.crt, cert_file: latchd/tls.crt, key_file: latchd/tls.key}
    static_configs:
      # The `status` address of every member.
      - targets: ["10.0.0.11:7501", "10.0.0.12:7501", "10.0.0.13:7501"]
        labels: {cluster: payments}
