//! Keys of share groups and their coordinator.

use crate::check::{Check, at_least, between};
use crate::keys::reason::{GROUP_COMMIT, INLINE, MEMORY, NO_JVM, ONE_ASSIGNOR, OWN_THREADS};

keys! {
    /// Share groups and their coordinator.
    ShareConfig in Broker for AllNodes;
    fields {
        /// Whether dead-letter topics are created automatically.
        dead_letter_auto_create: bool = "false", Check::Any,
            "errors.deadletterqueue.auto.create.topics.enable", ClusterWide, Medium;
        /// Prefix a dead-letter topic's name must have.
        dead_letter_topic_prefix: String = "dlq.", Check::Any,
            "errors.deadletterqueue.topic.name.prefix", ClusterWide, Medium;
        /// Time after which an unfinished initialization of share state is repeated.
        initialize_retry_interval_ms: i32 = "30000", at_least(1),
            "group.share.initialize.retry.interval.ms", ReadOnly, Low internal;
        /// Largest assignment interval a share group may set.
        max_assignment_interval_ms: i32 = "15000", at_least(0),
            "group.share.max.assignment.interval.ms", ReadOnly, Medium;
        /// Largest delivery limit a group may set.
        max_delivery_count_limit: i32 = "10", between(5, 25),
            "group.share.max.delivery.count.limit", ReadOnly, Medium;
        /// Largest heartbeat interval a share group may set.
        max_heartbeat_interval_ms: i32 = "15000", at_least(1),
            "group.share.max.heartbeat.interval.ms", ReadOnly, Medium;
        /// Largest limit of records in flight a group may set.
        max_partition_max_record_locks: i32 = "4000", between(2000, 10_000),
            "group.share.max.partition.max.record.locks", ReadOnly, Medium;
        /// Longest record lock a group may set.
        max_record_lock_duration_ms: i32 = "60000", between(30_000, 3_600_000),
            "group.share.max.record.lock.duration.ms", ReadOnly, Medium;
        /// Largest session timeout a share group may set.
        max_session_timeout_ms: i32 = "60000", at_least(1),
            "group.share.max.session.timeout.ms", ReadOnly, Medium;
        /// Most share sessions kept.
        max_share_sessions: i32 = "2000", at_least(1),
            "group.share.max.share.sessions", ReadOnly, Medium;
        /// Most members of a share group.
        max_size: i32 = "200", between(1, 1000),
            "group.share.max.size", ReadOnly, Medium;
        /// Smallest assignment interval a share group may set.
        min_assignment_interval_ms: i32 = "0", at_least(0),
            "group.share.min.assignment.interval.ms", ReadOnly, Medium;
        /// Smallest delivery limit a group may set.
        min_delivery_count_limit: i32 = "2", between(2, 5),
            "group.share.min.delivery.count.limit", ReadOnly, Medium;
        /// Smallest heartbeat interval a share group may set.
        min_heartbeat_interval_ms: i32 = "5000", at_least(1),
            "group.share.min.heartbeat.interval.ms", ReadOnly, Medium;
        /// Smallest limit of records in flight a group may set.
        min_partition_max_record_locks: i32 = "100", between(100, 2000),
            "group.share.min.partition.max.record.locks", ReadOnly, Medium;
        /// Shortest record lock a group may set.
        min_record_lock_duration_ms: i32 = "15000", between(1000, 30_000),
            "group.share.min.record.lock.duration.ms", ReadOnly, Medium;
        /// Smallest session timeout a share group may set.
        min_session_timeout_ms: i32 = "45000", at_least(1),
            "group.share.min.session.timeout.ms", ReadOnly, Medium;
        /// How often a snapshot of idle share state is made.
        cold_snapshot_interval_ms: i32 = "300000", at_least(1),
            "share.coordinator.cold.partition.snapshot.interval.ms", ReadOnly, Low internal;
        /// Updates of share state between two snapshots.
        updates_per_snapshot: i32 = "500", between(0, 500),
            "share.coordinator.snapshot.update.records.per.snapshot", ReadOnly, Medium;
        /// Codec of the share state topic, by number.
        state_topic_compression_codec: i32 = "0", Check::Any,
            "share.coordinator.state.topic.compression.codec", ReadOnly, High;
        /// min.insync.replicas of the share state topic. If this is not set, a lower transaction.state.log.min.isr holds.
        state_topic_min_isr: i16 = "2", at_least(1),
            "share.coordinator.state.topic.min.isr", ReadOnly, High;
        /// Partitions of the share state topic.
        state_topic_num_partitions: i32 = "50", at_least(1),
            "share.coordinator.state.topic.num.partitions", ReadOnly, High;
        /// How often old share state is pruned.
        state_topic_prune_interval_ms: i32 = "300000", at_least(1),
            "share.coordinator.state.topic.prune.interval.ms", ReadOnly, Low internal;
        /// Replicas of the share state topic. If this is not set, a lower offsets.topic.replication.factor holds.
        state_topic_replication_factor: i16 = "3", at_least(1),
            "share.coordinator.state.topic.replication.factor", ReadOnly, High;
        /// Segment size of the share state topic.
        state_topic_segment_bytes: i32 = "104857600", at_least(1),
            "share.coordinator.state.topic.segment.bytes", ReadOnly, High;
        /// How long a write of share state may wait for the replicas.
        write_timeout_ms: i32 = "5000", at_least(1),
            "share.coordinator.write.timeout.ms", ReadOnly, High;
    }
    shared {
        /// Shortest time between an assignment of a share group and the one that follows when a member has left.
        Int "group.share.assignment.interval.ms" = "1000", at_least(0),
            ClusterWide, Medium;
        /// How often a record is delivered before it is given up.
        Int "group.share.delivery.count.limit" = "5", between(2, 10), ReadOnly, Medium;
        /// Heartbeat interval of share groups.
        Int "group.share.heartbeat.interval.ms" = "5000", at_least(1), ReadOnly, Medium;
        /// Most records in flight for one partition of a share group.
        Int "group.share.partition.max.record.locks" = "2000", between(100, 10_000),
            ReadOnly, Medium;
        /// How long a delivered record is locked for its consumer.
        Int "group.share.record.lock.duration.ms" = "30000", between(1000, 3_600_000),
            ReadOnly, Medium;
        /// Session timeout of share groups.
        Int "group.share.session.timeout.ms" = "45000", at_least(1), ReadOnly, Medium;
    }
    accepted {
        /// Whether share assignments are computed on another thread.
        Boolean "group.share.assignor.offload.enable" = "true", Check::Any,
            ClusterWide, Medium internal => INLINE;
        /// Assignors of share groups.
        List "group.share.assignors" = "simple", Check::Any, ReadOnly, Medium => ONE_ASSIGNOR;
        /// The Java class that writes dead-letter topics.
        String "group.share.dlq.manager.class.name" = "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager",
            Check::Any, ReadOnly, Medium internal => NO_JVM;
        /// The Java class that stores share state.
        String "group.share.persister.class.name" = "org.apache.kafka.server.share.persister.DefaultStatePersister",
            Check::Any, ReadOnly, Medium internal => NO_JVM;
        /// How long the share coordinator collects writes; -1 means an adaptive time.
        Int "share.coordinator.append.linger.ms" = "-1", at_least(-1), ReadOnly, Medium => GROUP_COMMIT;
        /// Largest write buffer the share coordinator keeps.
        Int "share.coordinator.cached.buffer.max.bytes" = "1048588", at_least(524_288),
            ClusterWide, Medium => MEMORY;
        /// Bytes read at a time when share state is loaded.
        Int "share.coordinator.load.buffer.size" = "5242880", at_least(1),
            ReadOnly, High => MEMORY;
        /// Threads that run the share coordinator.
        Int "share.coordinator.threads" = "1", at_least(1), ReadOnly, Medium => OWN_THREADS;
    }
}
