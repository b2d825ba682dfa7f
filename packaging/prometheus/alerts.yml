# Alerts for the jobs of prometheus.yml, and for those of the Helm chart's ServiceMonitor.
groups:
  - name: ottla
    rules:
      - alert: OttlaNodeDown
        expr: up{job="kafka-broker"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer. Check its process and its log."

      # Kubernetes removes the target of a pod that it cannot place, so `up` is missing instead of 0.
      - alert: OttlaNoNodes
        expr: absent(up{job="kafka-broker"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus has no target with job=kafka-broker. Check the nodes and the scrape settings."

      - alert: OttlaNodeNotReady
        expr: ottla_ready == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} serves no clients. `ottla health` gives the reason."

      - alert: OttlaNoActiveController
        expr: sum by (kafka_cluster) (kafka_controller_kafkacontroller_activecontrollercount{kafka_cluster!=""}) != 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.kafka_cluster }} has {{ $value }} active controllers. Most voters must run and reach each other."

      - alert: OttlaOfflinePartitions
        expr: max by (kafka_cluster) (kafka_controller_kafkacontroller_offlinepartitionscount{kafka_cluster!=""}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have no leader. Start the brokers that `ottla cluster status` misses."

      - alert: OttlaUnderMinIsr
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} reject acks=all. Bring their followers back."

      - alert: OttlaUnderReplicated
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} lack a replica. Its log names the follower."

      - alert: OttlaUncleanElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m]) > 0
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.kafka_cluster }} elected a leader that was not in sync. Records may be lost."

      - alert: OttlaDataDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: "A data directory of {{ $labels.instance }} has failed. Repair the disk and restart the node."

      - alert: OttlaRecordsUnreadable
        expr: ottla_log_damaged_ranges > 0 or ottla_log_losses > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} has damaged or missing records that no replica supplies. Run ottla cluster health."

      - alert: OttlaDiskDamagesRecords
        expr: increase(ottla_log_repairs_total[1h]) > 0
        for: 0m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has repaired damaged records in {{ $labels.dir }}. Nothing is lost. Check the disk."

      - alert: OttlaScrubOverdue
        expr: ottla_log_scrub_age_seconds > 21 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No scrub of {{ $labels.dir }} on {{ $labels.instance }} has ended in 21 days. See ottla.scrub.interval.ms and the node's log."

      - alert: OttlaDiskRejectsRecords
        expr: ottla_disk_rejects_records == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} takes no records. Free some space."

      - alert: OttlaDiskNearlyFull
        expr: ottla_disk_free_bytes / ottla_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} is over 90 % full. Add space or shorten the retention."

      - alert: OttlaTierBehind
        expr: ottla_tier_waiting_seconds > 600
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A segment on {{ $labels.instance }} has waited {{ $value | humanizeDuration }} for its upload. Run ottla cluster health."

      - alert: OttlaSlowDisk
        expr: histogram_quantile(0.99, rate(ottla_wal_commit_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Commits on {{ $labels.instance }} take {{ $value | humanizeDuration }}. Check its disk."

      - alert: OttlaFewFileDescriptors
        expr: process_open_fds{job="kafka-broker"} / process_max_fds > 0.7
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is near its limit of open files. Look for a client that leaks connections."

      # Without the instance, so that the alert goes on when another node reports the lag.
      - alert: OttlaConsumerBehind
        expr: max by (kafka_cluster, consumergroup, topic) (kafka_consumergroup_max_lag_seconds) > 600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}."

      # A consumer that has begun after the old records commits as soon as a new one arrives.
      - alert: OttlaConsumerNeverCommits
        expr: >-
          max by (kafka_cluster, consumergroup, topic) (delta(ottla_consumergroup_uncommitted_records_sum[30m])) > 0
          and max by (kafka_cluster, consumergroup, topic) (max_over_time(ottla_consumergroup_uncommitted_records_sum[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumergroup }} has never committed in a partition of {{ $labels.topic }} that gets records."

      - alert: OttlaRecordsRemovedUnread
        expr: >-
          max by (kafka_cluster, consumergroup, group, topic) (
            increase(ottla_consumergroup_removed_unread_total[1h]) > 0 or increase(ottla_queue_removed_unread_total[1h]) > 0
          )
        for: 0m
        labels: { severity: warning }
        annotations:
          summary: "Records of {{ $labels.topic }} were removed before {{ $labels.consumergroup }}{{ $labels.group }} had read them."

      - alert: OttlaQueueBehind
        expr: max by (kafka_cluster, group, topic) (ottla_queue_oldest_record_age_seconds) > 600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The oldest job of {{ $labels.group }} in {{ $labels.topic }} is {{ $value | humanizeDuration }} old."

      - alert: OttlaQueueStandsStill
        expr: ottla_queue_stalled_partitions > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A queue has workers and waiting jobs, and finishes none. `ottla cluster health` names it."

      - alert: OttlaQueueGivesUpJobs
        expr: max by (kafka_cluster, group, topic) (increase(ottla_queue_given_up_total[1h])) > 0
        for: 0m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.group }} has given up jobs of {{ $labels.topic }}. Run ottla queue describe."

      # Each producer id takes about 100 bytes.
      - alert: OttlaTooManyProducers
        expr: >-
          kafka_server_replicamanager_produceridcount * 100
          > on (kafka_cluster, instance) max by (kafka_cluster, instance) (jvm_memory_max_bytes) / 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The state of producers takes a tenth of the memory of {{ $labels.instance }}. Run ottla cluster health."

      - alert: OttlaLagUnknown
        expr: >-
          (group by (kafka_cluster) (up{job="kafka-exporter"}) unless on (kafka_cluster) ottla_cluster_broker_answered)
          or min by (kafka_cluster) (ottla_cluster_broker_answered) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No node of {{ $labels.kafka_cluster }} reports the lag of all consumers. Check that the brokers reach each other."

      # The alerts on consumers and queues above are silent while this one fires.
      - alert: OttlaMetricsWithheld
        expr: max by (kafka_cluster, job) (ottla_metrics_withheld_series) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The job {{ $labels.job }} gets no series of topics and groups. Give it a login with DESCRIBE on the cluster."

      - alert: OttlaCertificateExpires
        expr: ottla_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} has less than a week left. Replace its file."

      - alert: OttlaBackupOld
        expr: min by (kafka_cluster, url) (ottla_backup_age_seconds) > 26 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The newest restore point in {{ $labels.url }} is {{ $value | humanizeDuration }} old. Run ottla cluster health."

      - alert: OttlaLakeBehind
        expr: ottla_lake_lag_seconds > 1800 or ottla_lake_failed > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The table of {{ $labels.topic }} is behind, or has stopped. The log of ottla lake says why."

      # Not increase(), because the first scrape of a process may already have the loss.
      - alert: OttlaLakeLostRecords
        expr: >-
          (ottla_lake_lost_records_total > 0 unless ottla_lake_lost_records_total == ottla_lake_lost_records_total offset 1h)
          or (ottla_lake_possibly_lost_records_total > 0
            unless ottla_lake_possibly_lost_records_total == ottla_lake_possibly_lost_records_total offset 1h)
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: "Records of {{ $labels.topic }} were removed before ottla lake had read them."
