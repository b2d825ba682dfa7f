//! Decides by Kafka's rules which records a *round* (one pass of the log cleaner over a log) covers, and whether the log is due for
//! one. It does no I/O.

use crate::checkpoint::SegmentRecord;
use crate::config::LogConfig;
use crate::segment::is_out_of_reach;

/// Facts about a log.
#[derive(Debug, Clone, Copy)]
pub struct LogFacts<'a> {
    /// Oldest first. The last one is active and is never cleaned.
    pub segments: &'a [SegmentRecord],
    pub local_log_start: i64,
    pub last_stable: i64,
    /// The offset at which the last round has ended.
    pub cleaned_end: i64,
}

/// The part of a log that a round can clean.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanableRange {
    /// The first offset that no round has covered.
    pub first_dirty: i64,
    /// The base offset of the first segment that must stay as it is.
    pub end: i64,
    /// Size of the segments that begin below `first_dirty`.
    pub clean_bytes: u64,
    /// Size of the other segments below `end`.
    pub dirty_bytes: u64,
    /// The time from which `max.compaction.lag.ms` counts. `None` if no segment is dirty.
    pub dirty_since_ms: Option<i64>,
}

impl CleanableRange {
    /// The range of a log at time `now_ms`.
    pub fn of(log: &LogFacts<'_>, config: &LogConfig, now_ms: i64) -> CleanableRange {
        let sealed = log.segments.split_last().map_or(&[][..], |(_, sealed)| sealed);
        let log_end = log.segments.last().map_or(log.local_log_start, |active| active.base_offset);
        let first_dirty = match log.cleaned_end {
            end if end < log.local_log_start || end > log_end => log.local_log_start,
            end => end,
        };
        let dirty = &sealed[holder(sealed, first_dirty)..];
        let young = dirty.iter().find(|one| {
            config.min_compaction_lag_ms > 0
                && one.newest_ms() > now_ms.saturating_sub(config.min_compaction_lag_ms)
        });
        let young = young.map_or(i64::MAX, |one| one.base_offset);
        let uncleanable = log.last_stable.min(log_end).min(young).max(first_dirty);
        // A round cleans only whole segments, so it ends at a segment's base offset.
        let end = match sealed.get(holder(sealed, uncleanable)) {
            Some(one) if uncleanable < log_end => one.base_offset,
            _ => log_end,
        };
        let size = |segments: &[SegmentRecord]| segments.iter().map(|one| one.size).sum();
        let clean = sealed.iter().take_while(|one| one.base_offset < first_dirty).count();
        let below = dirty.iter().take_while(|one| one.base_offset < end && first_dirty < end);
        CleanableRange {
            first_dirty,
            end,
            clean_bytes: size(&sealed[..clean]),
            dirty_bytes: size(&dirty[..below.count()]),
            dirty_since_ms: dirty.iter().map(oldest_ms).min(),
        }
    }

    /// Whether there is nothing to clean.
    pub fn is_empty(&self) -> bool {
        self.dirty_bytes == 0 || self.end <= self.first_dirty
    }

    /// The dirty part of the log, from 0 to 1.
    pub fn dirty_ratio(&self) -> f64 {
        let total = self.clean_bytes + self.dirty_bytes;
        if total == 0 { 0.0 } else { self.dirty_bytes as f64 / total as f64 }
    }

    /// Whether the log must be cleaned now: it is dirty enough, or its dirty part is too old.
    pub fn is_due(&self, config: &LogConfig, now_ms: i64) -> bool {
        let too_old_ms = now_ms.saturating_sub(config.max_compaction_lag_ms.max(0));
        let is_overdue = self.dirty_since_ms.is_some_and(|since_ms| since_ms < too_old_ms);
        !self.is_empty() && (is_overdue || self.dirty_ratio() > config.min_cleanable_dirty_ratio)
    }
}

/// The time at which a log may become due although nothing is appended: a segment reaches `min.compaction.lag.ms` or
/// `max.compaction.lag.ms`, the active segment must end, or an open transaction may have ended. `None` if only an append
/// can make it due.
pub fn next_check_ms(log: &LogFacts<'_>, config: &LogConfig, now_ms: i64) -> Option<i64> {
    let (active, sealed) = log.segments.split_last()?;
    let dirty = &sealed[holder(sealed, log.cleaned_end.max(log.local_log_start))..];
    let is_held = log.last_stable < active.base_offset && !dirty.is_empty();
    let least_ms = config.min_compaction_lag_ms;
    let most_ms = config.max_compaction_lag_ms;
    let old_enough = dirty.iter().map(|one| one.newest_ms().saturating_add(least_ms));
    let old_enough = old_enough.filter(|_| least_ms > 0);
    let too_old = dirty.iter().map(|one| oldest_ms(one).saturating_add(most_ms).saturating_add(1));
    let later = old_enough
        .chain(too_old)
        .chain(roll_due_ms(active, config))
        .filter(|at_ms| (now_ms + 1..i64::MAX).contains(at_ms));
    later.chain(is_held.then_some(now_ms.saturating_add(OPEN_TRANSACTION_CHECK_MS))).min()
}

/// The time at which the active segment of a compacted log must be rolled even without another append, because the cleaner only
/// takes sealed segments. That is `max.compaction.lag.ms` after the segment's creation, so that records with old timestamps do not
/// cause many tiny segments. If the first batch has no timestamp, `segment.ms` applies too.
pub fn roll_due_ms(active: &SegmentRecord, config: &LogConfig) -> Option<i64> {
    let segment_ms = if active.first_timestamp < 0 { config.segment_ms } else { i64::MAX };
    let age_max_ms = config.max_compaction_lag_ms.min(segment_ms);
    (active.size > 0).then(|| active.created_ms.saturating_add(age_max_ms).saturating_add(1))
}

/// The time from which `max.compaction.lag.ms` counts for a segment: its first batch's timestamp, or its creation time if there is
/// none.
fn oldest_ms(segment: &SegmentRecord) -> i64 {
    if segment.first_timestamp > 0 { segment.first_timestamp } else { segment.created_ms }
}

/// The interval between checks of a log that cannot be cleaned because of an open transaction.
const OPEN_TRANSACTION_CHECK_MS: i64 = 15_000;

/// Divides the segments of a round into groups. Each becomes one segment, with at most `segment.bytes` and offsets that
/// fit its index.
pub fn groups(segments: &[SegmentRecord], end: i64, config: &LogConfig) -> Vec<usize> {
    let mut groups = Vec::new();
    let mut bytes = 0;
    let mut base_offset = 0;
    for (at, one) in segments.iter().enumerate() {
        let next = segments.get(at + 1).map_or(end, |next| next.base_offset);
        let fits = bytes + one.size <= u64::from(config.roll_bytes())
            && (one.size == 0 || !is_out_of_reach(base_offset, next - 1));
        match groups.last_mut() {
            Some(count) if fits => *count += 1,
            _ => {
                groups.push(1);
                (bytes, base_offset) = (0, one.base_offset);
            }
        }
        bytes += one.size;
    }
    groups
}

/// Index of the segment that has `offset`, or of the first one.
fn holder(segments: &[SegmentRecord], offset: i64) -> usize {
    segments.partition_point(|one| one.base_offset <= offset).saturating_sub(1)
}

#[cfg(test)]
mod tests;
