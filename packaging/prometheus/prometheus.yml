# Scrapes one cluster of Ottla. Replace the addresses. The names of the jobs and the labels are those that public
# dashboards for Kafka select by.
#
# If the cluster has ACLs, give the first three jobs the login of a user with DESCRIBE on the cluster:
#   basic_auth: { username: metrics, password_file: metrics-password }
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Every node, controllers too.
  - job_name: kafka-broker
    static_configs:
      - targets: &nodes ["ottla-1:9404", "ottla-2:9404", "ottla-3:9404"]
        labels: &labels
          kafka_cluster: ottla # Ottla's dashboard and alerts, and Grafana's mixin
          env: production # Confluent's dashboards
          namespace: kafka # Strimzi's dashboards, like the labels below
          strimzi_io_cluster: ottla
          strimzi_io_kind: Kafka
          strimzi_io_name: ottla-kafka
          container: kafka
    relabel_configs:
      - source_labels: [__address__]
        target_label: kubernetes_pod_name
        replacement: ottla-kafka-$1

  # All nodes are asked, and one that is alive gives the whole cluster.
  - job_name: kafka-exporter
    metrics_path: /metrics/cluster
    params:
      once: ["true"]
    static_configs:
      - targets: *nodes
        labels: *labels

  # Empty until there is a subscription to client metrics.
  - job_name: kafka-clients
    metrics_path: /metrics/clients
    static_configs:
      - targets: *nodes
        labels:
          kafka_cluster: ottla

  # Only for Confluent's dashboards, which expect the controllers in a job of their own.
  - job_name: kafka-controller
    params:
      names: [confluent]
      partitions: ["false"]
    static_configs:
      - targets: *nodes
        labels:
          env: production
    metric_relabel_configs:
      - source_labels: [__name__]
        regex: kafka_controller_.*|kafka_server_raft_.*|process_.*|jvm_.*
        action: keep

  # Each `ottla lake --metrics`, if you run any.
  # - job_name: ottla-lake
  #   static_configs:
  #     - targets: ["lake-1:9405"]
