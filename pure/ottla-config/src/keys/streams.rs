//! Keys of streams groups.

use crate::check::{Check, at_least};
use crate::keys::reason::{INLINE, NO_JVM, NO_WARMUPS, STICKY_ALONE};

/// The only assignor of streams groups.
pub(crate) const ASSIGNOR: &str = "sticky";

keys! {
    /// Streams groups.
    StreamsConfig in Broker for AllNodes;
    fields {
        /// Heartbeat interval of streams groups.
        heartbeat_interval_ms: i32 = "5000", at_least(1),
            "group.streams.heartbeat.interval.ms", ReadOnly, Medium;
        /// Largest assignment interval a streams group may set.
        max_assignment_interval_ms: i32 = "15000", at_least(0),
            "group.streams.max.assignment.interval.ms", ReadOnly, Medium;
        /// Largest heartbeat interval a streams group may set.
        max_heartbeat_interval_ms: i32 = "15000", at_least(1),
            "group.streams.max.heartbeat.interval.ms", ReadOnly, Medium;
        /// Largest session timeout a streams group may set.
        max_session_timeout_ms: i32 = "60000", at_least(1),
            "group.streams.max.session.timeout.ms", ReadOnly, Medium;
        /// Most members of a streams group.
        max_size: i32 = "2147483647", at_least(1), "group.streams.max.size", ReadOnly, Medium;
        /// Most standby replicas a group may set.
        max_standby_replicas: i32 = "2", at_least(0),
            "group.streams.max.standby.replicas", ReadOnly, Medium;
        /// Most warm-up replicas a group may set.
        max_warmup_replicas: i32 = "20", at_least(0),
            "group.streams.max.warmup.replicas", ReadOnly, Medium internal;
        /// Smallest assignment interval a streams group may set.
        min_assignment_interval_ms: i32 = "0", at_least(0),
            "group.streams.min.assignment.interval.ms", ReadOnly, Medium;
        /// Smallest heartbeat interval a streams group may set.
        min_heartbeat_interval_ms: i32 = "5000", at_least(1),
            "group.streams.min.heartbeat.interval.ms", ReadOnly, Medium;
        /// Smallest session timeout a streams group may set.
        min_session_timeout_ms: i32 = "45000", at_least(1),
            "group.streams.min.session.timeout.ms", ReadOnly, Medium;
        /// Smallest interval of offset reports a group may set.
        min_task_offset_interval_ms: i32 = "15000", at_least(1),
            "group.streams.min.task.offset.interval.ms", ReadOnly, Medium internal;
        /// Session timeout of streams groups.
        session_timeout_ms: i32 = "45000", at_least(1),
            "group.streams.session.timeout.ms", ReadOnly, Medium;
    }
    shared {
        /// Lag at which a task counts as caught up.
        Long "group.streams.acceptable.recovery.lag" = "10000", at_least(0),
            ReadOnly, Medium internal;
        /// Shortest time between two assignments of a streams group.
        Int "group.streams.assignment.interval.ms" = "1000", at_least(0), ClusterWide, Medium;
        /// How long the first assignment of a streams group waits for more members.
        Int "group.streams.initial.rebalance.delay.ms" = "3000", at_least(0), ReadOnly, Medium;
        /// Standby replicas of each task.
        Int "group.streams.num.standby.replicas" = "0", at_least(0), ReadOnly, Medium;
        /// Client tags that each member should have. The assignor does not use them.
        List "group.streams.rack.aware.assignment.tags" = "", Check::Any, ReadOnly, Low;
        /// How often members report the offsets of their tasks.
        Int "group.streams.task.offset.interval.ms" = "60000", at_least(1),
            ReadOnly, Medium internal;
    }
    accepted {
        /// Whether task assignments are computed on another thread.
        Boolean "group.streams.assignor.offload.enable" = "true", Check::Any,
            ClusterWide, Medium internal => INLINE;
        /// Assignors of streams groups.
        List "group.streams.assignors" = "sticky", Check::Any, ReadOnly, Medium => STICKY_ALONE;
        /// Warm-up replicas of a group.
        Int "group.streams.num.warmup.replicas" = "2", at_least(0),
            ReadOnly, Medium internal => NO_WARMUPS;
        /// A Java class that keeps descriptions of topologies.
        Class "group.streams.topology.description.plugin.class" = null, Check::Any,
            ReadOnly, Medium => NO_JVM;
    }
}
