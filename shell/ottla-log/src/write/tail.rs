//! The *tail*: the newest batches of one partition, which are still in memory, in staging buffers or in the buffers of their
//! requests. It has all batches that are not in segments yet, and flushed ones for as long as their buffer exists.
//!
//! Batches are in offset order and do not overlap. The tail never copies a batch. It holds one reference to each buffer, not one
//! for each batch; readers get their own references.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::buffer::SharedBuffer;
use ottla_protocol::records::BatchHeader;

use crate::options::Slices;
use crate::write::retained::RetainedRecords;

/// Memory that holds batches.
#[derive(Debug, Clone)]
pub(crate) enum TailBytes {
    /// A staging buffer.
    Staged(SharedBuffer),
    /// The buffer of a request.
    Retained(Arc<RetainedRecords>),
    /// Bytes that recovery has read from the write-ahead log.
    Replayed(Bytes),
}

impl TailBytes {
    /// The bytes of a batch, in order. The first slice may be empty.
    pub(crate) fn slices(&self, range: Range<usize>) -> [&[u8]; 2] {
        match self {
            TailBytes::Staged(buffer) => [&[], buffer.as_written(range)],
            TailBytes::Retained(records) => records.slices(range),
            TailBytes::Replayed(bytes) => [&[], &bytes[range]],
        }
    }

    fn share(&self, range: Range<usize>) -> Bytes {
        match self {
            TailBytes::Staged(buffer) => buffer.slice(range),
            TailBytes::Retained(records) => records.share(range),
            TailBytes::Replayed(bytes) => bytes.slice(range),
        }
    }
}

/// The form in which a reader needs batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChunkBounds {
    /// Each chunk is a whole batch. That may take a copy.
    WholeBatches,
    /// A batch may span chunks, because they go straight to a socket.
    Any,
}

/// The place of a batch in memory. `buffer` is the number of its staging buffer, or 0 for other memory. `memory` is a reference to
/// that buffer, or `None` if the tail already holds one.
#[derive(Debug)]
pub(crate) struct BatchLocation {
    pub(crate) buffer: u64,
    pub(crate) memory: Option<TailBytes>,
    pub(crate) range: Range<usize>,
}

impl BatchLocation {
    /// The location of a batch in memory of its own.
    pub(crate) fn replayed(bytes: Bytes) -> BatchLocation {
        let range = 0..bytes.len();
        BatchLocation { buffer: 0, memory: Some(TailBytes::Replayed(bytes)), range }
    }
}

/// A buffer that the tail refers to, with the number of its batches.
#[derive(Debug)]
struct HeldBuffer {
    buffer: u64,
    memory: TailBytes,
    batches: usize,
}

#[derive(Debug, Clone, Copy)]
struct TailEntry {
    base_offset: i64,
    last_offset: i64,
    max_timestamp: i64,
    /// Identifies the batch's buffer: its index in `Tail::held`, plus `Tail::released`.
    held: u32,
    start: u32,
    end: u32,
}

/// One batch of the tail.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TailBatch<'a> {
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) max_timestamp: i64,
    pub(crate) memory: &'a TailBytes,
    /// Identifies the batch's buffer. Adjacent batches usually have the same one.
    pub(crate) held: u32,
    start: u32,
    end: u32,
}

impl TailBatch<'_> {
    pub(crate) fn range(&self) -> Range<usize> {
        self.start as usize..self.end as usize
    }

    pub(crate) fn len(&self) -> usize {
        self.range().len()
    }

    /// The batch's bytes, with a reference that keeps them in memory.
    pub(crate) fn share(&self) -> Bytes {
        self.memory.share(self.range())
    }
}

/// The tail of a partition.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    batches: VecDeque<TailEntry>,
    /// Buffers of the batches, oldest first.
    held: VecDeque<HeldBuffer>,
    /// Number of buffers that were released from the front.
    released: u32,
}

impl Tail {
    /// A tail without batches.
    pub(crate) const fn new() -> Tail {
        Tail { batches: VecDeque::new(), held: VecDeque::new(), released: 0 }
    }

    /// Number of the newest batch's staging buffer. 0 if it is in other memory.
    #[inline]
    pub(crate) fn buffer(&self) -> u64 {
        let staged = self.held.back().filter(|held| matches!(held.memory, TailBytes::Staged(_)));
        staged.map_or(0, |held| held.buffer)
    }

    /// # Panics
    /// If the batch does not follow the last one, or if its memory is neither given nor that of the last batch.
    pub(crate) fn push(&mut self, header: &BatchHeader, place: BatchLocation) {
        let after = self.batches.back().is_none_or(|last| last.last_offset < header.base_offset);
        assert!(after, "a batch begins after the last one");
        let BatchLocation { buffer, memory, range } = place;
        if let Some(memory) = memory {
            self.held.push_back(HeldBuffer { buffer, memory, batches: 0 });
        }
        let held = self.held.back_mut().expect("the first batch in a buffer brings it along");
        assert_eq!(held.buffer, buffer, "a batch without memory is in the newest buffer");
        held.batches += 1;
        let place = |at: usize| u32::try_from(at).expect("a buffer is smaller than 4 GiB");
        self.batches.push_back(TailEntry {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
            held: self.released.wrapping_add(place(self.held.len() - 1)),
            start: place(range.start),
            end: place(range.end),
        });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// The first offset in memory.
    pub(crate) fn start_offset(&self) -> Option<i64> {
        self.batches.front().map(|batch| batch.base_offset)
    }

    /// The batch that holds `offset`, and all later ones.
    pub(crate) fn from(&self, offset: i64) -> impl Iterator<Item = TailBatch<'_>> {
        // Most callers want all batches or the newest ones, so check the first batch before a search.
        let first = match self.batches.front() {
            Some(front) if front.last_offset >= offset => 0,
            _ => self.batches.partition_point(|batch| batch.last_offset < offset),
        };
        self.batches.range(first..).map(|batch| TailBatch {
            base_offset: batch.base_offset,
            last_offset: batch.last_offset,
            max_timestamp: batch.max_timestamp,
            memory: &self.held[batch.held.wrapping_sub(self.released) as usize].memory,
            held: batch.held,
            start: batch.start,
            end: batch.end,
        })
    }

    /// Whole batches from `from` on that end below `upper`, at most `max_bytes`. With `min_one_batch`, the first may be
    /// larger.
    pub(crate) fn read(
        &self,
        from: i64,
        upper: i64,
        max_bytes: usize,
        min_one_batch: bool,
        bounds: ChunkBounds,
    ) -> Slices {
        let mut slices = Slices::empty(from);
        for batch in self.from(from) {
            let fits = slices.bytes + batch.len() <= max_bytes
                || (min_one_batch && slices.chunks.is_empty());
            if !fits || batch.last_offset >= upper {
                break;
            }
            slices.bytes += batch.len();
            slices.next_offset = batch.last_offset + 1;
            match batch.memory {
                TailBytes::Retained(records) if bounds == ChunkBounds::Any => {
                    let parts = records.share_slices(batch.range());
                    slices.chunks.extend(parts.into_iter().filter(|part| !part.is_empty()));
                }
                _ => slices.chunks.push(batch.share()),
            }
        }
        slices
    }

    /// Drops flushed batches (below `flushed_end`) in buffers up to number `buffer`.
    pub(crate) fn evict(&mut self, buffer: u64, flushed_end: i64) {
        while let Some(batch) = self.batches.front()
            && batch.last_offset < flushed_end
            && self.held.front().is_some_and(|held| held.buffer <= buffer)
        {
            self.batches.pop_front();
            let held = self.held.front_mut().expect("the loop condition has found it");
            held.batches -= 1;
            if held.batches == 0 {
                self.held.pop_front();
                self.released = self.released.wrapping_add(1);
            }
        }
    }

    /// Drops batches that reach `offset` or begin after it.
    pub(crate) fn truncate(&mut self, offset: i64) {
        while self.batches.back().is_some_and(|batch| batch.last_offset >= offset) {
            self.batches.pop_back();
            let held = self.held.back_mut().expect("every batch has its memory");
            held.batches -= 1;
            if held.batches == 0 {
                self.held.pop_back();
            }
        }
    }
}
