//! Checks whether the log with the latest record (the "latest log") has every record that the other logs may have committed.
//!
//! A higher leader epoch alone does not prove this. A leader can commit records of earlier epochs without writing a record in its
//! own epoch. At the same offsets, a former leader may have records of a higher epoch that no follower copied (figure 8 of the Raft
//! paper).
//!
//! The controller sees only what each broker reports about its log: its offsets, its last leader epochs, its high watermark, and
//! its `LogStanding`, which says whether an unclean election may have discarded its records.

use crate::log_report::{LogExtent, LogHistory, LogStanding};

/// Result of comparing the latest log with another log whose last record is older, from the least to the most serious.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Divergence {
    /// The latest log is safe to elect as far as the other log is concerned: it has all of that log's records, or the remaining
    /// ones are known to have been replaced.
    Settled,
    /// The logs may differ, and no replica knows which of them was committed.
    Open,
    /// The other log is more likely to be the valid one: its replica won an unclean election, was leader in a later epoch, or has
    /// committed records that the latest log lacks.
    Stronger,
}

/// The log whose last record has the highest leader epoch, and how far it is known to be committed.
pub(super) struct LatestLog {
    log: LogExtent,
    history: LogHistory,
}

impl LatestLog {
    /// `None` if the log's broker reports no history. A log in `others` that is a prefix of this log may know a higher high
    /// watermark, which then applies to this log too.
    pub(super) fn new(log: LogExtent, others: impl Iterator<Item = LogExtent>) -> Option<Self> {
        let mut latest = Self { log, history: log.history? };
        for other in others {
            let Some(known) = other.history else { continue };
            if !latest.contains(other) {
                continue;
            }
            let own = &mut latest.history;
            own.high_watermark = own.high_watermark.max(known.high_watermark);
            own.committed_epoch = own.committed_epoch.max(known.committed_epoch);
        }
        Some(latest)
    }

    pub(super) fn against(&self, other: LogExtent) -> Divergence {
        let own = &self.history;
        let is_older = (0..self.log.last_epoch).contains(&other.last_epoch);
        if !is_older || self.contains(other) || other.log_end <= self.log.log_start {
            return Divergence::Settled;
        }
        let has_led_later = other.history.is_some_and(|its| its.newest_epoch > own.newest_epoch);
        let is_missed = |its: LogHistory| {
            its.committed_epoch >= 0
                && its.high_watermark > self.log.log_start
                && own.lacks(its.committed_epoch, its.high_watermark - 1)
        };
        let has_other_commit = other.history.is_some_and(is_missed);
        match (own.standing, other.history.map(|its| its.standing)) {
            (LogStanding::Valid, Some(LogStanding::PassedOver)) => return Divergence::Settled,
            (LogStanding::PassedOver, Some(LogStanding::Valid)) => return Divergence::Stronger,
            (LogStanding::PassedOver | LogStanding::Unknown, _) if has_led_later => {
                return Divergence::Stronger;
            }
            // The broker has skipped part of the metadata log by loading a snapshot, so it may have missed an unclean election that
            // discarded the commits of the latest log.
            (LogStanding::Unknown, Some(LogStanding::Valid)) => {
                return if has_other_commit { Divergence::Stronger } else { Divergence::Open };
            }
            (LogStanding::PassedOver | LogStanding::Unknown, _) if has_other_commit => {
                return Divergence::Open;
            }
            _ => {}
        }
        // The other log's differing records lie below the latest log's high watermark, or are older than its last committed record.
        // Every later leader had those committed records, so the differing ones cannot have been committed.
        if other.log_end <= own.high_watermark || other.last_epoch < own.committed_epoch {
            return Divergence::Settled;
        }
        if has_led_later || has_other_commit { Divergence::Stronger } else { Divergence::Open }
    }

    /// Whether the log may lead without an unclean election. `all` are the logs of all replicas, including this one.
    pub(super) fn is_proven(&self, mut all: impl Iterator<Item = LogExtent> + Clone) -> bool {
        // If a log is empty because its records were deleted, all offsets below its start were committed. But it has no epochs with
        // which to check that this log has the same records there.
        let is_unchecked = |log: LogExtent| {
            let is_emptied = !log.has_gap && log.log_start == log.log_end;
            is_emptied && log.last_epoch < 0 && self.history.high_watermark < log.log_start
        };
        !self.may_be_given_up(all.clone()) && !all.any(is_unchecked)
    }

    /// Whether any log in `all` shows signs of an unclean election that discarded the end of this log.
    fn may_be_given_up(&self, all: impl Iterator<Item = LogExtent> + Clone) -> bool {
        let own = &self.history;
        let has_same_end = |log: LogExtent| {
            (log.last_epoch, log.log_end) == (self.log.last_epoch, self.log.log_end)
        };
        let mut all = all.filter_map(|log| Some((log, log.history?)));
        if all.clone().any(|(log, its)| has_same_end(log) && its.standing == LogStanding::Valid) {
            return false;
        }
        // After the recovery of a lost quorum, every log has `LogStanding::Unknown`, so that alone is no sign of an unclean
        // election.
        all.any(|(log, its)| {
            let is_valid = its.standing == LogStanding::Valid && log.log_end > 0;
            let may_have_won = is_valid || its.newest_epoch > own.newest_epoch;
            its.standing == LogStanding::PassedOver || may_have_won && !has_same_end(log)
        })
    }

    /// Whether `other` is a prefix of this log. Two logs that have a record of the same epoch at the same offset are equal up to
    /// there.
    pub(super) fn contains(&self, other: LogExtent) -> bool {
        let end = match other.last_epoch == self.log.last_epoch {
            true => Some(self.log.log_end),
            false => self.history.end_of(other.last_epoch),
        };
        end.is_some_and(|end| other.log_end <= end)
    }
}

/// Whether `log` is empty, and `other` continues from its end. An empty log reports the epoch in which it was leader as the epoch
/// of its last record, so that epoch must be ignored.
pub(super) fn is_continued(log: LogExtent, other: LogExtent) -> bool {
    let is_valid = |its: LogHistory| its.standing != LogStanding::PassedOver;
    let committed = other.history.filter(|its| is_valid(*its)).map(|its| its.high_watermark);
    log.log_start == log.log_end
        && log.log_end < other.log_end
        && committed.is_some_and(|end| log.log_end <= end)
}
