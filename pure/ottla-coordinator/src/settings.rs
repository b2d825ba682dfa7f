//! Limits and delays of group coordination. The caller reads them from the configuration.

use std::collections::BTreeMap;

use ottla_protocol::Str;

use crate::assignor::ServerAssignor;

/// Kafka's `group.*` and `offset*` settings that a shard uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSettings {
    /// `group.min.session.timeout.ms`
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`
    pub max_session_timeout_ms: i32,
    /// `group.max.size`
    pub max_size: usize,
    /// `group.initial.rebalance.delay.ms`
    pub initial_rebalance_delay_ms: i32,
    /// A new member is removed if its first JoinGroup has waited this long. Kafka has the same constant.
    pub new_member_join_timeout_ms: i32,
    /// Limit of member ids per group that were handed out and not used yet.
    pub pending_members_max: usize,
    /// `offset.metadata.max.bytes`
    pub offset_metadata_max: usize,
    /// `offsets.retention.minutes`
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval_ms: i64,
    pub streams: StreamsSettings,
    /// `group.consumer.max.size`
    pub consumer_max_size: usize,
    /// `group.consumer.assignors`. The first one is the default.
    pub consumer_assignors: Vec<ServerAssignor>,
    /// `group.consumer.migration.policy` lets a classic group change to the protocol of KIP-848.
    pub may_upgrade: bool,
    /// `group.consumer.migration.policy` lets a group change back to the classic protocol.
    pub may_downgrade: bool,
    /// For groups without settings of their own.
    pub consumer_times: ConsumerGroupTimes,
    /// `consumer.session.timeout.ms` of the groups that have settings of their own, for the sessions that begin when the
    /// shard is loaded. Heartbeats bring the current value.
    pub own_session_timeouts_ms: BTreeMap<Str, i32>,
    pub share: ShareGroupSettings,
}

/// Kafka's `group.share.*` settings that a shard uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupSettings {
    /// `group.share.max.size`
    pub max_size: usize,
    /// `group.share.initialize.retry.interval.ms`: an initialization or deletion of share state that takes longer is repeated.
    pub job_limit_ms: i32,
    /// `group.share.session.timeout.ms`, for the sessions that begin when the shard is loaded.
    pub session_timeout_ms: i32,
    /// The session timeouts of groups that override that setting.
    pub own_session_timeouts_ms: BTreeMap<Str, i32>,
}

impl Default for ShareGroupSettings {
    fn default() -> Self {
        let own_session_timeouts_ms = BTreeMap::new();
        Self {
            max_size: 200,
            job_limit_ms: 30_000,
            session_timeout_ms: 45_000,
            own_session_timeouts_ms,
        }
    }
}

/// Intervals and timeouts of one consumer group of KIP-848. A share group has the same under `share.*`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerGroupTimes {
    /// `consumer.session.timeout.ms`
    pub session_timeout_ms: i32,
    /// `consumer.heartbeat.interval.ms`
    pub heartbeat_interval_ms: i32,
    /// `consumer.assignment.interval.ms`
    pub assignment_interval_ms: i32,
}

impl Default for ConsumerGroupTimes {
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
        }
    }
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            max_size: i32::MAX as usize,
            initial_rebalance_delay_ms: 3_000,
            new_member_join_timeout_ms: 300_000,
            pending_members_max: 100_000,
            offset_metadata_max: 4_096,
            offsets_retention_ms: 7 * 24 * 3_600_000,
            offsets_retention_check_interval_ms: 600_000,
            streams: StreamsSettings::default(),
            consumer_max_size: i32::MAX as usize,
            consumer_assignors: vec![ServerAssignor::Uniform, ServerAssignor::Range],
            may_upgrade: true,
            may_downgrade: true,
            consumer_times: ConsumerGroupTimes::default(),
            own_session_timeouts_ms: BTreeMap::new(),
            share: ShareGroupSettings::default(),
        }
    }
}

/// The settings of streams groups that are not passed in with each heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsSettings {
    /// `group.streams.max.size`
    pub max_size: usize,
    /// `group.streams.session.timeout.ms`, for the sessions that begin when the shard is loaded.
    pub session_timeout_ms: i32,
    /// The session timeouts of groups that override that setting.
    pub own_session_timeouts_ms: BTreeMap<Str, i32>,
}

impl Default for StreamsSettings {
    fn default() -> Self {
        Self {
            max_size: i32::MAX as usize,
            session_timeout_ms: 45_000,
            own_session_timeouts_ms: BTreeMap::new(),
        }
    }
}

/// Kafka's `transaction*` settings that a shard uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionSettings {
    /// `transaction.max.timeout.ms`
    pub timeout_max_ms: i32,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub timeout_check_ms: i64,
    /// `transactional.id.expiration.ms`
    pub id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub expiry_check_ms: i64,
}

impl Default for TransactionSettings {
    fn default() -> Self {
        Self {
            timeout_max_ms: 900_000,
            timeout_check_ms: 10_000,
            id_expiration_ms: 7 * 24 * 3_600_000,
            expiry_check_ms: 3_600_000,
        }
    }
}
