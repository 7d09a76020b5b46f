# Prometheus configuration for a cluster. It uses a client certificate, whose name needs no user:
#   conclave cert issue --profile client --cn prometheus --lifetime 8760h ...
# If members have --listen-metrics-urls=http://..., use that port instead, without
# scheme and tls_config.
rule_files:
  - alerts.yaml
scrape_configs:
  - job_name: conclave
    scheme: https
    tls_config:
      ca_file: ca.pem
      cert_file: prometheus.pem
      key_file: prometheus-key.pem
    static_configs:
      - targets: ["m1.example.com:2379", "m2.example.com:2379", "m3.example.com:2379"]
