# prometheus.yaml for a Prometheus that runs in Kubernetes, where the Helm chart's members
# serve metrics on a separate port.
rule_files:
  - alerts.yaml
scrape_configs:
  - job_name: conclave
    kubernetes_sd_configs:
      - role: pod
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name, __meta_kubernetes_pod_container_port_name]
        regex: conclave;metrics
        action: keep
      - source_labels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_name]
        separator: /
        target_label: instance
      - source_labels: [__meta_kubernetes_namespace]
        target_label: namespace
