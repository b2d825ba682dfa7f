//! The queue of logs for the cleaner. Each log has the time of its next check, so that nobody has to scan all partitions. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::CleaningNeed;
use ottla_protocol::Uuid;

/// Identifies a log by the id of its data directory and its log number, which is unique within that directory. A replica that moves
/// to another directory gets a new key.
pub(super) type LogKey = (Uuid, u64);

/// The logs that wait for the cleaner. Each log is in at most one of the sets `later` and `ready`.
#[derive(Debug, Default)]
pub(super) struct CleaningQueue {
    /// For each log, whether it is in `later` or in `ready`, and its sort key in that set.
    places: BTreeMap<LogKey, Place>,
    /// The logs that need no cleaning yet, by the time of their next check (ms).
    later: BTreeSet<(i64, LogKey)>,
    /// The logs to clean now, by their dirty ratio in billionths.
    ready: BTreeSet<(u64, LogKey)>,
    /// Logs that the cleaner must not touch until the next start.
    uncleanable: BTreeSet<LogKey>,
}

#[derive(Debug, Clone, Copy)]
enum Place {
    Later(i64),
    Ready(u64),
}

impl CleaningQueue {
    /// Queues a log for cleaning or for a later check, as `need` says. This replaces the log's earlier entry.
    pub(super) fn put(&mut self, log: LogKey, need: CleaningNeed) {
        match self.places.remove(&log) {
            Some(Place::Later(at_ms)) => drop(self.later.remove(&(at_ms, log))),
            Some(Place::Ready(ratio)) => drop(self.ready.remove(&(ratio, log))),
            None => {}
        }
        let place = match need {
            _ if self.uncleanable.contains(&log) => return,
            CleaningNeed::None => return,
            CleaningNeed::CheckAt(at_ms) => {
                self.later.insert((at_ms, log));
                Place::Later(at_ms)
            }
            CleaningNeed::Now(ratio) => {
                let ratio = (ratio.clamp(0.0, 1.0) * 1e9) as u64;
                self.ready.insert((ratio, log));
                Place::Ready(ratio)
            }
        };
        self.places.insert(log, place);
    }

    /// Removes and returns the next log that is due for a check.
    pub(super) fn take_due(&mut self, now_ms: i64) -> Option<LogKey> {
        let (_, log) = self.later.first().copied().filter(|(at_ms, _)| *at_ms <= now_ms)?;
        self.put(log, CleaningNeed::None);
        Some(log)
    }

    /// The dirtiest log that must be cleaned now.
    pub(super) fn take_ready(&mut self) -> Option<LogKey> {
        let (_, log) = self.ready.last().copied()?;
        self.put(log, CleaningNeed::None);
        Some(log)
    }

    /// The time at which the next log must be checked.
    pub(super) fn next_check_ms(&self) -> Option<i64> {
        self.later.first().map(|(at_ms, _)| *at_ms)
    }

    /// Removes a log that cannot be cleaned from the queue, and keeps it out until the node restarts.
    pub(super) fn give_up(&mut self, log: LogKey) {
        self.put(log, CleaningNeed::None);
        self.uncleanable.insert(log);
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Uuid;

    use super::{CleaningNeed, CleaningQueue};

    /// Goal: the dirtiest log comes first, a log is in the queue only once, and one that was given up never returns.
    #[test]
    fn the_dirtiest_log_comes_first() {
        let log = |number: u8| (Uuid([number; 16]), 0);
        let mut queue = CleaningQueue::default();
        queue.put(log(1), CleaningNeed::CheckAt(50));
        queue.put(log(2), CleaningNeed::Now(0.6));
        queue.put(log(3), CleaningNeed::Now(0.9));
        queue.put(log(4), CleaningNeed::Now(0.7));
        queue.put(log(2), CleaningNeed::Now(0.8));
        queue.give_up(log(4));
        queue.put(log(4), CleaningNeed::Now(1.0));
        assert_eq!((queue.take_due(49), queue.next_check_ms()), (None, Some(50)));
        assert_eq!(queue.take_due(50), Some(log(1)));
        assert_eq!(queue.next_check_ms(), None);
        let ready: Vec<_> = std::iter::from_fn(|| queue.take_ready()).collect();
        assert_eq!(ready, [log(3), log(2)]);
    }
}
