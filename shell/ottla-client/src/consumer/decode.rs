//! Decodes fetched bytes into records. Skips control records and aborted transactions.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_protocol::Str;
use ottla_protocol::records::control::{ControlRecord, first_of};
use ottla_protocol::records::{
    BatchError, BatchHeader, Batches, RecordIter, TimestampType, batches, records, verify_crc,
};

use super::ConsumedRecord;

/// The maximum number of bytes that one batch may decompress to.
const UNPACKED_BYTES_MAX: usize = 512 << 20;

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
    batches: Batches,
    current: Option<CurrentBatch>,
    /// The next batch, if the [`BatchOpener`] callback has postponed it.
    postponed: Option<(BatchHeader, Bytes)>,
    /// The offset after the last record that was handed out or skipped.
    pub(crate) position: i64,
    /// Aborted transactions that begin at a later offset: first offset and producer id.
    aborted: VecDeque<(i64, i64)>,
    /// Ids of producers with an aborted transaction at the current position.
    aborting: BTreeSet<i64>,
}

struct CurrentBatch {
    records: RecordIter,
    next_offset: i64,
    leader_epoch: i32,
    timestamp_type: TimestampType,
}

impl FetchedRecords {
    /// `bytes` were fetched from `position` on. `aborted` has first offsets and producer ids; it is empty for
    /// `read_uncommitted`.
    pub(crate) fn new(
        topic: Str,
        partition: i32,
        bytes: &Bytes,
        position: i64,
        mut aborted: Vec<(i64, i64)>,
    ) -> FetchedRecords {
        aborted.sort_unstable();
        FetchedRecords {
            topic,
            partition,
            batches: batches(bytes),
            current: None,
            postponed: None,
            position,
            aborted: aborted.into(),
            aborting: BTreeSet::new(),
        }
    }

    /// Returns the next record; `None` at the end of the bytes.
    #[cfg(test)]
    pub(crate) fn next_record(&mut self) -> Result<Option<ConsumedRecord>, BatchError> {
        self.next_record_by(&mut open_batch)
    }

    /// Whether the last call stopped at a batch that the [`BatchOpener`] callback has postponed.
    pub(crate) fn is_postponed(&self) -> bool {
        self.postponed.is_some()
    }

    /// Returns the next record, and decompresses batches with `open`. Returns `None` at the end of the bytes, and also if `open`
    /// postpones the next batch.
    pub(crate) fn next_record_by(
        &mut self,
        open: BatchOpener<'_>,
    ) -> Result<Option<ConsumedRecord>, BatchError> {
        loop {
            let Some(current) = &mut self.current else {
                let Some((header, bytes)) = self.next_batch()? else { return Ok(None) };
                let Some(records) = open(&header, &bytes)? else {
                    self.postponed = Some((header, bytes));
                    return Ok(None);
                };
                self.current = Some(CurrentBatch {
                    records,
                    next_offset: header.next_offset(),
                    leader_epoch: header.partition_leader_epoch,
                    timestamp_type: header.timestamp_type(),
                });
                continue;
            };
            match current.records.next() {
                None => {
                    self.position = self.position.max(current.next_offset);
                    self.current = None;
                }
                Some(record) => {
                    let record = record?;
                    if record.offset < self.position {
                        continue;
                    }
                    self.position = record.offset + 1;
                    return Ok(Some(ConsumedRecord {
                        topic: self.topic.clone(),
                        partition: self.partition,
                        offset: record.offset,
                        timestamp: record.timestamp,
                        timestamp_type: current.timestamp_type,
                        leader_epoch: current.leader_epoch,
                        key: record.key,
                        value: record.value,
                        headers: record.headers,
                    }));
                }
            }
        }
    }

    /// The next batch with records to hand out.
    fn next_batch(&mut self) -> Result<Option<(BatchHeader, Bytes)>, BatchError> {
        if let Some(postponed) = self.postponed.take() {
            return Ok(Some(postponed));
        }
        loop {
            let (header, bytes) = match self.batches.next() {
                None => return Ok(None),
                // The last batch may be incomplete, because brokers cut a fetch response at its size limit.
                Some(Err(BatchError::Truncated { .. })) => return Ok(None),
                Some(batch) => batch?,
            };
            if header.last_offset() < self.position {
                continue;
            }
            verify_crc(&bytes)?;
            while self.aborted.front().is_some_and(|(first, _)| *first <= header.last_offset()) {
                self.aborting.extend(self.aborted.pop_front().map(|(_, producer)| producer));
            }
            if header.is_control() {
                if matches!(first_of(&header, &bytes), Ok(Some(ControlRecord::Abort(_)))) {
                    self.aborting.remove(&header.producer_id);
                }
                self.position = self.position.max(header.next_offset());
                continue;
            }
            if header.is_transactional() && self.aborting.contains(&header.producer_id) {
                self.position = self.position.max(header.next_offset());
                continue;
            }
            return Ok(Some((header, bytes)));
        }
    }
}

#[cfg(test)]
mod tests;
