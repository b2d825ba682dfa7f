//! The only list of metrics. Where a row has two names, the first is Strimzi's and the second Confluent's.

/// One family of series.
pub(super) struct Metric {
    pub(super) names: &'static [&'static str],
    pub(super) kind: MetricKind,
    pub(super) labels: &'static [&'static str],
    pub(super) help: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MetricKind {
    Counter,
    Gauge,
    /// Recent times by the label `quantile`, and `_count`.
    Quantiles,
    /// Only `_sum` and `_count`.
    Summary,
    Histogram,
}

macro_rules! catalogue {
    ($($title:literal {$(
        #[doc = $help:literal]
        $id:ident: $kind:ident[$($label:ident),*] = $($name:literal)|+;
    )*})*) => {
        $($(pub(super) const $id: &Metric = &Metric {
            names: &[$($name),+],
            kind: MetricKind::$kind,
            labels: &[$(stringify!($label)),*],
            help: $help.trim_ascii(),
        };)*)*
        /// The sections of the reference page.
        pub(super) const SECTIONS: &[(&str, &[&Metric])] = &[$(($title, &[$($id),*])),*];
    };
}

catalogue! {
    "Topics" {
        /// Records that producers appended.
        RECORDS_IN: Counter[topic] =
            "kafka_server_brokertopicmetrics_messagesin_total" | "kafka_server_brokertopicmetrics_messagesinpersec";
        /// Bytes that producers appended.
        BYTES_IN: Counter[topic] =
            "kafka_server_brokertopicmetrics_bytesin_total" | "kafka_server_brokertopicmetrics_bytesinpersec";
        /// Bytes of records for consumers.
        BYTES_OUT: Counter[topic] =
            "kafka_server_brokertopicmetrics_bytesout_total" | "kafka_server_brokertopicmetrics_bytesoutpersec";
        /// Bytes of rejected batches.
        BYTES_REJECTED: Counter[topic] = "kafka_server_brokertopicmetrics_bytesrejected_total"
            | "kafka_server_brokertopicmetrics_bytesrejectedpersec";
        /// Partitions in Produce requests.
        PRODUCES: Counter[topic] = "kafka_server_brokertopicmetrics_totalproducerequests_total"
            | "kafka_server_brokertopicmetrics_totalproducerequestspersec";
        /// Partitions in Produce requests whose batch was rejected.
        FAILED_PRODUCES: Counter[topic] = "kafka_server_brokertopicmetrics_failedproducerequests_total"
            | "kafka_server_brokertopicmetrics_failedproducerequestspersec";
        /// Partitions in answers to Fetch.
        FETCHES: Counter[topic] = "kafka_server_brokertopicmetrics_totalfetchrequests_total"
            | "kafka_server_brokertopicmetrics_totalfetchrequestspersec";
        /// Partitions with an error in answers to Fetch.
        FAILED_FETCHES: Counter[topic] = "kafka_server_brokertopicmetrics_failedfetchrequests_total"
            | "kafka_server_brokertopicmetrics_failedfetchrequestspersec";
        /// Records that arrived in an old message format.
        PRODUCE_CONVERSIONS: Counter[topic] = "kafka_server_brokertopicmetrics_producemessageconversions_total"
            | "kafka_server_brokertopicmetrics_producemessageconversionspersec";
        /// Always 0: consumers get records as they are stored.
        FETCH_CONVERSIONS: Counter[] = "kafka_server_brokertopicmetrics_fetchmessageconversions_total"
            | "kafka_server_brokertopicmetrics_fetchmessageconversionspersec";
    }
    "Partitions" {
        /// Bytes of the replica's log.
        LOG_SIZE: Gauge[topic, partition] = "kafka_log_log_size";
        /// The replica's log start offset.
        LOG_START: Gauge[topic, partition] = "kafka_log_log_logstartoffset";
        /// The replica's log end offset.
        LOG_END: Gauge[topic, partition] = "kafka_log_log_logendoffset";
        /// Segments of the replica's log.
        LOG_SEGMENTS: Gauge[topic, partition] = "kafka_log_log_numlogsegments";
        /// Replicas. Only the leader reports the kafka_cluster_partition series.
        REPLICAS: Gauge[topic, partition] = "kafka_cluster_partition_replicascount";
        /// In-sync replicas.
        IN_SYNC: Gauge[topic, partition] = "kafka_cluster_partition_insyncreplicascount";
        /// 1 if a replica is not in sync.
        IS_UNDER_REPLICATED: Gauge[topic, partition] = "kafka_cluster_partition_underreplicated";
        /// 1 if too few replicas are in sync for acks=all.
        IS_UNDER_MIN_ISR: Gauge[topic, partition] = "kafka_cluster_partition_underminisr";
        /// 1 if just enough replicas are in sync for acks=all.
        IS_AT_MIN_ISR: Gauge[topic, partition] = "kafka_cluster_partition_atminisr";
        /// Records that open transactions hold back from read_committed consumers.
        UNSTABLE: Gauge[topic, partition] = "kafka_cluster_partition_laststableoffsetlag";
    }
    "Replication" {
        /// Replicas on this broker.
        PARTITION_COUNT: Gauge[] = "kafka_server_replicamanager_partitioncount";
        /// Producer ids whose state the replicas on this broker keep, once for each partition. Each takes about 100 bytes.
        PRODUCER_IDS: Gauge[] = "kafka_server_replicamanager_produceridcount";
        /// Partitions that this broker leads.
        LEADER_COUNT: Gauge[] = "kafka_server_replicamanager_leadercount";
        /// Led partitions with a replica that is not in sync.
        UNDER_REPLICATED: Gauge[] = "kafka_server_replicamanager_underreplicatedpartitions";
        /// Led partitions with too few in-sync replicas for acks=all.
        UNDER_MIN_ISR: Gauge[] = "kafka_server_replicamanager_underminisrpartitioncount";
        /// Led partitions with just enough in-sync replicas for acks=all.
        AT_MIN_ISR: Gauge[] = "kafka_server_replicamanager_atminisrpartitioncount";
        /// Led partitions whose replicas are being moved.
        REASSIGNING: Gauge[] = "kafka_server_replicamanager_reassigningpartitions";
        /// Replicas in data directories that failed while this broker ran.
        OFFLINE_REPLICAS: Gauge[] = "kafka_server_replicamanager_offlinereplicacount";
        /// Logs of partitions that are not in the cluster's metadata.
        STRAYS: Gauge[] = "kafka_server_replicamanager_straypartitionscount";
        /// Bytes of logs whose partitions are not in the cluster's metadata.
        STRAY_BYTES: Gauge[] = "kafka_server_replicamanager_straypartitionstotalsize";
        /// Times that a led partition lost in-sync replicas.
        ISR_SHRINKS: Counter[] =
            "kafka_server_replicamanager_isrshrinks_total" | "kafka_server_replicamanager_isrshrinkspersec";
        /// Times that a led partition gained in-sync replicas.
        ISR_EXPANDS: Counter[] =
            "kafka_server_replicamanager_isrexpands_total" | "kafka_server_replicamanager_isrexpandspersec";
        /// Time for which this broker has slowed producers, so that a follower could catch up after a stall.
        CATCH_UP_DELAY: Counter[] = "ottla_catch_up_delay_seconds_total";
        /// Records that replicas have truncated, because a new leader does not have them.
        TRUNCATED: Counter[] = "ottla_truncated_records_total";
        /// Those of them that were committed, or that this process has acknowledged with acks=1. Their producers do not send them again.
        TRUNCATED_ACKNOWLEDGED: Counter[] = "ottla_truncated_acknowledged_records_total";
        /// Bytes of records from leaders.
        REPLICATED_IN: Counter[] = "kafka_server_brokertopicmetrics_replicationbytesin_total"
            | "kafka_server_brokertopicmetrics_replicationbytesinpersec";
        /// Bytes of records for followers.
        REPLICATED_OUT: Counter[] = "kafka_server_brokertopicmetrics_replicationbytesout_total"
            | "kafka_server_brokertopicmetrics_replicationbytesoutpersec";
        /// The most committed records that a follower here lacked at its last fetch.
        FETCHER_LAG: Gauge[clientid] = "kafka_server_replicafetchermanager_maxlag";
        /// Recent fetches a second of the slowest replica fetcher.
        FETCHER_RATE: Gauge[clientid] = "kafka_server_replicafetchermanager_minfetchrate";
    }
    "Requests and connections" {
        /// Requests. A fetch counts as Fetch, and also as FetchConsumer or FetchFollower.
        REQUESTS: Counter[request, version] =
            "kafka_network_requestmetrics_requests_total" | "kafka_network_requestmetrics_requestspersec";
        /// Partitions with an error in answers to Produce and Fetch.
        ERRORS: Counter[request, error] =
            "kafka_network_requestmetrics_errors_total" | "kafka_network_requestmetrics_errorspersec";
        /// Milliseconds from the connection's last activity to the start of the request's handler.
        QUEUE_TIME: Quantiles[request] = "kafka_network_requestmetrics_requestqueuetimems";
        /// Milliseconds that the handler worked.
        LOCAL_TIME: Quantiles[request] = "kafka_network_requestmetrics_localtimems";
        /// Milliseconds that the request waited for the disk, other nodes or new records.
        REMOTE_TIME: Quantiles[request] = "kafka_network_requestmetrics_remotetimems";
        /// Milliseconds from the finished answer to the first attempt to send it.
        RESPONSE_QUEUE_TIME: Quantiles[request] = "kafka_network_requestmetrics_responsequeuetimems";
        /// Milliseconds until the socket took the whole answer.
        SEND_TIME: Quantiles[request] = "kafka_network_requestmetrics_responsesendtimems";
        /// Milliseconds of a request in all.
        TOTAL_TIME: Quantiles[request] = "kafka_network_requestmetrics_totaltimems";
        /// Requests that wait for memory.
        REQUEST_QUEUE: Gauge[] = "kafka_network_requestchannel_requestqueuesize";
        /// Connections with answers that wait for a full socket.
        RESPONSE_QUEUE: Gauge[] = "kafka_network_requestchannel_responsequeuesize";
        /// Recent idle share of the network threads, from 0 to 1.
        NETWORK_IDLE: Gauge[] = "kafka_network_socketserver_networkprocessoravgidle_percent"
            | "kafka_network_socketserver_networkprocessoravgidlepercent";
        /// Recent idle share of the network threads, which also handle the requests.
        HANDLER_IDLE: Gauge[] = "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent"
            | "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate";
        /// Open connections.
        CONNECTIONS: Gauge[listener] =
            "kafka_server_socket_server_metrics_connection_count" | "kafka_server_socketservermetrics_connection_count";
        /// Accepted connections.
        OPENED: Counter[listener] = "kafka_server_socket_server_metrics_connection_creation_total"
            | "kafka_server_socketservermetrics_connection_creation_total";
        /// Recently accepted connections a second.
        OPEN_RATE: Gauge[listener] = "kafka_server_socket_server_metrics_connection_creation_rate"
            | "kafka_server_socketservermetrics_connection_creation_rate";
        /// Recently closed connections a second.
        CLOSE_RATE: Gauge[listener] = "kafka_server_socket_server_metrics_connection_close_rate"
            | "kafka_server_socketservermetrics_connection_close_rate";
        /// Nanoseconds that the listener has waited because of max.connections.
        BLOCKED: Counter[listener] = "kafka_network_acceptor_acceptorblockedpercent";
        /// Open connections by client library, for at most 256 libraries.
        SOFTWARE: Gauge[listener, client_software_name, client_software_version] =
            "kafka_server_socket_server_metrics_connections" | "kafka_server_socketservermetrics_connections";
        /// Fetch sessions.
        SESSIONS: Gauge[] = "kafka_server_fetchsessioncache_numincrementalfetchsessions";
        /// Fetch sessions that made room for others.
        EVICTIONS: Counter[] = "kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total"
            | "kafka_server_fetchsessioncache_incrementalfetchsessionevictionspersec";
        /// Clients that have asked which metrics to push.
        TELEMETRY_CLIENTS: Gauge[] = "kafka_server_client_metrics_instance_count";
        /// Pushed values that were left out because of a limit.
        TELEMETRY_DROPPED: Counter[] = "ottla_client_metrics_dropped_total";
    }
    "Coordinators" {
        /// Groups that this broker coordinates, of both protocols.
        GROUPS: Gauge[] = "kafka_coordinator_group_groupmetadatamanager_numgroups";
        /// Groups in the state Stable.
        STABLE_GROUPS: Gauge[] = "kafka_coordinator_group_groupmetadatamanager_numgroupsstable";
        /// Groups in the state PreparingRebalance or Assigning.
        PREPARING_GROUPS: Gauge[] = "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance";
        /// Groups in the state CompletingRebalance or Reconciling.
        COMPLETING_GROUPS: Gauge[] = "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance";
        /// Groups in the state Empty.
        EMPTY_GROUPS: Gauge[] = "kafka_coordinator_group_groupmetadatamanager_numgroupsempty";
        /// Groups in the state Dead.
        DEAD_GROUPS: Gauge[] = "kafka_coordinator_group_groupmetadatamanager_numgroupsdead";
        /// Committed offsets of this broker's groups.
        OFFSETS: Gauge[] = "kafka_coordinator_group_groupmetadatamanager_numoffsets";
    }
    "Controller" {
        /// 1 on the active controller.
        ACTIVE_CONTROLLER: Gauge[] = "kafka_controller_kafkacontroller_activecontrollercount";
        /// Brokers that are not fenced.
        ACTIVE_BROKERS: Gauge[] = "kafka_controller_kafkacontroller_activebrokercount";
        /// Fenced brokers.
        FENCED_BROKERS: Gauge[] = "kafka_controller_kafkacontroller_fencedbrokercount";
        /// Topics of the cluster.
        ALL_TOPICS: Gauge[] = "kafka_controller_kafkacontroller_globaltopiccount";
        /// Partitions of the cluster.
        ALL_PARTITIONS: Gauge[] = "kafka_controller_kafkacontroller_globalpartitioncount";
        /// Partitions without a leader.
        OFFLINE_PARTITIONS: Gauge[] = "kafka_controller_kafkacontroller_offlinepartitionscount";
        /// Partitions that their preferred replica does not lead.
        IMBALANCE: Gauge[] = "kafka_controller_kafkacontroller_preferredreplicaimbalancecount";
        /// 1 if a metadata record could not be applied. The node then stops.
        METADATA_ERRORS: Gauge[] = "kafka_controller_kafkacontroller_metadataerrorcount";
        /// Offset of the last applied metadata record.
        APPLIED_OFFSET: Gauge[] = "kafka_controller_kafkacontroller_lastappliedrecordoffset";
        /// Age in milliseconds of the last metadata record when it was applied.
        APPLIED_LAG: Gauge[] = "kafka_controller_kafkacontroller_lastappliedrecordlagms";
        /// Elections by this controller of a leader that may lack committed records.
        UNCLEAN_ELECTIONS: Counter[] = "kafka_controller_controllerstats_uncleanleaderelections_total"
            | "kafka_controller_controllerstats_uncleanleaderelectionspersec";
        /// Milliseconds that a request waited for the controller.
        EVENT_QUEUE_TIME: Quantiles[] = "kafka_controller_controllereventmanager_eventqueuetimems";
        /// Milliseconds that the controller took to decide a request.
        EVENT_TIME: Quantiles[] = "kafka_controller_controllereventmanager_eventqueueprocessingtimems";
    }
    "Metadata quorum" {
        /// 1, with this node's role as label.
        RAFT_STATE: Gauge[current_state] =
            "kafka_server_raftmetrics_current_state" | "kafka_server_raft_metrics_current_state";
        /// The quorum's leader, or -1.
        RAFT_LEADER: Gauge[] = "kafka_server_raftmetrics_current_leader" | "kafka_server_raft_metrics_current_leader";
        /// The node that got this node's vote, or -1.
        RAFT_VOTE: Gauge[] = "kafka_server_raftmetrics_current_vote" | "kafka_server_raft_metrics_current_vote";
        /// The quorum's epoch.
        RAFT_EPOCH: Gauge[] = "kafka_server_raftmetrics_current_epoch" | "kafka_server_raft_metrics_current_epoch";
        /// Voters of the quorum.
        RAFT_VOTERS: Gauge[] =
            "kafka_server_raftmetrics_number_of_voters" | "kafka_server_raft_metrics_number_of_voters";
        /// High watermark of the metadata log.
        RAFT_HIGH_WATERMARK: Gauge[] =
            "kafka_server_raftmetrics_high_watermark" | "kafka_server_raft_metrics_high_watermark";
        /// End of the metadata log.
        RAFT_LOG_END: Gauge[] = "kafka_server_raftmetrics_log_end_offset" | "kafka_server_raft_metrics_log_end_offset";
        /// Records a second that this node recently appended as leader.
        RAFT_APPEND_RATE: Gauge[] =
            "kafka_server_raftmetrics_append_records_rate" | "kafka_server_raft_metrics_append_records_rate";
        /// Records a second that this node recently fetched.
        RAFT_FETCH_RATE: Gauge[] =
            "kafka_server_raftmetrics_fetch_records_rate" | "kafka_server_raft_metrics_fetch_records_rate";
        /// Mean milliseconds of recent commits.
        RAFT_COMMIT_MEAN: Gauge[] =
            "kafka_server_raftmetrics_commit_latency_avg" | "kafka_server_raft_metrics_commit_latency_avg";
        /// Milliseconds of the slowest recent commit.
        RAFT_COMMIT_MAX: Gauge[] =
            "kafka_server_raftmetrics_commit_latency_max" | "kafka_server_raft_metrics_commit_latency_max";
        /// Mean milliseconds without a leader in recent elections.
        RAFT_ELECTION_MEAN: Gauge[] =
            "kafka_server_raftmetrics_election_latency_avg" | "kafka_server_raft_metrics_election_latency_avg";
        /// Milliseconds without a leader in the slowest recent election.
        RAFT_ELECTION_MAX: Gauge[] =
            "kafka_server_raftmetrics_election_latency_max" | "kafka_server_raft_metrics_election_latency_max";
        /// Requests to voters.
        RAFT_REQUESTS: Counter[] =
            "kafka_server_raftchannelmetrics_request_total" | "kafka_server_raft_channel_metrics_request_total";
        /// Responses of voters.
        RAFT_RESPONSES: Counter[] =
            "kafka_server_raftchannelmetrics_response_total" | "kafka_server_raft_channel_metrics_response_total";
        /// Bytes of requests to voters.
        RAFT_BYTES_OUT: Counter[] = "kafka_server_raftchannelmetrics_outgoing_byte_total"
            | "kafka_server_raft_channel_metrics_outgoing_byte_total";
        /// Bytes of responses of voters.
        RAFT_BYTES_IN: Counter[] = "kafka_server_raftchannelmetrics_incoming_byte_total"
            | "kafka_server_raft_channel_metrics_incoming_byte_total";
    }
    "Storage and memory" {
        /// Data directories that have failed or could not be opened.
        OFFLINE_DIRS: Gauge[] = "kafka_log_logmanager_offlinelogdirectorycount";
        /// Time to write one group commit to the write-ahead log.
        COMMIT_TIME: Histogram[dir] = "ottla_wal_commit_seconds";
        /// Size of one group commit in the write-ahead log.
        COMMIT_BYTES: Histogram[dir] = "ottla_wal_commit_bytes";
        /// Time for which the log cleaner, removals, moves and cold reads have paused, because appends were slow.
        BACKGROUND_PAUSES: Counter[dir] = "ottla_background_pause_seconds_total";
        /// Always 0: all writes of segments go through the page cache.
        DIRECT_BYTES: Counter[dir] = "ottla_segment_direct_bytes_total";
        /// Removals and truncations of records.
        REMOVALS: Counter[dir, reason] = "ottla_log_removals_total";
        /// Logs that are set aside.
        ASIDE_LOGS: Gauge[dir] = "ottla_log_aside_logs";
        /// Bytes of the logs that are set aside.
        ASIDE_BYTES: Gauge[dir] = "ottla_log_aside_bytes";
        /// Ranges of offsets whose files are missing.
        LOSSES: Gauge[dir] = "ottla_log_losses";
        /// Ranges of offsets that are marked as damaged, and not repaired yet.
        DAMAGED: Gauge[dir] = "ottla_log_damaged_ranges";
        /// Ranges of damaged offsets that are whole again.
        REPAIRS: Counter[dir] = "ottla_log_repairs_total";
        /// Bytes that repairs have fetched from other replicas.
        REPAIR_BYTES: Counter[dir] = "ottla_log_repair_bytes_total";
        /// Bytes of segments that the scrubber has read.
        SCRUBBED_BYTES: Counter[dir] = "ottla_log_scrubbed_bytes_total";
        /// Time since the scrubber has finished a round. Before the first, since the node has first looked at the directory.
        SCRUB_AGE: Gauge[dir] = "ottla_log_scrub_age_seconds";
        /// Age of the newest point of a backup. A node knows it from the backup's next report after its start.
        BACKUP_AGE: Gauge[url] = "ottla_backup_age_seconds";
        /// Bytes of records that this node has uploaded to the tier.
        TIER_UPLOADED: Counter[] = "ottla_tier_uploaded_bytes_total";
        /// Bytes that this node has read from the tier.
        TIER_DOWNLOADED: Counter[] = "ottla_tier_downloaded_bytes_total";
        /// Calls to the tier's store.
        TIER_REQUESTS: Counter[] = "ottla_tier_requests_total";
        /// Calls to the tier's store that have failed or got no answer.
        TIER_FAILURES: Counter[] = "ottla_tier_failures_total";
        /// Age of the oldest segment that waits for its upload by this node; 0 if none does.
        TIER_WAITING: Gauge[] = "ottla_tier_waiting_seconds";
        /// Bytes in the bucket of the partitions that this node leads, also expired ones. One broker adds deleted topics.
        TIER_SIZE: Gauge[topic] = "ottla_tier_size_bytes";
        /// Memory that readers of the tier use.
        TIER_CACHE: Gauge[] = "ottla_tier_cache_bytes";
        /// Size of the data directory's file system.
        DISK_SIZE: Gauge[dir] = "ottla_disk_size_bytes";
        /// Free space of the data directory's file system.
        DISK_FREE: Gauge[dir] = "ottla_disk_free_bytes";
        /// 1 while the data directory takes no records, as on a full disk.
        DISK_REFUSES: Gauge[dir] = "ottla_disk_rejects_records";
        /// Age of the oldest disk call in progress.
        DISK_CALL: Gauge[] = "ottla_disk_longest_call_seconds";
        /// Memory taken for requests, waiting_requests, responses, write_buffers and client_metrics. The resident heap beyond that is other.
        MEMORY: Gauge[purpose] = "ottla_memory_bytes";
        /// Limit for the memory of requests that are being received.
        REQUEST_MEMORY_MAX: Gauge[] = "ottla_request_memory_limit_bytes";
    }
    "Process" {
        /// 1, with the node's identity as labels.
        BUILD: Gauge[version, node_id, cluster_id, commit] = "ottla_build_info";
        /// 1 if /readyz succeeds.
        READY: Gauge[] = "ottla_ready";
        /// Series that this page lacks, because they name topics or groups and the scrape has no login with DESCRIBE on the cluster.
        WITHHELD: Gauge[page] = "ottla_metrics_withheld_series";
        /// The time at which the certificate of a listener, or of HTTPS, expires.
        CERTIFICATE_END: Gauge[listener] = "ottla_certificate_expiry_timestamp_seconds";
        /// Kafka's codes: 3 running, 2 fenced, 6 stopping.
        BROKER_STATE: Gauge[] = "kafka_server_kafkaserver_brokerstate";
        /// Bytes that the process has read from disks.
        DISK_READ: Gauge[] = "kafka_server_kafkaserver_linux_disk_read_bytes";
        /// Bytes that the process has written to disks.
        DISK_WRITTEN: Gauge[] = "kafka_server_kafkaserver_linux_disk_write_bytes";
        /// Processor time of all threads.
        PROCESSOR_TIME: Counter[] = "process_cpu_seconds_total";
        /// Resident memory.
        RESIDENT: Gauge[] = "process_resident_memory_bytes";
        /// Reserved address space.
        VIRTUAL: Gauge[] = "process_virtual_memory_bytes";
        /// Open files and sockets.
        OPEN_FILES: Gauge[] = "process_open_fds";
        /// Limit for open files and sockets.
        OPEN_FILES_MAX: Gauge[] = "process_max_fds";
        /// Start of the process, in seconds since 1970.
        STARTED: Gauge[] = "process_start_time_seconds";
        /// Stand-in: resident memory. Mapped files are nonheap, and the rest is heap.
        JVM_MEMORY: Gauge[area] = "jvm_memory_used_bytes";
        /// Stand-in: the same as the used memory.
        JVM_COMMITTED: Gauge[area] = "jvm_memory_committed_bytes";
        /// Stand-in: the memory of the machine or container.
        JVM_MEMORY_MAX: Gauge[area] = "jvm_memory_max_bytes" | "jvm_memory_bytes_max";
        /// Stand-in: threads of the process.
        JVM_THREADS: Gauge[] = "jvm_threads_current";
        /// Stand-in: _sum and _count are always 0, because there is no garbage collector.
        JVM_COLLECTIONS: Summary[gc] = "jvm_gc_collection_seconds";
    }
    "Queues" {
        /// Share sessions on this node.
        SHARE_SESSIONS: Gauge[] = "kafka_server_sharesessioncache_sharesessionscount";
        /// Partitions of share groups that this node has loaded.
        SHARE_PARTITIONS: Gauge[] = "ottla_queue_partitions";
        /// Records that are held, delayed, backing_off, blocked by their key, or dead with an unwritten letter.
        QUEUE_RECORDS: Gauge[group, topic, state] = "ottla_queue_records";
        /// Unfinished records with a failed delivery.
        QUEUE_RETRIED: Gauge[group, topic] = "ottla_queue_retried_records";
        /// Partitions of share groups that have workers and waiting jobs, and finish none. The command ottla cluster health names them.
        QUEUE_STALLED: Gauge[] = "ottla_queue_stalled_partitions";
        /// Like ottla_queue_given_up_total, but only for the partitions that this node has loaded for a worker.
        QUEUE_GIVEN_UP: Gauge[group, topic] = "ottla_queue_given_up_records";
        /// Records that were delivered, accepted, released, rejected, renewed, timed_out, or given up as dead.
        QUEUE_EVENTS: Counter[event] = "ottla_queue_events_total";
        /// Unfinished records that retention or DeleteRecords has removed.
        QUEUE_REMOVED: Counter[] = "ottla_queue_removed_records_total";
        /// Headers with a time that cannot be read.
        QUEUE_UNREADABLE: Counter[] = "ottla_queue_unreadable_headers_total";
        /// Jobs whose due time is beyond the topic's retention. They wait, or become dead letters.
        QUEUE_BEYOND_RETENTION: Counter[] = "ottla_queue_shortened_delays_total";
        /// Failed writes of dead letters. Each is tried again.
        DEAD_LETTER_FAILURES: Counter[] = "ottla_queue_dead_letter_failures_total";
    }
    "The whole cluster, at /metrics/cluster" {
        /// 0 if a broker did not give all offsets and groups. Some series are then missing.
        ANSWERED: Gauge[id] = "ottla_cluster_broker_answered";
        /// Committed offsets whose lag in seconds is missing in this scrape.
        UNTIMED: Gauge[] = "ottla_cluster_lags_without_time";
        /// Live brokers.
        BROKERS: Gauge[] = "kafka_brokers";
        /// 1 for each live broker.
        BROKER: Gauge[id, address] = "kafka_broker_info";
        /// Partitions of the topic.
        TOPIC_PARTITIONS: Gauge[topic] = "kafka_topic_partitions";
        /// The high watermark.
        NEWEST: Gauge[topic, partition] = "kafka_topic_partition_current_offset";
        /// The log start offset.
        OLDEST: Gauge[topic, partition] = "kafka_topic_partition_oldest_offset";
        /// The leader, or -1.
        LEADER: Gauge[topic, partition] = "kafka_topic_partition_leader";
        /// 1 if the preferred replica leads.
        IS_PREFERRED: Gauge[topic, partition] = "kafka_topic_partition_leader_is_preferred";
        /// Replicas.
        ASSIGNED: Gauge[topic, partition] = "kafka_topic_partition_replicas";
        /// In-sync replicas.
        ASSIGNED_IN_SYNC: Gauge[topic, partition] = "kafka_topic_partition_in_sync_replica";
        /// 1 if a replica is not in sync.
        LACKS_REPLICA: Gauge[topic, partition] = "kafka_topic_partition_under_replicated_partition";
        /// Members of the group.
        MEMBERS: Gauge[consumergroup] = "kafka_consumergroup_members";
        /// The committed offset.
        COMMITTED: Gauge[consumergroup, topic, partition] = "kafka_consumergroup_current_offset";
        /// Sum of the committed offsets.
        COMMITTED_SUM: Gauge[consumergroup, topic] = "kafka_consumergroup_current_offset_sum";
        /// Offsets from the first record that the group has yet to read to the high watermark.
        LAG: Gauge[consumergroup, topic, partition] = "kafka_consumergroup_lag";
        /// Sum of the known lags. It is missing instead of 0 if a lag is unknown.
        LAG_SUM: Gauge[consumergroup, topic] = "kafka_consumergroup_lag_sum";
        /// Age of the first record that the group has yet to read; 0 if there is none.
        LAG_SECONDS: Gauge[consumergroup, topic, partition] = "kafka_consumergroup_lag_seconds";
        /// The largest lag in seconds.
        LAG_SECONDS_MAX: Gauge[consumergroup, topic] = "kafka_consumergroup_max_lag_seconds";
        /// The lag in milliseconds, under the name that Grafana's mixin reads.
        LAG_MILLIS: Gauge[consumergroup, topic, partition] = "kafka_consumer_lag_millis";
        /// Offsets in a partition that the group subscribes to and has never committed in. Its lag there is unknown.
        UNCOMMITTED: Gauge[consumergroup, topic, partition] = "ottla_consumergroup_uncommitted_records";
        /// Sum of the offsets in partitions without a commit.
        UNCOMMITTED_SUM: Gauge[consumergroup, topic] = "ottla_consumergroup_uncommitted_records_sum";
        /// Offsets that retention or DeleteRecords has removed before the group committed them.
        REMOVED_UNREAD: Counter[consumergroup, topic] = "ottla_consumergroup_removed_unread_total";
        /// Records that the share group has not finished, also while it has no worker.
        QUEUE_BACKLOG: Gauge[group, topic] = "ottla_queue_backlog_records";
        /// Age of the oldest record that the share group has not finished; 0 if there is none.
        QUEUE_AGE: Gauge[group, topic] = "ottla_queue_oldest_record_age_seconds";
        /// Records that the share group has given up: rejected, failed at their last delivery, or past their time to live.
        QUEUE_GIVEN_UP_STORED: Counter[group, topic] = "ottla_queue_given_up_total";
        /// Offsets that retention or DeleteRecords has removed before the share group finished them.
        QUEUE_REMOVED_UNREAD: Counter[group, topic] = "ottla_queue_removed_unread_total";
    }
}
