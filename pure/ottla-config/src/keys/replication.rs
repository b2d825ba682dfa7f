//! Keys of replication.

use crate::check::{Check, at_least};
use crate::keys::reason::{CHECKPOINT, NO_PURGATORY, OPERATING_SYSTEM, TIER_END};
use crate::replication::ReplicaSelector;

keys! {
    /// Replication.
    ReplicationConfig in Broker for Brokers;
    fields {
        /// How often the controller looks for partitions that need an unclean election.
        unclean_leader_election_interval_ms: i64 = "300000", at_least(1),
            "unclean.leader.election.interval.ms", ReadOnly, Medium internal, for Controllers;
        /// How long a follower may lag before it leaves the ISR.
        replica_lag_time_max_ms: i64 = "30000", Check::Any, "replica.lag.time.max.ms",
            ReadOnly, High;
        /// Pause of a follower after a failed fetch.
        replica_fetch_backoff_ms: i32 = "1000", at_least(0), "replica.fetch.backoff.ms",
            ReadOnly, Medium;
        /// Bytes a follower asks for per partition.
        replica_fetch_max_bytes: i32 = "1048576", at_least(0), "replica.fetch.max.bytes",
            ReadOnly, Medium;
        /// Least bytes a follower waits for.
        replica_fetch_min_bytes: i32 = "1", Check::Any, "replica.fetch.min.bytes", ReadOnly, High;
        /// Most bytes a follower asks for in one fetch.
        replica_fetch_response_max_bytes: i32 = "10485760", at_least(0),
            "replica.fetch.response.max.bytes", ReadOnly, Medium;
        /// Fetchers for each leader. Each has its own connection and a part of the partitions.
        /// If it is not set, there is one for every two processors, but at most one for each 128 MiB of ottla.memory.budget, and at most 8.
        num_replica_fetchers: i32 = "1", at_least(1), "num.replica.fetchers", ClusterWide, High;
        /// Longest wait of a follower's fetch.
        replica_fetch_wait_max_ms: i32 = "500", Check::Any, "replica.fetch.wait.max.ms",
            ReadOnly, High;
        /// Selects the replica that a consumer reads from. The default is the leader; the alternative is
        /// org.apache.kafka.common.replica.RackAwareReplicaSelector.
        replica_selector: ReplicaSelector = null, Check::Any, "replica.selector.class",
            ReadOnly, Medium;
        /// Time limit of a follower's request.
        replica_socket_timeout_ms: i32 = "30000", Check::Any, "replica.socket.timeout.ms",
            ReadOnly, High;
        /// Whether the controller gives leadership back to preferred replicas.
        auto_leader_rebalance_enable: bool = "true", Check::Any, "auto.leader.rebalance.enable",
            ReadOnly, High, for Controllers;
        /// How often the controller looks for leaders that are not the preferred replica.
        leader_imbalance_check_interval_seconds: i64 = "300", at_least(1),
            "leader.imbalance.check.interval.seconds", ReadOnly, High, for Controllers;
        /// Most bytes per second that this node sends to throttled followers (leader.replication.throttled.replicas of
        /// their topics).
        leader_replication_throttled_rate: i64 = "9223372036854775807", at_least(0),
            "leader.replication.throttled.rate", ClusterWide, Medium internal;
        /// Most bytes per second that this node fetches for throttled replicas (follower.replication.throttled.replicas
        /// of their topics).
        follower_replication_throttled_rate: i64 = "9223372036854775807", at_least(0),
            "follower.replication.throttled.rate", ClusterWide, Medium internal;
        /// Most bytes per second for copies of replicas between directories of this node.
        replica_alter_log_dirs_io_max_bytes_per_second: i64 = "9223372036854775807", at_least(0),
            "replica.alter.log.dirs.io.max.bytes.per.second", ClusterWide, Medium internal;
    }
    shared {
        /// Replicas that must have a record before acks=all is answered.
        Int "min.insync.replicas" = "1", at_least(1), ClusterWide, High, for AllNodes;
        /// Whether a replica that lags may become leader when no other is left.
        Boolean "unclean.leader.election.enable" = "false", Check::Any, ClusterWide, High, for Controllers;
    }
    accepted {
        /// How often the high watermarks are written.
        Long "replica.high.watermark.checkpoint.interval.ms" = "5000", Check::Any,
            ReadOnly, High => CHECKPOINT;
        /// Receive buffer of a follower's connection.
        Int "replica.socket.receive.buffer.bytes" = "65536", Check::Any,
            ReadOnly, High => OPERATING_SYSTEM;
        /// Whether a new follower starts at the last offset in remote storage.
        Boolean "follower.fetch.last.tiered.offset.enable" = "false", Check::Any,
            ClusterWide, Medium => TIER_END;
        /// Purge interval of waiting fetches.
        Int "fetch.purgatory.purge.interval.requests" = "1000", Check::Any,
            ReadOnly, Medium => NO_PURGATORY;
        /// Purge interval of waiting produce requests.
        Int "producer.purgatory.purge.interval.requests" = "1000", Check::Any,
            ReadOnly, Medium => NO_PURGATORY;
        /// Purge interval of waiting DeleteRecords.
        Int "delete.records.purgatory.purge.interval.requests" = "1", Check::Any,
            ReadOnly, Medium => NO_PURGATORY;
        /// Purge interval of waiting share fetches.
        Int "share.fetch.purgatory.purge.interval.requests" = "1000", Check::Any,
            ReadOnly, Medium => NO_PURGATORY;
    }
}
