//! Caches delayed records in memory shortly before they are due.
//!
//! Records with scattered delays become due one by one, but the log can only be read in whole batches. So when a batch is read, an
//! excerpt of it is kept: a copy with only the records that are due in the next seconds. The batch is then read once in that time,
//! instead of once for each record.
//!
//! A batch that was decompressed for a few of its records is kept whole, so that it is not decompressed again for the next ones.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use ottla_protocol::records::{BatchHeader, excerpt};

use super::SharedQueue;
use crate::reading::{LogReading, ReadBatch};
use crate::spans::{SpanState, SpanTimer};

/// Excerpts keep the records that are due within this time. All excerpts are dropped together when it has passed.
const AHEAD_MS: i64 = 10_000;
/// The maximum memory for the excerpts of one share partition.
const EXCERPTS_BYTES_MAX: usize = 16 << 20;
/// The memory that an excerpt needs in addition to its records and ranges.
const EXCERPT_OVERHEAD_BYTES: usize = 256;

#[derive(Debug, Default)]
pub(super) struct DueExcerpts {
    /// The excerpts, by the first offset of their batch.
    batches: BTreeMap<i64, ReadBatch>,
    decompressed: BTreeMap<i64, ReadBatch>,
    /// The size of the excerpts. It includes excerpts that were replaced, so that the limit also bounds the work of making them.
    bytes: usize,
    /// The monotonic time at which the excerpts are dropped. `None` if there are none.
    pub(super) until_ms: Option<i64>,
}

impl SharedQueue {
    /// Begins the read for a [`super::QueueStep::Acquire`]. Only records that are not cached have to be read from the log.
    pub fn begin_reading(
        &self,
        wanted: Vec<Range<i64>>,
        max_bytes: usize,
        keeps_first: bool,
    ) -> LogReading {
        let mut excerpts = VecDeque::new();
        let mut end = i64::MIN;
        for range in &wanted {
            if range.start < end {
                continue;
            }
            let caches = [&self.ahead.batches, &self.ahead.decompressed];
            let cached = caches
                .into_iter()
                .filter_map(|cache| Some(cache.range(..=range.start).next_back()?.1));
            for batch in cached.filter(|batch| range.start < batch.offsets().end) {
                end = batch.offsets().end;
                if batch.has_all_of(&wanted) {
                    excerpts.push_back(batch.clone());
                    break;
                }
            }
        }
        LogReading::new(wanted, max_bytes, keeps_first).with_excerpts(excerpts)
    }

    /// Caches the records of `reading` that are due soon, using at most `room_bytes` more. Call it after [`SharedQueue::acquire`].
    pub fn read_ahead(&mut self, reading: &LogReading, room_bytes: usize) {
        let until_ms = self.ahead.until_ms.unwrap_or(self.now.monotonic_ms + AHEAD_MS);
        let wall_until_ms = self.now.wall_ms.saturating_add(until_ms - self.now.monotonic_ms);
        let bytes_max = self.ahead.bytes.saturating_add(room_bytes).min(EXCERPTS_BYTES_MAX);
        let fires = |timer, end_ms| self.spans.next_time(timer).is_some_and(|at| at <= end_ms);
        if fires(SpanTimer::Backoff, until_ms) || fires(SpanTimer::Delay, wall_until_ms) {
            self.keep_excerpts(reading, until_ms, wall_until_ms, bytes_max);
        }
        self.keep_decompressed(reading, until_ms, bytes_max);
    }

    /// Only the batches of the last reading that decompressed any are kept, because a queue works through them in order.
    fn keep_decompressed(&mut self, reading: &LogReading, until_ms: i64, bytes_max: usize) {
        let ahead = &mut self.ahead;
        let size = |batch: &ReadBatch| {
            batch.bytes.len() + batch.compressed.as_ref().map_or(0, bytes::Bytes::len)
        };
        let decompressed = || reading.batches.iter().filter(|batch| batch.compressed.is_some());
        if decompressed().all(|batch| ahead.decompressed.contains_key(&batch.header.base_offset)) {
            return;
        }
        ahead.bytes -= std::mem::take(&mut ahead.decompressed).values().map(size).sum::<usize>();
        for batch in decompressed() {
            if ahead.bytes + size(batch) <= bytes_max {
                ahead.bytes += size(batch);
                ahead.until_ms = Some(until_ms);
                ahead.decompressed.insert(batch.header.base_offset, batch.clone());
            }
        }
    }

    fn keep_excerpts(
        &mut self,
        reading: &LogReading,
        until_ms: i64,
        wall_until_ms: i64,
        bytes_max: usize,
    ) {
        for batch in reading.batches.iter().filter(|batch| batch.kept.is_none()) {
            if self.ahead.bytes + batch.bytes.len() > bytes_max {
                continue;
            }
            let kept = self.due_within(batch.offsets(), until_ms, wall_until_ms);
            if !kept.is_empty()
                && let Some(bytes) = excerpt(&batch.header, &batch.bytes, &kept)
                && let Ok(header) = BatchHeader::parse(&bytes)
            {
                // Copy the excerpt, because its buffer has spare capacity.
                let bytes = bytes::Bytes::copy_from_slice(&bytes);
                self.ahead.bytes += bytes.len() + size_of_val(&kept[..]) + EXCERPT_OVERHEAD_BYTES;
                self.ahead.until_ms = Some(until_ms);
                let batch = ReadBatch { header, bytes, kept: Some(kept.into()), compressed: None };
                self.ahead.batches.insert(header.base_offset, batch);
            }
        }
    }

    /// The bytes of memory that the records cached by [`SharedQueue::read_ahead`] use.
    pub fn ahead_bytes(&self) -> usize {
        self.ahead.bytes
    }

    /// The parts of `offsets` that can be delivered by the given monotonic and wall-clock times, with adjacent ranges merged. The
    /// result is empty if none of them waits for a timer, because records that are all available are read in order and need no
    /// cache.
    fn due_within(&self, offsets: Range<i64>, monotonic_ms: i64, wall_ms: i64) -> Vec<Range<i64>> {
        let mut due = Vec::<Range<i64>>::new();
        let mut has_timer = false;
        for span in self.spans.within(offsets) {
            match span.state {
                SpanState::Available => {}
                SpanState::BackingOff { until_ms } if until_ms <= monotonic_ms => has_timer = true,
                SpanState::Delayed { due_ms } if due_ms <= wall_ms => has_timer = true,
                _ => continue,
            }
            match due.last_mut().filter(|last| last.end == span.offsets.start) {
                Some(last) => last.end = span.offsets.end,
                None => due.push(span.offsets),
            }
        }
        if has_timer { due } else { Vec::new() }
    }
}
