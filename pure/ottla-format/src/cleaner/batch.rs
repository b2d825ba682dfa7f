//! Compacts one batch as Kafka's log cleaner does. It does no I/O.
//!
//! A batch keeps its offsets, its producer's sequence and its codec. A tombstone or transaction marker that could be removed first
//! gets a delete horizon (KIP-534). Only a cleaning pass after that time removes it, so that consumers have time to see it. A
//! *round* is one pass of the log cleaner over a log.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_protocol::records::{
    BATCH_HEADER_SIZE, BatchBuilder, BatchError, BatchHeader, BatchOptions, Compression, RecordRef,
    RecordRefs, decompress,
};

use super::key_map::KeyMap;
use super::transactions::TransactionTrack;
use crate::index::AbortedTransaction;
use crate::producers::end_marker;

/// The newest batch of a producer that may still write. It must stay, even without records: a replica that reads the log
/// learns the producer's sequence and epoch from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastBatch {
    /// The last offset of the producer's newest data batch. `None` if the producer's current epoch has only a transaction marker.
    pub last_offset: Option<i64>,
    pub epoch: i16,
}

/// Rules of one round.
pub struct CleaningRules {
    /// The last offset of each key, up to `mapped_end`.
    pub keys: KeyMap,
    /// The key map covers only the offsets below this one. Later records are always kept.
    pub mapped_end: i64,
    /// The offset after the last record that this round may change. The batch that ends there is kept, even if empty, so that its
    /// offsets do not look like missing files.
    pub round_end: i64,
    pub now_ms: i64,
    pub delete_retention_ms: i64,
    /// Limit for a decompressed batch.
    pub unpacked_bytes_max: usize,
    /// By producer id.
    pub last_batches: BTreeMap<i64, LastBatch>,
}

/// Result for one batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CleanedBatch {
    Unchanged,
    Removed,
    Rewritten(Bytes),
}

impl CleaningRules {
    /// Cleans a batch with a valid checksum. Also returns the aborted transaction that ends with it, if readers still
    /// need to know about it.
    ///
    /// # Errors
    /// If its records cannot be read.
    pub fn clean(
        &self,
        header: &BatchHeader,
        batch: &Bytes,
        transactions: &mut TransactionTrack,
    ) -> Result<(CleanedBatch, Option<AbortedTransaction>), String> {
        let as_text = |error: BatchError| error.to_string();
        if !header.is_control() {
            let is_aborted = transactions.pass_data(header);
            let cleaned = if is_aborted {
                self.without_records(header)
            } else {
                self.clean_data(header, batch).map_err(as_text)?
            };
            return Ok((cleaned, None));
        }
        let marker = end_marker(header, batch).map_err(|error| error.to_string())?;
        let fate = transactions.pass_marker(header, marker);
        let horizon_ms = header.delete_horizon_ms();
        let cleaned = if !fate.is_obsolete {
            CleanedBatch::Unchanged
        } else if horizon_ms.is_some_and(|horizon_ms| horizon_ms <= self.now_ms)
            || header.records_count == 0
        {
            self.without_records(header)
        } else if horizon_ms.is_some() {
            CleanedBatch::Unchanged
        } else {
            let records: Result<Vec<_>, _> =
                RecordRefs::new(header, &batch[BATCH_HEADER_SIZE..]).collect();
            let horizon_ms = Some(self.new_horizon_ms());
            let rebuilt = records.and_then(|records| rebuild(header, &records, horizon_ms));
            CleanedBatch::Rewritten(rebuilt.map_err(as_text)?)
        };
        Ok((cleaned, fate.indexed))
    }

    fn clean_data(&self, header: &BatchHeader, batch: &Bytes) -> Result<CleanedBatch, BatchError> {
        let codec = header.compression()?;
        let packed = &batch[BATCH_HEADER_SIZE..];
        let unpacked = match codec {
            Compression::None => None,
            _ if header.records_count == 0 => None,
            codec => Some(decompress(codec, packed, self.unpacked_bytes_max)?),
        };
        let body = unpacked.as_deref().unwrap_or(packed);
        let horizon_ms = header.delete_horizon_ms();
        let keeps_tombstones = horizon_ms.is_none_or(|horizon_ms| self.now_ms < horizon_ms);
        let mut kept = Vec::new();
        let mut has_tombstone = false;
        for record in RecordRefs::new(header, body) {
            let record = record?;
            if self.keeps(&record, keeps_tombstones) {
                has_tombstone |= record.value.is_none();
                kept.push(record);
            }
        }
        if kept.is_empty() {
            return Ok(self.without_records(header));
        }
        // Unlike in Kafka, a tombstone gets its delete horizon only in the round that also removes the key's older values.
        let is_mapped = header.last_offset() < self.mapped_end;
        let needs_horizon = has_tombstone && horizon_ms.is_none() && is_mapped;
        if kept.len() == header.records_count.max(0) as usize && !needs_horizon {
            return Ok(CleanedBatch::Unchanged);
        }
        let horizon_ms = if needs_horizon { Some(self.new_horizon_ms()) } else { horizon_ms };
        Ok(CleanedBatch::Rewritten(rebuild(header, &kept, horizon_ms)?))
    }

    fn keeps(&self, record: &RecordRef<'_>, keeps_tombstones: bool) -> bool {
        if record.offset >= self.mapped_end {
            return true;
        }
        let Some(key) = record.key else { return false };
        !self.keys.is_replaced(key, record.offset) && (record.value.is_some() || keeps_tombstones)
    }

    /// Removes a batch that has no records left, or keeps only its header if that is still needed.
    fn without_records(&self, header: &BatchHeader) -> CleanedBatch {
        let last = self.last_batches.get(&header.producer_id);
        let is_last = header.has_producer_id()
            && last.is_some_and(|last| match last.last_offset {
                Some(offset) => header.last_offset() == offset,
                None => header.is_control() && header.producer_epoch == last.epoch,
            });
        if !is_last && header.next_offset() != self.round_end {
            return CleanedBatch::Removed;
        }
        if header.records_count == 0 {
            return CleanedBatch::Unchanged;
        }
        CleanedBatch::Rewritten(Bytes::copy_from_slice(&header.without_records()))
    }

    fn new_horizon_ms(&self) -> i64 {
        self.now_ms.saturating_add(self.delete_retention_ms)
    }
}

/// Rebuilds the batch with only `records`. Offsets, producer fields and codec stay the same.
///
/// Fails if the records' offsets are out of order. Nothing has checked them if the batch came from a leader or from Kafka's files.
fn rebuild(
    header: &BatchHeader,
    records: &[RecordRef<'_>],
    horizon_ms: Option<i64>,
) -> Result<Bytes, BatchError> {
    let mut builder = BatchBuilder::new(BatchOptions {
        base_offset: header.base_offset,
        leader_epoch: header.partition_leader_epoch,
        compression: header.compression().unwrap_or(Compression::None),
        level: None,
        timestamp_type: header.timestamp_type(),
        log_append_time: header.max_timestamp,
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        transactional: header.is_transactional(),
        control: header.is_control(),
        delete_horizon_ms: horizon_ms,
    });
    for record in records {
        if record.offset <= builder.last_offset() || record.offset > header.last_offset() {
            return Err(BatchError::InvalidRecord("its offset is out of order"));
        }
        let headers: Vec<_> = record.headers().collect();
        let timestamp = record.timestamp;
        let headers = headers.into_iter();
        builder.push_at(record.offset, timestamp, record.key, record.value, headers);
    }
    builder.keep_last_offset(header.last_offset());
    Ok(builder.build())
}

#[cfg(test)]
mod tests;
