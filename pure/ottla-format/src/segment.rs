//! One segment of a log.
//!
//! [`Segment`] is the active one. It has the segment's indexes in memory and learns of each batch by its header. It
//! holds no file: its functions read bytes through [`ReadAt`]. [`Sealed`] describes a segment that is complete. Its
//! indexes are in files.

use std::io;

use ottla_protocol::records::BatchHeader;

use crate::config::LogConfig;
use crate::error::Corruption;
use crate::index::{OffsetIndex, ReadAt, TimeIndex, TxnIndex};

pub mod names;
mod check;
mod read;
mod recover;
mod walk;

pub use check::{CheckedWalk, DamagedPart, SegmentPart, contradicted_epoch};
pub use read::{
    BatchRun, BatchRunLimits, TimestampOffset, find_batch, find_timestamp, find_timestamp_in,
    read_batches,
};
pub use recover::{BatchWalk, RecoveredSegment, WalkedBatch, recover, scan};
pub use walk::HeaderWalk;

/// The active segment of a log, or one that is being recovered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    base_offset: i64,
    /// The offset after the last batch. The base offset if there is none.
    next_offset: i64,
    size: u64,
    created_ms: i64,
    /// Subtracted from `segment.ms`, so that not all partitions roll at the same time.
    jitter_ms: i64,
    /// Largest timestamp of the first batch. The segment's age is counted from it. -1 if unknown.
    first_timestamp: i64,
    /// Largest timestamp, and the last offset of the first batch that has it. -1 if no record has a timestamp.
    max_timestamp: i64,
    offset_of_max_timestamp: i64,
    pub offset_index: OffsetIndex,
    pub time_index: TimeIndex,
    pub txn_index: TxnIndex,
}

/// A complete segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sealed {
    pub base_offset: i64,
    pub next_offset: i64,
    pub size: u64,
    /// -1 if no record has a timestamp.
    pub max_timestamp: i64,
    pub offset_of_max_timestamp: i64,
    /// The last write. It decides the segment's age if no record has a timestamp.
    pub modified_ms: i64,
    /// The segment has a `.txnindex` file.
    pub has_aborted: bool,
}

/// Content of a segment's index files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexFiles {
    pub offset: Vec<u8>,
    pub time: Vec<u8>,
    /// Empty if there is no file to write.
    pub txn: Vec<u8>,
}

/// A batch that is about to be appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Incoming {
    pub size: u64,
    pub max_timestamp: i64,
    pub last_offset: i64,
}

/// Why a new segment begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RollReason {
    /// The batch would exceed `segment.bytes`.
    Size,
    /// The segment is older than `segment.ms`.
    Time,
    /// An index has reached `segment.index.bytes`.
    IndexFull,
    /// The batch's last offset is more than 2^31 - 1 above the base offset, which is too much for the index.
    OffsetRange,
}

impl Segment {
    /// An empty segment.
    pub const fn new(base_offset: i64, created_ms: i64, jitter_ms: i64) -> Segment {
        Segment {
            base_offset,
            next_offset: base_offset,
            size: 0,
            created_ms,
            jitter_ms,
            first_timestamp: -1,
            max_timestamp: -1,
            offset_of_max_timestamp: -1,
            offset_index: OffsetIndex::new(base_offset),
            time_index: TimeIndex::new(base_offset),
            txn_index: TxnIndex::new(),
        }
    }

    /// Opens a segment with its saved indexes. Reads only the batches after the last index entry.
    ///
    /// # Errors
    /// The outer error is one of the disk. The inner one says that the files do not match: use [`recover`] then.
    pub fn open(
        empty: Segment,
        saved: &IndexFiles,
        source: &(impl ReadAt + ?Sized),
        config: &LogConfig,
    ) -> io::Result<Result<Segment, Corruption>> {
        let decoded = OffsetIndex::decode_checked(&saved.offset, empty.base_offset, source.size())
            .and_then(|offset| {
                let time = TimeIndex::decode_checked(&saved.time, empty.base_offset, i64::MAX)?;
                Ok((offset, time, TxnIndex::decode_checked(&saved.txn, empty.base_offset)?))
            });
        let (offset_index, time_index, txn_index) = match decoded {
            Ok(decoded) => decoded,
            Err(corruption) => return Ok(Err(corruption)),
        };
        let from = u64::from(offset_index.last().position);
        let last = time_index.last();
        let mut segment = Segment {
            size: from,
            max_timestamp: last.timestamp,
            offset_of_max_timestamp: if last.timestamp < 0 { -1 } else { last.offset },
            offset_index,
            time_index,
            txn_index,
            ..empty
        };
        if let Some((_, first)) = HeaderWalk::new(source, 0).next_batch()? {
            segment.first_timestamp = first.max_timestamp;
        }
        let mut walk = HeaderWalk::new(source, from);
        while let Some((position, header)) = walk.next_batch()? {
            if header.base_offset < segment.next_offset {
                let what = format!("offset {} occurs twice", header.base_offset);
                return Ok(Err(Corruption::new(position, what)));
            }
            // The first batch read here is the one that the last index entry points to, so do not index it again.
            if position == from {
                segment.note(&Incoming::of(&header))
            } else {
                segment.append(&header, config)
            }
        }
        Ok(Ok(segment))
    }

    pub fn base_offset(&self) -> i64 {
        self.base_offset
    }
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }
    /// Size of all batches.
    pub fn size(&self) -> u64 {
        self.size
    }
    pub fn is_empty(&self) -> bool {
        self.size == 0
    }
    pub fn created_ms(&self) -> i64 {
        self.created_ms
    }
    /// The largest timestamp, or -1.
    pub fn max_timestamp(&self) -> i64 {
        self.max_timestamp
    }
    /// The last offset of the first batch with the largest timestamp, or -1.
    pub fn offset_of_max_timestamp(&self) -> i64 {
        self.offset_of_max_timestamp
    }

    /// Adds a batch. Its offsets must be final, and its bytes belong at position [`Segment::size`].
    pub fn append(&mut self, batch: &BatchHeader, config: &LogConfig) {
        debug_assert!(batch.base_offset >= self.next_offset);
        self.add(&Incoming::of(batch), config);
    }

    /// [`Segment::append`] for a caller that need not read the batch's header.
    pub fn add(&mut self, batch: &Incoming, config: &LogConfig) {
        let since_entry = self.size - u64::from(self.offset_index.last().position);
        let position = self.size;
        self.note(batch);
        if since_entry > u64::from(config.index_interval_bytes) {
            self.offset_index.append(batch.last_offset, position);
            self.time_index.append(self.max_timestamp, self.offset_of_max_timestamp);
        }
    }

    /// Adds the next part from a [`CheckedWalk`]. Damaged bytes count towards the size, so that later batches keep their positions.
    pub fn pass(&mut self, part: &SegmentPart, config: &LogConfig) {
        match part {
            SegmentPart::Whole(header, _)
            | SegmentPart::Damaged(DamagedPart { repaired: Some((header, _)), .. }) => {
                self.append(header, config);
            }
            SegmentPart::Damaged(part) => self.size = part.bytes.end,
        }
    }

    /// Why `incoming` needs a new segment. `None` if it does not.
    pub fn roll_reason(
        &self,
        incoming: &Incoming,
        config: &LogConfig,
        now_ms: i64,
    ) -> Option<RollReason> {
        if self.size + incoming.size > u64::from(config.roll_bytes()) && self.size > 0 {
            Some(RollReason::Size)
        } else if self.size > 0
            && incoming.segment_age_ms(self.first_timestamp, self.created_ms, now_ms)
                > config.segment_ms - self.jitter_ms
        {
            Some(RollReason::Time)
        } else if self.size > 0
            && (self.offset_index.is_full(config.segment_index_bytes)
                || self.time_index.is_full(config.segment_index_bytes))
        {
            Some(RollReason::IndexFull)
        } else if is_out_of_reach(self.base_offset, incoming.last_offset) {
            Some(RollReason::OffsetRange)
        } else {
            None
        }
    }

    /// The position at which to start a search for the batch with `offset`.
    pub fn start_position(&self, offset: i64) -> u64 {
        u64::from(self.offset_index.lookup(offset).position)
    }

    /// Removes all batches that reach `offset` or begin after it. The caller must then cut the file at the returned
    /// size.
    ///
    /// # Errors
    /// If the batches cannot be read. The segment is unchanged then.
    pub fn truncate(
        &mut self,
        offset: i64,
        source: &(impl ReadAt + ?Sized),
        config: &LogConfig,
        now_ms: i64,
    ) -> io::Result<u64> {
        let created_ms = if offset <= self.base_offset { now_ms } else { self.created_ms };
        let mut cut = Segment::new(self.base_offset, created_ms, self.jitter_ms);
        let mut walk = HeaderWalk::new(source, 0);
        while let Some((position, header)) = walk.next_batch()? {
            if position >= self.size || header.last_offset() >= offset {
                break;
            }
            cut.append(&header, config);
        }
        cut.txn_index = self.txn_index.clone();
        cut.txn_index.truncate(offset);
        *self = cut;
        Ok(self.size)
    }

    /// Completes the segment. Returns its description and the content of its index files.
    pub fn seal(mut self, modified_ms: i64) -> (Sealed, IndexFiles) {
        if self.max_timestamp >= 0 {
            self.time_index.append(self.max_timestamp, self.offset_of_max_timestamp);
        }
        (self.facts(modified_ms), self.index_files())
    }

    /// The description of the segment as it is now.
    pub fn facts(&self, modified_ms: i64) -> Sealed {
        Sealed {
            base_offset: self.base_offset,
            next_offset: self.next_offset,
            size: self.size,
            max_timestamp: self.max_timestamp,
            offset_of_max_timestamp: self.offset_of_max_timestamp,
            modified_ms,
            has_aborted: !self.txn_index.is_empty(),
        }
    }

    /// The content of the index files, for [`Segment::open`].
    pub fn index_files(&self) -> IndexFiles {
        IndexFiles {
            offset: self.offset_index.encode(),
            time: self.time_index.encode(),
            txn: self.txn_index.encode(),
        }
    }

    /// Adds a batch without an index entry.
    fn note(&mut self, batch: &Incoming) {
        if self.size == 0 {
            self.first_timestamp = batch.max_timestamp;
        }
        if batch.max_timestamp > self.max_timestamp {
            self.max_timestamp = batch.max_timestamp;
            self.offset_of_max_timestamp = batch.last_offset;
        }
        self.size += batch.size;
        self.next_offset = batch.last_offset.saturating_add(1);
    }
}

impl Incoming {
    fn of(batch: &BatchHeader) -> Incoming {
        let size = batch.size_in_bytes() as u64;
        Incoming { size, max_timestamp: batch.max_timestamp, last_offset: batch.last_offset() }
    }

    /// The age that a segment would have with this batch. It is the difference between the timestamps of this batch and of the
    /// segment's first batch. If either has no timestamp, it is the time since the segment was created.
    pub fn segment_age_ms(&self, first_timestamp: i64, created_ms: i64, now_ms: i64) -> i64 {
        if first_timestamp >= 0 && self.max_timestamp >= 0 {
            self.max_timestamp.saturating_sub(first_timestamp)
        } else {
            now_ms.saturating_sub(created_ms)
        }
    }
}

/// Whether `offset` is too far from `base_offset` for the segment's indexes, which store the difference in 31 bits.
pub fn is_out_of_reach(base_offset: i64, offset: i64) -> bool {
    offset.saturating_sub(base_offset) > i64::from(i32::MAX)
}

#[cfg(test)]
mod tests;
