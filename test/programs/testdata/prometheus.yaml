global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [../../../deploy/monitoring/alerts.yaml]
scrape_configs:
  - job_name: conclave
    static_configs:
      - targets: ["m1.example.com:2381", "m2.example.com:2381", "m3.example.com:2381"]
