//! The reasons for which records are removed. Every deletion and truncation is logged and counted here.
//!
//! Each reason is a justification: a setting, a committed metadata record, a response of the leader, or a command of the operator.
//! A log without such a justification is never deleted. It is set aside in a `-stray` folder instead.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

/// Why records are removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemovalReason {
    /// A committed metadata record has deleted the topic.
    TopicDeleted,
    /// A committed metadata record has removed the replica from this node.
    ReplicaRemoved,
    /// `retention.ms`.
    RetentionTime,
    /// `retention.bytes`.
    RetentionSize,
    /// A client's DeleteRecords.
    DeleteRecords,
    /// The leader has other records at these offsets, or sends them again.
    LeaderTruncation,
    /// The leader's log starts after these records.
    LeaderLogStart,
    /// A durable snapshot replaces this part of the metadata log, or of `__share_group_state`.
    Snapshot,
    /// Later records have the same keys.
    Compacted,
    /// The replica was moved, and the log in the new directory has all records.
    Moved,
    /// The log is the copy (future replica) of a move that was cancelled.
    CopyCancelled,
    /// A crash has left records that were never acknowledged, or that the write-ahead log has too. With `flush=none`, also records
    /// that follow lost ones.
    TornTail,
    /// The log has no records, so there is nothing to set aside.
    Empty,
    /// `ottla.aside.retention.ms`.
    AsideExpired,
    /// The disk is short of space, and the log was set aside.
    AsideForSpace,
    /// The log was set aside, and the partition's leader has shown that it has its records.
    AsideRedundant,
    /// `ottla storage aside drop`, or the operator has accepted the loss of damaged records.
    Operator,
    /// The node has verified that tiered storage has these records.
    Tiered,
    /// `remote.log.delete.on.disable`.
    TierDisabled,
}

impl RemovalReason {
    /// All reasons, in the order of their declaration.
    pub const ALL: [RemovalReason; 19] = [
        Self::TopicDeleted,
        Self::ReplicaRemoved,
        Self::RetentionTime,
        Self::RetentionSize,
        Self::DeleteRecords,
        Self::LeaderTruncation,
        Self::LeaderLogStart,
        Self::Snapshot,
        Self::Compacted,
        Self::Moved,
        Self::CopyCancelled,
        Self::TornTail,
        Self::Empty,
        Self::AsideExpired,
        Self::AsideForSpace,
        Self::AsideRedundant,
        Self::Operator,
        Self::Tiered,
        Self::TierDisabled,
    ];

    /// The name in log lines and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::TopicDeleted => "topic_deleted",
            Self::ReplicaRemoved => "replica_removed",
            Self::RetentionTime => "retention_time",
            Self::RetentionSize => "retention_size",
            Self::DeleteRecords => "delete_records",
            Self::LeaderTruncation => "leader_truncation",
            Self::LeaderLogStart => "leader_log_start",
            Self::Snapshot => "snapshot",
            Self::Compacted => "compacted",
            Self::Moved => "moved",
            Self::CopyCancelled => "copy_cancelled",
            Self::TornTail => "torn_tail",
            Self::Empty => "empty",
            Self::AsideExpired => "aside_expired",
            Self::AsideForSpace => "aside_for_space",
            Self::AsideRedundant => "aside_redundant",
            Self::Operator => "operator",
            Self::Tiered => "tiered",
            Self::TierDisabled => "tier_disabled",
        }
    }
}

/// Counts and logs the removals of records in one directory since startup.
#[derive(Debug, Default)]
pub(crate) struct RemovalLog {
    counts: [AtomicU64; RemovalReason::ALL.len()],
    /// For rate limiting: the current period, and the number of INFO lines in it.
    lines: parking_lot::Mutex<(i64, u32)>,
}

impl RemovalLog {
    /// Notes that the records of `log` at `offsets` were removed.
    pub(crate) fn note(
        &self,
        log: &dyn fmt::Display,
        offsets: Range<i64>,
        why: RemovalReason,
        now_ms: i64,
    ) {
        use RemovalReason::{AsideExpired, AsideForSpace, Compacted, Empty, Snapshot, Tiered};
        self.counts[why as usize].fetch_add(1, Ordering::Relaxed);
        let reason = why.name();
        let from = offsets.start;
        let to = offsets.end;
        match why {
            AsideExpired | AsideForSpace => {
                tracing::warn!(%log, reason, from, to, "removed a log that was set aside");
            }
            // Use DEBUG here. The cleaner and the snapshot writer log their own lines, and tiered records are not gone.
            _ if matches!(why, Compacted | Snapshot | Empty | Tiered)
                || from >= to
                || !self.may_log(now_ms) =>
            {
                tracing::debug!(%log, reason, from, to, "removed records");
            }
            _ => tracing::info!(%log, reason, from, to, "removed records"),
        }
    }

    /// The number of removals for a reason.
    pub(crate) fn count(&self, why: RemovalReason) -> u64 {
        self.counts[why as usize].load(Ordering::Relaxed)
    }

    /// One run of retention may trim every partition, so only its first lines have level INFO.
    fn may_log(&self, now_ms: i64) -> bool {
        let mut lines = self.lines.lock();
        let period = now_ms / LINES_PERIOD_MS;
        *lines = (period, if lines.0 == period { lines.1.saturating_add(1) } else { 1 });
        if lines.1 == LINES_MAX + 1 {
            tracing::info!("more removals follow; they are counted, and logged at level DEBUG");
        }
        lines.1 <= LINES_MAX
    }
}

/// Lines at level INFO in one period.
const LINES_MAX: u32 = 50;
const LINES_PERIOD_MS: i64 = 60_000;
