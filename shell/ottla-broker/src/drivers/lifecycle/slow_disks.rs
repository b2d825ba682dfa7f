//! Logs when a disk becomes slow, and when it is fast again. A node with a slow disk looks healthy, but answers all
//! producers and followers late.

use std::time::Duration;

use ottla_env::{Env, MonoTime};

use crate::log::DataDirs;

/// Pause between two checks. Each check evaluates the writes since the previous one.
const CHECK_PAUSE: Duration = Duration::from_secs(5);
/// A disk is slow if the average write takes at least this long, and this many times its usual time.
const SLOW_MS: u64 = 100;
const SLOW_TIMES: u64 = 5;
/// A disk is also slow if the average write takes at least this long.
const VERY_SLOW_MS: u64 = 1_000;
/// Checks in a row that must agree, so that a short peak is not logged.
const CHECKS: u32 = 2;
/// The usual write time is a moving average, in which each check has the weight 1 / `USUAL_PARTS`.
const USUAL_PARTS: u64 = 8;

/// Write times of one disk.
#[derive(Debug, Default)]
struct DiskTimes {
    /// Totals at the last check.
    writes: u64,
    time: Duration,
    usual_us: Option<u64>,
    is_slow: bool,
    /// The number of consecutive checks whose result differs from `is_slow`.
    contradicting: u32,
}

/// A change to log, with the average write time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DiskChange {
    Slow { now_ms: u64, usual_ms: u64 },
    Fast { now_ms: u64 },
}

impl DiskTimes {
    fn check(&mut self, (writes, time): (u64, Duration)) -> Option<DiskChange> {
        let count = writes - std::mem::replace(&mut self.writes, writes);
        let taken = time.saturating_sub(std::mem::replace(&mut self.time, time));
        if count == 0 {
            return None;
        }
        let now_us = u64::try_from(taken.as_micros()).unwrap_or(u64::MAX) / count;
        let now_ms = now_us / 1_000;
        let usual_us = *self.usual_us.get_or_insert(now_us);
        let is_slower_than_usual = now_ms >= SLOW_MS && now_us / SLOW_TIMES >= usual_us;
        let is_slow = is_slower_than_usual || now_ms >= VERY_SLOW_MS;
        if !is_slow && !self.is_slow {
            self.usual_us = Some(usual_us - usual_us / USUAL_PARTS + now_us / USUAL_PARTS);
        }
        self.contradicting = if is_slow == self.is_slow { 0 } else { self.contradicting + 1 };
        if self.contradicting < CHECKS {
            return None;
        }
        (self.is_slow, self.contradicting) = (is_slow, 0);
        Some(match is_slow {
            true => DiskChange::Slow { now_ms, usual_ms: usual_us / 1_000 },
            false => DiskChange::Fast { now_ms },
        })
    }
}

/// Write times of all disks of a node.
#[derive(Debug, Default)]
pub(super) struct SlowDisks {
    disks: Vec<DiskTimes>,
    checked_at: Option<MonoTime>,
}

impl SlowDisks {
    /// Checks all disks, if the last check is long enough ago.
    pub(super) fn check<E: Env>(&mut self, now: MonoTime, node_id: i32, dirs: &DataDirs<E>) {
        if self.checked_at.is_some_and(|at| now - at < CHECK_PAUSE) {
            return;
        }
        self.checked_at = Some(now);
        self.disks.resize_with(dirs.iter().count(), DiskTimes::default);
        for (disk, dir) in self.disks.iter_mut().zip(dirs.iter()) {
            let path = dir.path().display();
            match disk.check(dir.writes()) {
                Some(DiskChange::Slow { now_ms, usual_ms }) => tracing::warn!(
                    "the disk of node {node_id} is slow: a write to {path} takes {now_ms} ms \
                     instead of the usual {usual_ms} ms; producers and followers wait for it"
                ),
                Some(DiskChange::Fast { now_ms }) => tracing::info!(
                    "the disk of node {node_id} is fast again: a write to {path} takes {now_ms} ms"
                ),
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The changes that are logged if each check finds 100 writes with the given time in milliseconds.
    fn logged_changes(checks: &[u64]) -> Vec<(usize, DiskChange)> {
        let mut disk = DiskTimes::default();
        let mut writes = 0;
        let mut time = Duration::ZERO;
        let mut logged_changes = Vec::new();
        for (at, ms) in checks.iter().enumerate() {
            writes += 100;
            time += Duration::from_millis(100 * ms);
            logged_changes.extend(disk.check((writes, time)).map(|change| (at, change)));
        }
        logged_changes
    }

    #[test]
    fn a_slow_disk_is_logged_once_and_its_recovery_too() {
        assert_eq!(
            logged_changes(&[4, 4, 4, 900, 800, 900, 900, 4, 4, 4]),
            [
                (4, DiskChange::Slow { now_ms: 800, usual_ms: 4 }),
                (8, DiskChange::Fast { now_ms: 4 })
            ]
        );
    }

    #[test]
    fn peaks_and_usual_times_are_not_logged() {
        assert_eq!(logged_changes(&[4, 900, 4, 900, 4]), [], "short peaks");
        assert_eq!(
            logged_changes(&[4, 90, 90, 90]),
            [],
            "far above the usual time, but still fast"
        );
        assert_eq!(
            logged_changes(&[200, 300, 400, 300]),
            [],
            "slow from the beginning, and not above one second"
        );
        assert_eq!(
            logged_changes(&[2_000, 2_000]),
            [(1, DiskChange::Slow { now_ms: 2_000, usual_ms: 2_000 })]
        );
    }
}
