//! Keys that a group can set for itself.

use crate::check::{Check, at_least};
use crate::definition::Synonym;
use crate::keys::reason::{INLINE, NO_WARMUPS, STICKY_ALONE};

keys! {
    /// Settings of one group.
    GroupConfig in Group for AllNodes;
    fields {
        /// Shortest time between two assignments.
        consumer_assignment_interval_ms: i32 = "1000", at_least(0),
            "consumer.assignment.interval.ms", ClusterWide, Medium,
            from &[Synonym { name: "group.consumer.assignment.interval.ms", factor: 1 }];
        /// Heartbeat interval of members.
        consumer_heartbeat_interval_ms: i32 = "5000", at_least(1),
            "consumer.heartbeat.interval.ms", ClusterWide, Medium,
            from &[Synonym { name: "group.consumer.heartbeat.interval.ms", factor: 1 }];
        /// Session timeout of members.
        consumer_session_timeout_ms: i32 = "45000", at_least(1), "consumer.session.timeout.ms",
            ClusterWide, Medium,
            from &[Synonym { name: "group.consumer.session.timeout.ms", factor: 1 }];
        /// Whether a dead-letter record contains the original record.
        dead_letter_copy_record: bool = "false", Check::Any,
            "errors.deadletterqueue.copy.record.enable", ClusterWide, Medium;
        /// Topic for records that a share group has given up.
        dead_letter_topic: String = "", Check::Any,
            "errors.deadletterqueue.topic.name", ClusterWide, Medium;
        /// Shortest time between an assignment and the one that follows when a member has left.
        share_assignment_interval_ms: i32 = "1000", at_least(0),
            "share.assignment.interval.ms", ClusterWide, Medium,
            from &[Synonym { name: "group.share.assignment.interval.ms", factor: 1 }];
        /// Offset at which a share group starts.
        share_auto_offset_reset: String = "latest", Check::AutoOffsetReset,
            "share.auto.offset.reset", ClusterWide, Medium;
        /// How often a record is delivered before it is given up.
        share_delivery_count_limit: i32 = "5", at_least(2),
            "share.delivery.count.limit", ClusterWide, Medium,
            from &[Synonym { name: "group.share.delivery.count.limit", factor: 1 }];
        /// Heartbeat interval of members.
        share_heartbeat_interval_ms: i32 = "5000", at_least(1),
            "share.heartbeat.interval.ms", ClusterWide, Medium,
            from &[Synonym { name: "group.share.heartbeat.interval.ms", factor: 1 }];
        /// Whether a share group sees records of open transactions.
        share_isolation_level: String = "read_uncommitted", Check::OneOf(&["read_committed", "read_uncommitted"]),
            "share.isolation.level", ClusterWide, Medium;
        /// Most records in flight for one partition.
        share_partition_max_record_locks: i32 = "2000", at_least(100),
            "share.partition.max.record.locks", ClusterWide, Medium,
            from &[Synonym { name: "group.share.partition.max.record.locks", factor: 1 }];
        /// How long a delivered record is locked for its consumer.
        share_record_lock_duration_ms: i32 = "30000", at_least(1000),
            "share.record.lock.duration.ms", ClusterWide, Medium,
            from &[Synonym { name: "group.share.record.lock.duration.ms", factor: 1 }];
        /// Whether a consumer may renew its lock.
        share_renew_acknowledge_enable: bool = "true", Check::Any,
            "share.renew.acknowledge.enable", ClusterWide, Medium;
        /// Session timeout of members.
        share_session_timeout_ms: i32 = "45000", at_least(1),
            "share.session.timeout.ms", ClusterWide, Medium,
            from &[Synonym { name: "group.share.session.timeout.ms", factor: 1 }];
        /// Lag at which a task counts as caught up.
        streams_acceptable_recovery_lag: i64 = "10000", at_least(0),
            "streams.acceptable.recovery.lag", ClusterWide, Medium internal,
            from &[Synonym { name: "group.streams.acceptable.recovery.lag", factor: 1 }];
        /// Shortest time between two assignments.
        streams_assignment_interval_ms: i32 = "1000", at_least(0),
            "streams.assignment.interval.ms", ClusterWide, Medium,
            from &[Synonym { name: "group.streams.assignment.interval.ms", factor: 1 }];
        /// Heartbeat interval of members.
        streams_heartbeat_interval_ms: i32 = "5000", at_least(1),
            "streams.heartbeat.interval.ms", ClusterWide, Medium,
            from &[Synonym { name: "group.streams.heartbeat.interval.ms", factor: 1 }];
        /// How long the first assignment waits for more members.
        streams_initial_rebalance_delay_ms: i32 = "3000", at_least(0),
            "streams.initial.rebalance.delay.ms", ClusterWide, Medium,
            from &[Synonym { name: "group.streams.initial.rebalance.delay.ms", factor: 1 }];
        /// Standby replicas of each task.
        streams_num_standby_replicas: i32 = "0", at_least(0),
            "streams.num.standby.replicas", ClusterWide, Medium,
            from &[Synonym { name: "group.streams.num.standby.replicas", factor: 1 }];
        /// Client tags that each member should have. The assignor does not use them.
        streams_rack_aware_assignment_tags: Vec<String> = "", Check::Any,
            "streams.rack.aware.assignment.tags", ClusterWide, Low,
            from &[Synonym { name: "group.streams.rack.aware.assignment.tags", factor: 1 }];
        /// Session timeout of members.
        streams_session_timeout_ms: i32 = "45000", at_least(1),
            "streams.session.timeout.ms", ClusterWide, Medium,
            from &[Synonym { name: "group.streams.session.timeout.ms", factor: 1 }];
        /// How often members report the offsets of their tasks.
        streams_task_offset_interval_ms: i32 = "60000", at_least(1),
            "streams.task.offset.interval.ms", ClusterWide, Medium internal,
            from &[Synonym { name: "group.streams.task.offset.interval.ms", factor: 1 }];
        /// Pause before the second delivery of a record; 0 means none.
        retry_backoff_ms: i64 = "0", at_least(0), "ottla.share.retry.backoff.ms",
            ClusterWide, Medium internal;
        /// Factor by which the pause grows with each further delivery.
        retry_backoff_multiplier: f64 = "2.0", Check::DoubleBetween(1.0, 1000.0),
            "ottla.share.retry.backoff.multiplier", ClusterWide, Medium internal;
        /// Longest pause between two deliveries.
        retry_backoff_max_ms: i64 = "900000", at_least(1), "ottla.share.retry.backoff.max.ms",
            ClusterWide, Medium internal;
        /// Time from a record's timestamp to its first delivery; 0 means none.
        delay_ms: i64 = "0", at_least(0), "ottla.share.delay.ms", ClusterWide, Medium internal;
        /// Name of a header with the time of a record's first delivery: ISO 8601, or a number since 1970.
        delay_header: String = "", Check::Any, "ottla.share.delay.header",
            ClusterWide, Medium internal;
        /// Whether a record is delivered only after the earlier records of its key are finished.
        order_by_key: bool = "false", Check::Any, "ottla.share.order.by.key",
            ClusterWide, Medium internal;
        /// Time after which a record that is due goes to the dead letters; 0 means never.
        ttl_ms: i64 = "0", at_least(0), "ottla.share.ttl.ms", ClusterWide, Medium internal;
        /// Name of a header with the time at which a record goes to the dead letters: ISO 8601, or a number since 1970.
        ttl_header: String = "", Check::Any, "ottla.share.ttl.header", ClusterWide, Medium internal;
        /// Hashes of URLs, which `ottla queue push` stores. Without `-g`, it refuses any URL but that of the first.
        push_url_hashes: Vec<String> = "", Check::Any, "ottla.share.push.url.hashes",
            ClusterWide, Medium internal;
        /// Whether nodes create the group's dead-letter topic if its name is the prefix and that of a topic, as `dlq.jobs` is.
        dead_letters_provide_topic: bool = "false", Check::Any,
            "ottla.share.dead.letters.provide.topic", ClusterWide, Medium internal;
        /// Whether a dead letter has the key, the value and the headers of its record.
        dead_letters_keep_headers: bool = "false", Check::Any,
            "ottla.share.dead.letters.keep.headers", ClusterWide, Medium internal;
    }
    shared {
    }
    accepted {
        /// Whether assignments are computed on another thread.
        Boolean "consumer.assignor.offload.enable" = "true", Check::Any,
            ClusterWide, Medium internal,
            from &[Synonym { name: "group.consumer.assignor.offload.enable", factor: 1 }] => INLINE;
        /// Whether assignments are computed on another thread.
        Boolean "share.assignor.offload.enable" = "true", Check::Any,
            ClusterWide, Medium internal,
            from &[Synonym { name: "group.share.assignor.offload.enable", factor: 1 }] => INLINE;
        /// The assignor of the group.
        String "streams.assignor.name" = null, Check::Any, ClusterWide, Medium => STICKY_ALONE;
        /// Whether assignments are computed on another thread.
        Boolean "streams.assignor.offload.enable" = "true", Check::Any,
            ClusterWide, Medium internal,
            from &[Synonym { name: "group.streams.assignor.offload.enable", factor: 1 }] => INLINE;
        /// Warm-up replicas.
        Int "streams.num.warmup.replicas" = "2", at_least(0), ClusterWide, Medium internal,
            from &[Synonym { name: "group.streams.num.warmup.replicas", factor: 1 }] => NO_WARMUPS;
    }
}
