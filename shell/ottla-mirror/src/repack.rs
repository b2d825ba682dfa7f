//! Turns fetched bytes into batches that a producer may send. It leaves out transaction markers and aborted transactions.
//!
//! A batch is passed on as it is, unless a broker would reject or change it, or it is so small that joining it with others saves
//! requests. A run is a range of records whose offsets are consecutive in both the source and the target.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_client::cursor::{FetchedBatch, FetchedBatches, LogPosition, UNPACKED_BYTES_MAX};
use ottla_protocol::records::{
    BatchBuilder, BatchError, BatchHeader, BatchOptions, Compression, TimestampType, legacy,
    records,
};
use serde::{Deserialize, Serialize};

use crate::offset_map::OffsetRun;

/// A position in a source partition, as the target stores it. The fields are those of a [`LogPosition`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SourcePosition {
    /// -1 before the mirror has first fetched the partition.
    pub(crate) offset: i64,
    pub(crate) epoch: i32,
    pub(crate) epoch_start: i64,
    pub(crate) newest_ms: i64,
    pub(crate) gaps_end: i64,
    /// Set while the next records may be in the target already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) former: Option<FormerCopies>,
}

/// The copies that the target has of a deleted source topic with the same name. The present topic may be its restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormerCopies {
    /// The target's offsets of the copies that no record of the present topic has matched yet.
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// The deleted topic's last position. A restore of the copied records ends no later.
    pub(crate) source_end: i64,
    pub(crate) has_matched: bool,
}

/// A batch for the target.
#[derive(Debug)]
pub(crate) struct OutgoingBatch {
    pub(crate) bytes: Bytes,
    pub(crate) records: u64,
    /// The runs of the batch's records. Their target offsets count from the start of this batch.
    pub(crate) runs: Vec<OffsetRun>,
    /// The position after its last record. That may be in the middle of a batch of the source.
    pub(crate) next: SourcePosition,
}

impl SourcePosition {
    pub(crate) const UNKNOWN: SourcePosition = SourcePosition::at(-1);

    pub(crate) const fn at(offset: i64) -> SourcePosition {
        SourcePosition {
            offset,
            epoch: -1,
            epoch_start: offset,
            newest_ms: -1,
            gaps_end: 0,
            former: None,
        }
    }

    pub(crate) fn new(log: &LogPosition, former: Option<FormerCopies>) -> SourcePosition {
        let LogPosition { offset, epoch, epoch_start, newest_ms, gaps_end, .. } = *log;
        SourcePosition { offset, epoch, epoch_start, newest_ms, gaps_end, former }
    }

    pub(crate) fn in_log(self) -> LogPosition {
        let SourcePosition { offset, epoch, epoch_start, newest_ms, gaps_end, .. } = self;
        LogPosition { offset, epoch, epoch_start, newest_ms, gaps_end, last_record: None }
    }

    fn after(self, step: impl FnOnce(&mut LogPosition)) -> SourcePosition {
        let mut log = self.in_log();
        step(&mut log);
        SourcePosition::new(&log, self.former)
    }
}

/// Returns the committed records from `from` on as batches, and the position after them. A batch exceeds `bytes_max` only if it has
/// a single record.
pub(crate) fn repack(
    batches: FetchedBatches,
    from: SourcePosition,
    bytes_max: usize,
) -> Result<(Vec<OutgoingBatch>, SourcePosition), BatchError> {
    let mut packer = BatchPacker { position: from, bytes_max, open: None, done: Vec::new() };
    for batch in batches {
        match batch {
            Ok(FetchedBatch::Batch { header, bytes, is_committed }) => {
                packer.take(&header, bytes, is_committed)?
            }
            Ok(FetchedBatch::Legacy(bytes)) => packer.take_legacy(&bytes)?,
            // Return the batches before a damaged one. The next fetch begins with the damaged batch, and reports the error.
            Err(_) if packer.position != from => break,
            Err(error) => return Err(error),
        }
    }
    packer.close();
    Ok((packer.done, packer.position))
}

struct BatchPacker {
    position: SourcePosition,
    bytes_max: usize,
    open: Option<OpenBatch>,
    done: Vec<OutgoingBatch>,
}

struct OpenBatch {
    codec: Compression,
    builder: BatchBuilder,
    runs: VecDeque<OffsetRun>,
    next: SourcePosition,
}

/// A record's offset, time, key and value, and its headers.
type LooseRecord<'a> = (i64, i64, Option<&'a [u8]>, Option<&'a [u8]>);
type LooseHeader<'a> = (&'a [u8], Option<&'a [u8]>);

impl BatchPacker {
    fn take(
        &mut self,
        header: &BatchHeader,
        batch: Bytes,
        is_committed: bool,
    ) -> Result<(), BatchError> {
        if header.last_offset() < self.position.offset {
            return Ok(());
        }
        let after = self.position.after(|log| log.advance(header, header.next_offset()));
        if is_committed {
            self.copy(header, batch, after)?;
        }
        self.position = after;
        Ok(())
    }

    fn copy(
        &mut self,
        header: &BatchHeader,
        batch: Bytes,
        next: SourcePosition,
    ) -> Result<(), BatchError> {
        let codec = header.compression()?;
        let count = i64::from(header.records_count);
        let least = if codec == Compression::None { PLAIN_BYTES_MIN } else { PACKED_BYTES_MIN };
        let is_whole = header.base_offset >= self.position.offset
            && count == i64::from(header.last_offset_delta) + 1;
        // With log append time or a delete horizon, the records' timestamps depend on header bits that only brokers may set. Such a
        // batch must be rebuilt.
        let has_own_times = header.timestamp_type() == TimestampType::CreateTime
            && header.delete_horizon_ms().is_none();
        if is_whole && has_own_times && (least..=self.bytes_max).contains(&batch.len()) {
            self.close();
            let runs = vec![OffsetRun { source: header.base_offset, target: 0, count }];
            self.done.push(OutgoingBatch {
                bytes: batch,
                records: count.unsigned_abs(),
                runs,
                next,
            });
            return Ok(());
        }
        let mut records = records(header, &batch, UNPACKED_BYTES_MAX)?;
        while let Some(record) = records.next_ref() {
            let record = record?;
            let headers: Vec<_> = record.headers().collect();
            let loose = (record.offset, record.timestamp, record.key, record.value);
            self.push((codec, next), loose, &headers);
        }
        Ok(())
    }

    fn take_legacy(&mut self, entry: &Bytes) -> Result<(), BatchError> {
        for one in legacy::messages(entry, UNPACKED_BYTES_MAX)? {
            let record = (one.offset, one.timestamp, one.key.as_deref(), one.value.as_deref());
            let after = self.position.after(|log| log.advance_past_legacy(one.offset));
            self.push((one.compression, after), record, &[]);
            self.position = after;
        }
        Ok(())
    }

    /// `after` is the position after the batch that the record comes from.
    fn push(
        &mut self,
        (codec, after): (Compression, SourcePosition),
        record: LooseRecord<'_>,
        headers: &[LooseHeader<'_>],
    ) {
        let (offset, timestamp, key, value) = record;
        if offset < self.position.offset {
            return;
        }
        let length = |bytes: Option<&[u8]>| FIELD_OVERHEAD + bytes.map_or(0, <[u8]>::len);
        let pairs = headers.iter().map(|(key, value)| length(Some(key)) + length(*value));
        let size = RECORD_OVERHEAD + length(key) + length(value) + pairs.sum::<usize>();
        // A codec may add a little to bytes that it cannot compress.
        let limit = (self.bytes_max - self.bytes_max / 8).min(BUILT_BYTES_MAX);
        let is_full = |open: &OpenBatch| open.builder.estimated_size() + size > limit;
        if self.open.as_ref().is_some_and(|open| open.codec != codec || is_full(open)) {
            self.close();
        }
        let OpenBatch { builder, runs, next, .. } = self.open.get_or_insert_with(|| {
            let options = BatchOptions { compression: codec, ..BatchOptions::default() };
            OpenBatch {
                codec,
                builder: BatchBuilder::new(options),
                runs: VecDeque::new(),
                next: after,
            }
        });
        let run = OffsetRun { source: offset, target: builder.last_offset() + 1, count: 1 };
        builder.push_at(run.target, timestamp, key, value, headers.iter().copied());
        if !runs.back_mut().is_some_and(|last| last.absorb(run)) {
            if runs.len() == BATCH_RUNS_MAX {
                runs.remove(1);
            }
            runs.push_back(run);
        }
        let offset = offset.saturating_add(1);
        *next = SourcePosition { offset, gaps_end: after.gaps_end.min(offset), ..after };
    }

    fn close(&mut self) {
        if let Some(OpenBatch { builder, runs, next, .. }) = self.open.take() {
            let records = builder.len() as u64;
            self.done.push(OutgoingBatch {
                bytes: builder.build(),
                records,
                runs: runs.into(),
                next,
            });
        }
    }
}

/// Smaller batches are joined: that costs less than a request for each.
const PLAIN_BYTES_MIN: usize = 8 << 10;
const PACKED_BYTES_MIN: usize = 512;
const BUILT_BYTES_MAX: usize = 256 << 10;
/// Upper bounds for the numbers in a record, and for the length of a key or value.
const RECORD_OVERHEAD: usize = 26;
const FIELD_OVERHEAD: usize = 5;
/// The maximum number of runs that are kept for a batch: its first run and its last ones. A compacted batch may have a run for each
/// record.
const BATCH_RUNS_MAX: usize = 32;

#[cfg(test)]
mod tests;
