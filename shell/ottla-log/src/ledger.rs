//! The reasons for which records are removed. Every removal and truncation is noted here: one log line, one counter.
//!
//! Each reason is a proof: a setting, a committed record, the leader's word, or the operator's. A log without such a
//! proof is set aside instead (`aside`).

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

/// Why records are removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemovalReason {
    /// A committed record has deleted the topic.
    TopicDeleted,
    /// A committed record has taken the replica from this node.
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
    /// A log in another directory has all records.
    Moved,
    /// The log is a copy for a move that has ended.
    CopyCancelled,
    /// A crash has left records that were never acknowledged, that the write-ahead log has too, or that follow lost ones without flush.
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
    /// The node has seen objects with these records in the tier.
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

/// Removals of one directory since the start.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    counts: [AtomicU64; RemovalReason::ALL.len()],
    /// The period of the last line at level INFO, and the number of such lines in it.
    lines: parking_lot::Mutex<(i64, u32)>,
}

impl Ledger {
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
        let (reason, from, to) = (why.name(), offsets.start, offsets.end);
        match why {
            AsideExpired | AsideForSpace => {
                tracing::warn!(%log, reason, from, to, "removed a log that was set aside");
            }
            // The cleaner and the writer of snapshots have lines of their own. Tiered records are not gone.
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
