//! Tracks whether a follower is fetching its leader's whole log from the start, which is called a *copy* here, or is extending a
//! log that it already had.
//!
//! A follower that extends an old compacted log may have missed tombstones, and holes in the leader's offsets are a sign of that. A
//! follower that began with an empty log has only the leader's own records, so for it the holes mean nothing.

use std::sync::atomic::{AtomicBool, Ordering};

use ottla_replica::LogBounds;

#[derive(Debug, Default)]
pub(super) struct WholeCopy {
    is_under_way: AtomicBool,
    is_in_sync: AtomicBool,
}

impl WholeCopy {
    /// Notes whether the metadata has this replica in the ISR. Joining the ISR also ends the copy, because the replica may become
    /// the leader before its next fetch response.
    pub(super) fn note_in_sync(&self, is_in_sync: bool) {
        self.is_in_sync.store(is_in_sync, Ordering::Relaxed);
        self.is_under_way.fetch_and(!is_in_sync, Ordering::Relaxed);
    }

    /// Notes a fetch response. Returns whether it adds records to an old log, as opposed to a copy from the start. The high
    /// watermark alone cannot tell when a copy has ended, because a new leader's high watermark may lag far behind.
    pub(super) fn extends_old_log(
        &self,
        own: &LogBounds,
        has_records: bool,
        high_watermark: i64,
    ) -> bool {
        if own.log_start == own.log_end {
            let is_behind = own.log_end < high_watermark;
            let begins = is_behind || has_records && !self.is_in_sync.load(Ordering::Relaxed);
            self.is_under_way.store(begins, Ordering::Relaxed);
            return false;
        }
        // An empty response alone does not mean that the follower has caught up, because a throttled response is empty too.
        if !has_records && own.log_end == high_watermark {
            self.is_under_way.store(false, Ordering::Relaxed);
        }
        has_records && !self.is_under_way.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(log_end: i64) -> LogBounds {
        LogBounds { log_start: 0, high_watermark: 0, durable_end: log_end, log_end, last_epoch: 0 }
    }

    #[test]
    fn a_copy_lasts_until_the_replica_has_caught_up_whatever_the_high_watermark() {
        for high_watermark in [0, 9] {
            assert!(WholeCopy::default().extends_old_log(&log(5), true, high_watermark));
            let ends: [fn(&WholeCopy); 2] = [
                |copy| copy.note_in_sync(true),
                |copy| assert!(!copy.extends_old_log(&log(9), false, 9)),
            ];
            for end in ends {
                let copy = WholeCopy::default();
                assert!(!copy.extends_old_log(&log(0), true, high_watermark));
                assert!(!copy.extends_old_log(&log(5), false, high_watermark));
                assert!(!copy.extends_old_log(&log(5), true, high_watermark));
                end(&copy);
                assert!(copy.extends_old_log(&log(9), true, 20));
            }
        }
    }

    #[test]
    fn the_first_records_of_a_replica_in_sync_begin_no_copy() {
        let copy = WholeCopy::default();
        copy.note_in_sync(true);
        assert!(!copy.extends_old_log(&log(0), true, 0));
        assert!(copy.extends_old_log(&log(5), true, 5));
    }
}
