//! Decides when a checkpoint is due because of elapsed time. It does no I/O.
//!
//! Until a checkpoint covers them, records depend on the write-ahead log, because their segments are not synced. If only the number
//! of bytes triggered checkpoints, a quiet node would write none for days. Damage in the write-ahead log could then lose all
//! records of those days.

use std::time::Duration;

use ottla_env::MonoTime;

use crate::options::DataDirOptions;

/// Minimum pause between timed checkpoints, as a multiple of the last one's duration. It is long because a checkpoint covers all
/// partitions.
const PAUSE_FACTOR: u32 = 100;
/// A checkpoint that would free disk space may come earlier: its minimum pause is the normal one divided by this.
const EARLY_FACTOR: u32 = 10;
/// Upper limit for the minimum pause, so that one stall of the disk does not delay the next checkpoint for long.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// A checkpoint of up to this size is written for a single record.
const SMALL_CHECKPOINT_BYTES: u64 = 1 << 20;
/// The rate at which an almost idle directory may write larger checkpoints, as long as the pause stays within [`PAUSE_MAX`].
const IDLE_BYTES_PER_SECOND: u64 = 16 << 10;

#[derive(Debug)]
pub(super) struct CheckpointTimer {
    idle_max: Duration,
    age_max: Duration,
    /// The end of the last checkpoint.
    last: MonoTime,
    pause: Duration,
    /// The size of the last checkpoint.
    last_bytes: u64,
    /// The time of the last flush of a partition since the last checkpoint.
    flushed: Option<MonoTime>,
}

impl CheckpointTimer {
    pub(super) fn new(now: MonoTime, options: &DataDirOptions) -> CheckpointTimer {
        CheckpointTimer {
            idle_max: Duration::from_millis(options.checkpoint_idle_ms),
            age_max: Duration::from_millis(options.checkpoint_age_ms),
            last: now,
            pause: Duration::ZERO,
            last_bytes: 0,
            flushed: None,
        }
    }

    pub(super) fn note_flush(&mut self, now: MonoTime) {
        self.flushed = Some(now);
    }

    pub(super) fn note_checkpoint(&mut self, began: MonoTime, now: MonoTime) {
        self.pause = (now.since(began) * PAUSE_FACTOR).min(PAUSE_MAX);
        self.last = now;
        self.flushed = None;
    }

    pub(super) fn note_size(&mut self, bytes: usize) {
        self.last_bytes = bytes as u64;
    }

    /// Whether a timed checkpoint is worth its size, if the write-ahead log has grown by `new_bytes` since the last one.
    ///
    /// A checkpoint has the state of all producers, also of idle ones. If clients leak producers, each new record would otherwise
    /// cost megabytes.
    pub(super) fn is_worth_writing(&self, now: MonoTime, new_bytes: u64) -> bool {
        let excess = self.last_bytes.saturating_sub(SMALL_CHECKPOINT_BYTES + new_bytes);
        now.since(self.last) >= Duration::from_secs(excess / IDLE_BYTES_PER_SECOND).min(PAUSE_MAX)
    }

    /// Whether enough time has passed for an early checkpoint that frees disk space.
    pub(super) fn allows_early_checkpoint(&self, now: MonoTime) -> bool {
        now.since(self.last) >= self.pause / EARLY_FACTOR
    }

    /// Whether a checkpoint is due: the last one is too old, or the directory has been idle for a while. `is_idle` tells whether no
    /// partition has received records since the last flush.
    pub(super) fn is_due(&self, now: MonoTime, is_idle: impl FnOnce() -> bool) -> bool {
        let age = now.since(self.last);
        let has_rested = self.flushed.is_some_and(|at| now.since(at) >= self.idle_max);
        age >= self.pause && (age >= self.age_max || has_rested && is_idle())
    }
}

/// The pause after a checkpoint that only the log cleaner needed.
///
/// While background I/O `is_limited`, a checkpoint mostly waits for the cleaner's own turns, so its duration overstates its cost.
/// The pause then follows the number of partitions, each of which may need a sync.
pub(super) fn cleaner_pause(time: Duration, partitions: usize, is_limited: bool) -> Duration {
    let longest = time * CLEANER_PAUSE_FACTOR;
    let by_count = CLEANER_PAUSE_PER_PARTITION * u32::try_from(partitions).unwrap_or(u32::MAX);
    if is_limited { by_count.clamp(time, longest) } else { longest }
}

/// Checkpoints for the cleaner are spaced by this multiple of their duration.
const CLEANER_PAUSE_FACTOR: u32 = 20;
/// That factor times the cost of a sync on a cloud volume, which is about three of its 3,000 operations a second.
const CLEANER_PAUSE_PER_PARTITION: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_that_was_slowed_on_purpose_stops_the_cleaner_only_as_long_as_its_cost_demands()
    {
        // Each row: the partitions, whether background I/O is limited, and the seconds of the pause after a checkpoint of 2 s.
        let table = [(16, true, 2), (500, true, 10), (5_000, true, 40), (16, false, 40)];
        for (partitions, is_limited, seconds) in table {
            let pause = cleaner_pause(Duration::from_secs(2), partitions, is_limited);
            assert_eq!(pause, Duration::from_secs(seconds), "{partitions} partitions");
        }
    }

    #[test]
    fn a_large_checkpoint_waits_for_as_many_new_bytes_or_for_the_longest_pause() {
        let mut timer = CheckpointTimer::new(MonoTime(0), &DataDirOptions::new("/data"));
        let after = |seconds| MonoTime(0) + Duration::from_secs(seconds);
        timer.note_size(900_000);
        assert!(timer.is_worth_writing(after(0), 100));
        timer.note_size(60 << 20);
        assert!(!timer.is_worth_writing(after(299), 100));
        assert!(timer.is_worth_writing(after(300), 100));
        assert!(timer.is_worth_writing(after(0), 60 << 20));
    }
}
