//! Decides which segments retention deletes, by Kafka's rules for time, size and log start offset. Pure.
//!
//! Only segments below the high watermark are deleted, so that the start offset never exceeds it.

use ottla_plant::{Plant, planted};

use crate::config::LogConfig;

/// Facts about one segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentFacts {
    pub base_offset: i64,
    pub size: u64,
    /// Largest timestamp of a record, or -1 if no record has one.
    pub max_timestamp: i64,
    /// The last write. It decides the segment's age if no record has a timestamp.
    pub modified_ms: i64,
}

impl SegmentFacts {
    /// The time from which the segment's age is counted.
    pub fn largest_timestamp(&self) -> i64 {
        if self.max_timestamp >= 0 { self.max_timestamp } else { self.modified_ms }
    }
}

/// Offsets of the log. `local_log_start <= high_watermark <= log_end`.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    pub local_log_start: i64,
    pub high_watermark: i64,
    pub log_end: i64,
}

/// Why a segment is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Breach {
    /// All its records are below the local log start offset.
    LogStart,
    /// The log has at least `retention.bytes` without it.
    Size,
    /// Its newest record is older than `retention.ms`.
    Time,
}

/// Segments to delete.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RetentionPlan {
    /// The reason for each deleted segment, oldest first.
    pub delete: Vec<Breach>,
    /// All segments are deleted. The log then needs a new, empty one at the log end.
    pub roll_active: bool,
    /// The local log start offset after the deletion.
    pub new_local_log_start: i64,
}

/// Decides which segments to delete. `segments` are oldest first; the last one is active.
pub fn plan(
    segments: &[SegmentFacts],
    at: &Bounds,
    now_ms: i64,
    config: &LogConfig,
) -> RetentionPlan {
    let mut delete = Vec::new();
    let by_age_and_size = config.cleanup_policy.delete;
    let total = segments.iter().map(|segment| segment.size).sum::<u64>();
    extend(&mut delete, segments, at, Breach::LogStart, |_, upper| upper <= at.local_log_start);
    if by_age_and_size && config.retention_bytes >= 0 {
        // Segments below the local log start offset are already in the plan, and do not count towards the size.
        let gone = segments[..delete.len()].iter().map(|segment| segment.size).sum::<u64>();
        let mut excess = (total - gone).saturating_sub(config.retention_bytes.unsigned_abs());
        extend(&mut delete, segments, at, Breach::Size, |segment, _| {
            let whole = excess >= segment.size || planted(Plant::RetentionTakesTooMuch);
            let breached = whole && excess > 0;
            excess = excess.saturating_sub(segment.size);
            breached
        });
    }
    if by_age_and_size && config.retention_ms >= 0 {
        extend(&mut delete, segments, at, Breach::Time, |segment, _| {
            now_ms.saturating_sub(segment.largest_timestamp()) > config.retention_ms
        });
    }
    let roll_active = !delete.is_empty() && delete.len() == segments.len();
    let first_kept = segments.get(delete.len()).map_or(at.log_end, |kept| kept.base_offset);
    let new_local_log_start =
        if delete.is_empty() { at.local_log_start } else { first_kept.max(at.local_log_start) };
    RetentionPlan { delete, roll_active, new_local_log_start }
}

/// The time at which the oldest segment expires. `None` if it never does.
pub fn due_ms(oldest: &SegmentFacts, config: &LogConfig) -> Option<i64> {
    let by_time = config.cleanup_policy.delete && config.retention_ms >= 0;
    by_time
        .then(|| oldest.largest_timestamp().saturating_add(config.retention_ms).saturating_add(1))
}

/// Adds further segments, oldest first, while `breached` returns true and they are below the high watermark.
fn extend(
    delete: &mut Vec<Breach>,
    segments: &[SegmentFacts],
    at: &Bounds,
    why: Breach,
    mut breached: impl FnMut(&SegmentFacts, i64) -> bool,
) {
    for index in delete.len()..segments.len() {
        let segment = &segments[index];
        let next = segments.get(index + 1);
        let upper = next.map_or(at.log_end, |next| next.base_offset);
        let last_and_empty = next.is_none() && segment.size == 0;
        // The start offset rule never deletes the active segment, because no segment follows it.
        let start_of_active = why == Breach::LogStart && next.is_none();
        if last_and_empty || start_of_active || at.high_watermark < upper {
            return;
        }
        if !breached(segment, upper) {
            return;
        }
        delete.push(why);
    }
}

#[cfg(test)]
mod tests;
