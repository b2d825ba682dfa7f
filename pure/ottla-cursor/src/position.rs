//! An offset, with the facts by which a reader recognizes the log that it has read (ADR 63).

use ottla_protocol::records::{BatchHeader, RecordFingerprint};

/// A position in a partition. A reader may store any part of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogPosition {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the last batch that was read, or -1 (KIP-320).
    pub epoch: i32,
    /// The lowest offset that is known to have that epoch. With an epoch, it is below `offset`.
    pub epoch_start: i64,
    /// The highest timestamp of all batches that were read, or -1.
    pub newest_ms: i64,
    /// All offsets from this one to `offset` were read. Below it, another replica may still have records that compaction had removed
    /// from the one that was read.
    pub gaps_end: i64,
    /// The offset and the fingerprint of a record that was read, if the reader keeps one.
    pub last_record: Option<(i64, Fingerprint)>,
}

/// Tells a record from others that have had its offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fingerprint {
    Record(RecordFingerprint),
    /// Fields of the batch that ends with the record, for a reader that leaves batches packed.
    Batch {
        leader_epoch: i32,
        crc: u32,
    },
}

impl LogPosition {
    /// The position of a reader that knows nothing of the log.
    pub const fn at(offset: i64) -> LogPosition {
        LogPosition {
            offset,
            epoch: -1,
            epoch_start: offset,
            newest_ms: -1,
            gaps_end: offset,
            last_record: None,
        }
    }

    /// A position that was stored with the leader epoch of its last record, as a group's committed offsets are.
    pub fn with_epoch(offset: i64, epoch: i32) -> LogPosition {
        match offset > 0 && epoch >= 0 {
            true => LogPosition { epoch, epoch_start: offset - 1, ..LogPosition::at(offset) },
            false => LogPosition::at(offset),
        }
    }

    /// Moves up to `offset`, which is within this batch or its end. It does nothing if the position is there already.
    #[inline]
    pub fn advance(&mut self, batch: &BatchHeader, offset: i64) {
        if offset <= self.offset {
            return;
        }
        if batch.partition_leader_epoch != self.epoch {
            self.epoch = batch.partition_leader_epoch;
            self.epoch_start = batch.base_offset.max(self.offset).min(offset - 1);
        }
        if batch.records_count <= batch.last_offset_delta {
            self.gaps_end = offset;
        } else if batch.base_offset > self.offset {
            self.gaps_end = batch.base_offset.min(offset);
        }
        self.newest_ms = self.newest_ms.max(batch.max_timestamp);
        self.offset = offset;
    }

    /// Moves past a message in a format from before Kafka 0.11, which has no leader epoch.
    pub fn advance_past_legacy(&mut self, offset: i64) {
        if offset >= self.offset {
            let next = offset.saturating_add(1);
            *self = LogPosition {
                newest_ms: self.newest_ms,
                last_record: self.last_record,
                ..LogPosition::at(next)
            };
        }
    }

    /// The position after a jump, without the facts that no longer hold.
    #[must_use]
    pub fn moved_to(self, offset: i64) -> LogPosition {
        // Records that were skipped may be newer than all that were read.
        let gaps_end = if offset > self.offset { offset } else { self.gaps_end.min(offset) };
        LogPosition { gaps_end, newest_ms: self.newest_ms, ..LogPosition::at(offset) }
    }
}
