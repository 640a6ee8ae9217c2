# Prometheus for Ringfort. Name the admin listener (--admin-listen) of every process; with TLS there, add `scheme: https` to both
# jobs. In Kubernetes, use the chart's `serviceMonitor`, or the jobs at the end.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - alerts.yaml
scrape_configs:
  - job_name: ringfort
    static_configs: &processes
      - targets:
          - 127.0.0.1:9001
  # Buckets and accounts. The file holds the ACCESS_KEY:SECRET_KEY of `ringfort operator create prometheus --read-only`.
  - job_name: ringfort-usage
    metrics_path: /admin/v1/metrics
    authorization: {credentials_file: ringfort-key}
    scrape_interval: 1m
    scrape_timeout: 30s
    static_configs: *processes
  # All pods of the Helm release `store`:
  # - job_name: ringfort
  #   kubernetes_sd_configs:
  #     - role: pod
  #   relabel_configs: &pods
  #     - source_labels: [__meta_kubernetes_pod_label_app, __meta_kubernetes_pod_container_port_name]
  #       regex: store-(node|gateway);admin
  #       action: keep
  #     - source_labels: [__meta_kubernetes_pod_name]
  #       target_label: instance
  # - job_name: ringfort-usage
  #   metrics_path: /admin/v1/metrics
  #   authorization: {credentials_file: ringfort-key}
  #   scrape_interval: 1m
  #   scrape_timeout: 30s
  #   kubernetes_sd_configs:
  #     - role: pod
  #   relabel_configs: *pods
