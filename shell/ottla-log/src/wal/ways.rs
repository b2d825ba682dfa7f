//! Chooses how large runs of records reach the disk: straight to their segment, or through the write-ahead log.
//!
//! The log's way is quicker on an idle disk, because it needs no sync of a growing file. But the flusher then writes the
//! same bytes once more, and both writes share the disk. So a store may take four times as long for the same bytes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A step with large runs uses the other way once in so many, to measure it.
const SAMPLED_EVERY: u64 = 128;
/// Steps in a row that measure the way to the segments. The first does not count: it also writes and syncs the records
/// that went through the log before it.
const STORES_SAMPLED: u64 = 8;
/// A step counts as at most so many times the average, so that one stall of the disk does not change the way.
const OUTLIER_FACTOR: u64 = 2;
/// Weight of the newest step in the average: one part of this many.
const AVERAGE_PARTS: u64 = 8;
/// How many times as long a store may take as a write of the same bytes to the log.
const STORE_FACTOR: u64 = 4;

/// A way to the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Log,
    Segment,
}

/// Times of both ways. Only the task that writes uses it.
#[derive(Debug)]
pub(super) struct Ways {
    /// All large runs go straight to segments.
    is_fixed: bool,
    steps: AtomicU64,
    was_log: AtomicBool,
    /// Average picoseconds a byte, or 0 if unknown.
    log: AtomicU64,
    segment: AtomicU64,
}

impl Ways {
    pub(super) fn new(is_fixed: bool) -> Ways {
        let zero = AtomicU64::default;
        Ways {
            is_fixed,
            steps: zero(),
            was_log: AtomicBool::new(false),
            log: zero(),
            segment: zero(),
        }
    }

    /// The way for the next step with large runs.
    pub(super) fn choose(&self) -> Way {
        if self.is_fixed {
            return Way::Segment;
        }
        let (log, segment) =
            (self.log.load(Ordering::Relaxed), self.segment.load(Ordering::Relaxed));
        let is_slow = log > 0 && segment > log.saturating_mul(STORE_FACTOR);
        let (better, other, sampled) = if is_slow {
            (Way::Log, Way::Segment, STORES_SAMPLED)
        } else {
            (Way::Segment, Way::Log, 1)
        };
        let step = self.steps.fetch_add(1, Ordering::Relaxed);
        if (step + SAMPLED_EVERY / 2) % SAMPLED_EVERY < sampled { other } else { better }
    }

    /// Notes the time of a step.
    pub(super) fn note(&self, way: Way, nanos: u128, bytes: usize) {
        if self.was_log.swap(way == Way::Log, Ordering::Relaxed) && way == Way::Segment {
            return;
        }
        let picos = nanos.saturating_mul(1000) / bytes.max(1) as u128;
        let picos = u64::try_from(picos).unwrap_or(u64::MAX).max(1);
        let average = match way {
            Way::Log => &self.log,
            Way::Segment => &self.segment,
        };
        let before = average.load(Ordering::Relaxed);
        let after = if before == 0 {
            picos
        } else {
            before - before / AVERAGE_PARTS
                + picos.min(before.saturating_mul(OUTLIER_FACTOR)) / AVERAGE_PARTS
        };
        average.store(after, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::{SAMPLED_EVERY, Way, Ways};

    /// Ways of the next steps, if each takes `log` or `segment` nanoseconds a byte. A store also pays for the
    /// steps that took the log before it.
    fn run(ways: &Ways, log: u128, segment: u128) -> (usize, usize) {
        let (mut counts, mut backlog) = ((0, 0), 0);
        for _ in 0..4 * SAMPLED_EVERY {
            let way = ways.choose();
            let nanos = if way == Way::Log { log } else { segment * (1 + backlog) };
            backlog = if way == Way::Log { backlog + 1 } else { 0 };
            ways.note(way, nanos * 1000, 1000);
            if way == Way::Log { counts.0 += 1 } else { counts.1 += 1 }
        }
        counts
    }

    /// Goal: the choice follows the disk, also if the disk changes.
    #[test]
    fn the_quicker_way_is_chosen() {
        let ways = Ways::new(false);
        assert_eq!(run(&ways, 10, 12), (4, 508), "a store may take a little longer");
        ways.note(Way::Segment, 1_000_000, 1000);
        assert_eq!(run(&ways, 10, 12), (4, 508), "one stall changes nothing");
        let (log, segment) = run(&ways, 10, 80);
        assert!(log > 4 * segment, "{log} {segment}");
        run(&ways, 10, 12);
        assert_eq!(run(&ways, 10, 12), (4, 508), "the backlog does not keep the writer on the log");
        assert_eq!(run(&Ways::new(true), 10, 1000), (0, 512));
    }
}
