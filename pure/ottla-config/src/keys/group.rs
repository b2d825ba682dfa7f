//! Keys of the group coordinator and committed offsets.

use crate::check::{Check, at_least};
use crate::keys::reason::{GROUP_COMMIT, INLINE, MEMORY, ON_NEW_TOPICS, OWN_THREADS};

keys! {
    /// The group coordinator and committed offsets.
    GroupCoordinatorConfig in Broker for AllNodes;
    fields {
        /// How long the first rebalance of an empty group waits for more members. With a single broker Ottla does not
        /// wait, unless this is set.
        initial_rebalance_delay_ms: i32 = "3000", Check::Any,
            "group.initial.rebalance.delay.ms", ReadOnly, Medium, for Brokers;
        /// Shortest session timeout a classic member may ask for.
        min_session_timeout_ms: i32 = "6000", Check::Any, "group.min.session.timeout.ms",
            ReadOnly, Medium, for Brokers;
        /// Longest session timeout a classic member may ask for.
        max_session_timeout_ms: i32 = "1800000", Check::Any, "group.max.session.timeout.ms",
            ReadOnly, Medium, for Brokers;
        /// Most members of a classic group.
        max_size: i32 = "2147483647", at_least(1), "group.max.size", ReadOnly, Medium, for Brokers;
        /// Shortest time between two assignments of a consumer group.
        consumer_assignment_interval_ms: i32 = "1000", at_least(0),
            "group.consumer.assignment.interval.ms", ClusterWide, Medium;
        /// Heartbeat interval of consumer group members.
        consumer_heartbeat_interval_ms: i32 = "5000", at_least(1),
            "group.consumer.heartbeat.interval.ms", ReadOnly, Medium;
        /// Largest assignment interval a group may set.
        consumer_max_assignment_interval_ms: i32 = "15000", at_least(0),
            "group.consumer.max.assignment.interval.ms", ReadOnly, Medium;
        /// Largest heartbeat interval a group may set.
        consumer_max_heartbeat_interval_ms: i32 = "15000", at_least(1),
            "group.consumer.max.heartbeat.interval.ms", ReadOnly, Medium;
        /// Largest session timeout a group may set.
        consumer_max_session_timeout_ms: i32 = "60000", at_least(1),
            "group.consumer.max.session.timeout.ms", ReadOnly, Medium;
        /// Smallest assignment interval a group may set.
        consumer_min_assignment_interval_ms: i32 = "0", at_least(0),
            "group.consumer.min.assignment.interval.ms", ReadOnly, Medium;
        /// Smallest heartbeat interval a group may set.
        consumer_min_heartbeat_interval_ms: i32 = "5000", at_least(1),
            "group.consumer.min.heartbeat.interval.ms", ReadOnly, Medium;
        /// Smallest session timeout a group may set.
        consumer_min_session_timeout_ms: i32 = "45000", at_least(1),
            "group.consumer.min.session.timeout.ms", ReadOnly, Medium;
        /// Session timeout of consumer group members.
        consumer_session_timeout_ms: i32 = "45000", at_least(1),
            "group.consumer.session.timeout.ms", ReadOnly, Medium;
        /// Server-side assignors of consumer groups; the first is the default.
        consumer_assignors: Vec<String> = "uniform,range", Check::Any,
            "group.consumer.assignors", ReadOnly, Medium, for Brokers;
        /// Most members of a consumer group.
        consumer_max_size: i32 = "2147483647", at_least(1), "group.consumer.max.size",
            ReadOnly, Medium, for Brokers;
        /// Direction in which a group with members may change between the classic and the consumer protocol.
        consumer_migration_policy: String = "bidirectional",
            Check::OneOfIgnoringCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"]),
            "group.consumer.migration.policy", ReadOnly, Medium, for Brokers;
        /// Group protocols that are served. The classic one always is.
        rebalance_protocols: Vec<String> = "classic,consumer,streams",
            Check::ListOf(&["consumer", "classic", "share", "streams"]),
            "group.coordinator.rebalance.protocols", ReadOnly, Medium;
        /// Longest metadata text of a committed offset.
        offset_metadata_max_bytes: i32 = "4096", Check::Any, "offset.metadata.max.bytes",
            ReadOnly, High, for Brokers;
        /// Interval of the checks for expired offsets.
        offsets_retention_check_interval_ms: i64 = "600000", at_least(1),
            "offsets.retention.check.interval.ms", ReadOnly, High, for Brokers;
        /// How long the offsets of an empty group are kept.
        offsets_retention_minutes: i32 = "10080", at_least(1), "offsets.retention.minutes",
            ReadOnly, High, for Brokers;
        /// Partitions of the offsets topic.
        offsets_topic_num_partitions: i32 = "50", at_least(1), "offsets.topic.num.partitions",
            ReadOnly, High, for Brokers;
        /// How long a response may wait until enough replicas have its records.
        offsets_commit_timeout_ms: i32 = "5000", at_least(1), "offsets.commit.timeout.ms",
            ReadOnly, High, for Brokers;
        /// Replicas of the offsets topic. A node without configured peers uses at most the number of brokers. In a
        /// cluster the topic is created once there are enough brokers.
        offsets_topic_replication_factor: i16 = "3", at_least(1),
            "offsets.topic.replication.factor", ReadOnly, High, for Brokers;
        /// Codec of the offsets topic: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd. It lets the records of a large group fit into
        /// `max.message.bytes`.
        offsets_topic_compression_codec: i32 = "0", Check::Any,
            "offsets.topic.compression.codec", ReadOnly, High, for Brokers;
        /// Segment size of the offsets topic.
        offsets_topic_segment_bytes: i32 = "104857600", at_least(1),
            "offsets.topic.segment.bytes", ReadOnly, High, for Brokers;
    }
    shared {
    }
    accepted {
        /// Whether consumer assignments are computed on another thread.
        Boolean "group.consumer.assignor.offload.enable" = "true", Check::Any,
            ClusterWide, Medium internal => INLINE;
        /// Interval at which the topics of a subscribed pattern are updated.
        Int "group.consumer.regex.refresh.interval.ms" = "600000", at_least(10_000),
            ReadOnly, Medium internal => ON_NEW_TOPICS;
        /// How long the coordinator collects writes; -1 means an adaptive time.
        Int "group.coordinator.append.linger.ms" = "-1", at_least(-1),
            ReadOnly, Medium => GROUP_COMMIT;
        /// Threads for the coordinator's background work.
        Int "group.coordinator.background.threads" = "2", at_least(1),
            ReadOnly, High => OWN_THREADS;
        /// Largest write buffer the coordinator keeps.
        Int "group.coordinator.cached.buffer.max.bytes" = "1048588", at_least(524_288),
            ClusterWide, Medium => MEMORY;
        /// Threads that run the coordinator.
        Int "group.coordinator.threads" = "4", at_least(1), ReadOnly, High => OWN_THREADS;
        /// Bytes read at a time when committed offsets are loaded.
        Int "offsets.load.buffer.size" = "5242880", at_least(1), ReadOnly, High => MEMORY;
    }
}
