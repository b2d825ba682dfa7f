//! Decides when time alone calls for a checkpoint. Pure.
//!
//! Until a checkpoint covers them, records depend on the write-ahead log, because their segments are not synced. By bytes alone, a
//! quiet node would write no checkpoint for days, and damage in that log could cost all records of that time.

use std::time::Duration;

use ottla_env::MonoTime;

use crate::options::DataDirOptions;

/// Such a checkpoint follows the last one after this many times its duration, because each covers all partitions.
const PAUSE_FACTOR: u32 = 100;
/// A checkpoint that frees space waits only for this part of that pause.
const HASTE_FACTOR: u32 = 10;
/// Limit for that pause. One stall of the disk must not put the next checkpoint off for long.
const PAUSE_MAX: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(super) struct CheckpointTimer {
    idle_max: Duration,
    age_max: Duration,
    /// The end of the last checkpoint.
    last: MonoTime,
    pause: Duration,
    /// The last flush of a partition since then.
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

    /// Whether a checkpoint that frees space may follow the last one already.
    pub(super) fn allows_haste(&self, now: MonoTime) -> bool {
        now.since(self.last) >= self.pause / HASTE_FACTOR
    }

    /// `is_idle` tells whether no partition has got records since the last flush.
    pub(super) fn is_due(&self, now: MonoTime, is_idle: impl FnOnce() -> bool) -> bool {
        let age = now.since(self.last);
        let has_rested = self.flushed.is_some_and(|at| now.since(at) >= self.idle_max);
        age >= self.pause && (age >= self.age_max || has_rested && is_idle())
    }
}
