//! Decodes fetched batches into records, and moves a cursor past them.

use bytes::Bytes;
use ottla_cursor::{FetchedBatch, FetchedBatches, PartitionCursor, UNPACKED_BYTES_MAX};
use ottla_protocol::Str;
use ottla_protocol::records::{BatchError, BatchHeader, RecordIter, records};

use super::ConsumedRecord;

/// A callback that decompresses a batch and returns its records. It may return `None` to postpone the batch to a later call, for
/// example while memory is short.
pub(crate) type BatchOpener<'a> =
    &'a mut dyn FnMut(&BatchHeader, &Bytes) -> Result<Option<RecordIter>, BatchError>;

pub(crate) fn open_batch(
    header: &BatchHeader,
    batch: &Bytes,
) -> Result<Option<RecordIter>, BatchError> {
    records(header, batch, UNPACKED_BYTES_MAX).map(Some)
}

/// Fetched records of one partition that were not handed out yet.
pub(crate) struct FetchedRecords {
    topic: Str,
    partition: i32,
    batches: FetchedBatches,
    current: Option<(BatchHeader, RecordIter)>,
    /// The next batch, if the [`BatchOpener`] callback has postponed it.
    postponed: Option<(BatchHeader, Bytes)>,
}

impl FetchedRecords {
    pub(crate) fn new(topic: Str, partition: i32, batches: FetchedBatches) -> FetchedRecords {
        FetchedRecords { topic, partition, batches, current: None, postponed: None }
    }

    /// Whether the last call stopped at a batch that the [`BatchOpener`] callback has postponed.
    pub(crate) fn is_postponed(&self) -> bool {
        self.postponed.is_some()
    }

    /// Returns the next committed record from the cursor's position on, and decompresses batches with `open`. Returns `None` after
    /// the last batch, and also if `open` postpones the next batch.
    pub(crate) fn next_record(
        &mut self,
        cursor: &mut PartitionCursor,
        open: BatchOpener<'_>,
    ) -> Result<Option<ConsumedRecord>, BatchError> {
        loop {
            let Some((header, records)) = &mut self.current else {
                let Some((header, bytes)) = self.next_batch(cursor)? else { return Ok(None) };
                let Some(records) = open(&header, &bytes)? else {
                    self.postponed = Some((header, bytes));
                    return Ok(None);
                };
                self.current = Some((header, records));
                continue;
            };
            let Some(record) = records.next().transpose()? else {
                cursor.advance(header, header.next_offset());
                self.current = None;
                continue;
            };
            if record.offset >= cursor.position().offset {
                cursor.advance(header, record.offset + 1);
                return Ok(Some(ConsumedRecord {
                    topic: self.topic.clone(),
                    partition: self.partition,
                    offset: record.offset,
                    timestamp: record.timestamp,
                    timestamp_type: header.timestamp_type(),
                    leader_epoch: header.partition_leader_epoch,
                    key: record.key,
                    value: record.value,
                    headers: record.headers,
                }));
            }
        }
    }

    /// The next batch with records to hand out.
    fn next_batch(
        &mut self,
        cursor: &mut PartitionCursor,
    ) -> Result<Option<(BatchHeader, Bytes)>, BatchError> {
        if let Some(postponed) = self.postponed.take() {
            return Ok(Some(postponed));
        }
        for batch in &mut self.batches {
            match batch? {
                FetchedBatch::Batch { header, bytes, is_committed } => {
                    if is_committed && header.last_offset() >= cursor.position().offset {
                        return Ok(Some((header, bytes)));
                    }
                    cursor.advance(&header, header.next_offset());
                }
                // This names the message's format as the fault.
                FetchedBatch::Legacy(bytes) => drop(BatchHeader::parse(&bytes)?),
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests;
