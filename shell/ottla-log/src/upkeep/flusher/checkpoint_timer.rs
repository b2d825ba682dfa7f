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

#[derive(Debug)]
pub(super) struct CheckpointTimer {
    idle_max: Duration,
    age_max: Duration,
    /// The end of the last checkpoint.
    last: MonoTime,
    pause: Duration,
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
