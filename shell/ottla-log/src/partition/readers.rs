//! Decides from the recent reads of a partition whether its new records should stay in the page cache. It does no I/O.
//!
//! A consumer that keeps up gets its records from the *tail* (the newest batches, in memory), and never reads the segment.
//! Allocating cache pages is then the largest cost of a write, and nobody uses them. So the records bypass the cache while a
//! consumer's next record is in the tail, and no reader lags. Without a consumer they are a backlog, and stay cached for their
//! first reader (ADR 26).
//!
//! A wrong guess costs only time: a consumer that falls behind reads at most one tail's worth of records from the disk.

use std::ops::Range;
use std::time::Duration;

use ottla_env::MonoTime;

use crate::lazy::Empty;

/// The positions of a partition's readers. A fetch does not name its consumer, so a reader is known only by its next offset.
#[derive(Debug, Default)]
pub(crate) struct ReaderPositions {
    /// The next offset of the consumer that has read furthest in the tail.
    consumed_end: Option<i64>,
    /// The slowest reader of the segments: its next offset, and the time of its last read.
    lagging: Option<(i64, MonoTime)>,
}

impl Empty for ReaderPositions {
    const EMPTY: &'static ReaderPositions = &ReaderPositions { consumed_end: None, lagging: None };
}

impl ReaderPositions {
    /// Notes a read from the tail, by a consumer or by a follower.
    pub(crate) fn note_tail_read(&mut self, offsets: Range<i64>, is_consumer: bool) {
        if is_consumer {
            self.consumed_end = self.consumed_end.max(Some(offsets.end));
        }
        // The lagging reader has caught up.
        self.lagging.take_if(|(next_offset, _)| *next_offset == offsets.start);
    }

    pub(crate) fn note_segment_read(&mut self, offsets: Range<i64>, now: MonoTime) {
        if self.lagging_offset(now).is_none_or(|slowest| offsets.start <= slowest) {
            self.lagging = Some((offsets.end, now));
        }
    }

    /// Whether all readers get new records from memory, where the batches begin at offset `tail_start`.
    pub(crate) fn follow_tail(&self, tail_start: i64, now: MonoTime) -> bool {
        self.consumed_end.is_some_and(|end| end >= tail_start) && self.lagging_offset(now).is_none()
    }

    fn lagging_offset(&self, now: MonoTime) -> Option<i64> {
        let (next_offset, read_at) = self.lagging?;
        (now.since(read_at) < ACTIVE_FOR).then_some(next_offset)
    }
}

/// A lagging reader counts as active for this long after a read. This is the default of `max.poll.interval.ms`.
const ACTIVE_FOR: Duration = Duration::from_secs(300);

#[cfg(test)]
mod tests {
    use ottla_env::MonoTime;

    use super::{ACTIVE_FOR, ReaderPositions};

    #[test]
    fn only_a_consumer_in_the_tail_lets_records_bypass_the_cache() {
        let now = MonoTime::default();
        let mut readers = ReaderPositions::default();
        assert!(!readers.follow_tail(0, now), "nobody reads");
        readers.note_tail_read(0..10, false);
        assert!(!readers.follow_tail(0, now), "only a follower reads");
        readers.note_tail_read(0..10, true);
        assert!(readers.follow_tail(10, now));
        assert!(!readers.follow_tail(11, now), "the consumer has stopped");
    }

    #[test]
    fn a_lagging_reader_keeps_records_cached_until_it_catches_up_or_leaves() {
        let now = MonoTime::default();
        let mut readers = ReaderPositions::default();
        readers.note_tail_read(100..110, true);
        readers.note_segment_read(0..10, now);
        readers.note_segment_read(90..100, now);
        readers.note_tail_read(100..110, true);
        assert!(!readers.follow_tail(100, now), "only the quicker of two has caught up");
        assert!(readers.follow_tail(100, now + ACTIVE_FOR), "the slower one has left");
        readers.note_segment_read(10..100, now);
        readers.note_tail_read(100..110, true);
        assert!(readers.follow_tail(100, now));
    }
}
