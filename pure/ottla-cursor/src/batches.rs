//! Splits the records of a fetch response into batches, and tells which of them are committed.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};
use ottla_protocol::records::control::{ControlRecord, first_of};
use ottla_protocol::records::{BatchError, BatchHeader, Record, legacy, records};

use crate::position::Fingerprint;

/// The whole batches of one partition in a response, in order. They stay compressed, and their CRCs are checked. The first may begin
/// below the offset that was asked for. After an error there are no further batches.
#[derive(Debug)]
pub struct FetchedBatches {
    rest: Bytes,
    aborts: AbortFilter,
}

/// One entry of a log.
#[derive(Debug)]
pub enum FetchedBatch {
    Batch {
        header: BatchHeader,
        bytes: Bytes,
        /// False for transaction markers, and for the batches of the transactions that the response lists as aborted.
        is_committed: bool,
    },
    /// A message in a format from before Kafka 0.11, for [`legacy::messages`].
    Legacy(Bytes),
}

impl FetchedBatches {
    pub fn new(records: Bytes, aborted: &[AbortedTransaction]) -> FetchedBatches {
        FetchedBatches { rest: records, aborts: AbortFilter::new(aborted) }
    }

    pub fn of(answer: &PartitionData) -> FetchedBatches {
        let aborted = answer.aborted_transactions.as_deref().unwrap_or_default();
        FetchedBatches::new(answer.records.clone().unwrap_or_default(), aborted)
    }

    /// Whether no bytes are left.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// The bytes that are left, unchecked.
    pub fn into_bytes(self) -> Bytes {
        self.rest
    }

    fn split_off(&mut self) -> Result<Option<FetchedBatch>, BatchError> {
        let Some([.., a, b, c, d]) = self.rest.first_chunk::<LENGTH_END>() else { return Ok(None) };
        let length = i32::from_be_bytes([*a, *b, *c, *d]);
        let size = usize::try_from(length).map_err(|_| BatchError::InvalidLength(length.into()))?;
        // Brokers cut a response at its size limit, so the last batch may be incomplete.
        if LENGTH_END + size > self.rest.len() {
            return Ok(None);
        }
        let bytes = self.rest.split_to(LENGTH_END + size);
        if legacy::is_legacy(&bytes) {
            return Ok(Some(FetchedBatch::Legacy(bytes)));
        }
        let header = BatchHeader::parse(&bytes)?;
        header.verify_crc(&bytes)?;
        let is_committed = !self.aborts.is_aborted(&header, &bytes)? && !header.is_control();
        Ok(Some(FetchedBatch::Batch { header, bytes, is_committed }))
    }
}

impl Iterator for FetchedBatches {
    type Item = Result<FetchedBatch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.split_off().inspect_err(|_| self.rest.clear()).transpose()
    }
}

/// Follows the aborted transactions through the batches of one response.
#[derive(Debug)]
pub struct AbortFilter {
    /// The aborted transactions that begin at a later offset: first offset and producer id.
    later: VecDeque<(i64, i64)>,
    /// The producers that have an aborted transaction at the last batch.
    aborting: BTreeSet<i64>,
}

impl AbortFilter {
    pub fn new(aborted: &[AbortedTransaction]) -> AbortFilter {
        let mut later =
            Vec::from_iter(aborted.iter().map(|one| (one.first_offset, one.producer_id)));
        later.sort_unstable();
        AbortFilter { later: later.into(), aborting: BTreeSet::new() }
    }

    /// Whether a batch has records of an aborted transaction. It must be called for all batches, in order.
    ///
    /// # Errors
    /// If the batch may be the transaction's marker, and cannot be read.
    pub fn is_aborted(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<bool, BatchError> {
        while self.later.front().is_some_and(|(first, _)| *first <= header.last_offset()) {
            self.aborting.extend(self.later.pop_front().map(|(_, producer)| producer));
        }
        if !self.aborting.contains(&header.producer_id) {
            return Ok(false);
        }
        if header.is_control() && matches!(first_of(header, batch)?, Some(ControlRecord::Abort(_)))
        {
            self.aborting.remove(&header.producer_id);
        }
        Ok(header.is_transactional() && !header.is_control())
    }
}

/// The committed records from offset `from` on, and the offset after the response's last batch.
///
/// # Errors
/// If a batch is damaged.
pub fn committed_records(
    answer: &PartitionData,
    from: i64,
) -> Result<(Vec<Record>, i64), BatchError> {
    let mut found = Vec::new();
    let mut next = from;
    for batch in FetchedBatches::of(answer) {
        let batch = batch?;
        if let FetchedBatch::Batch { header, is_committed, .. } = &batch {
            next = next.max(header.next_offset());
            if !is_committed {
                continue;
            }
        }
        batch.read_into(&mut found)?;
    }
    next = found.last().map_or(next, |last| next.max(last.offset.saturating_add(1)));
    found.retain(|record| record.offset >= from);
    Ok((found, next))
}

impl FetchedBatch {
    /// Whether the batch has another record at this offset than the one with this fingerprint.
    pub(crate) fn contradicts(
        &self,
        offset: i64,
        fingerprint: Fingerprint,
        is_compacted: bool,
    ) -> Result<bool, BatchError> {
        match (fingerprint, self) {
            (Fingerprint::Record(fingerprint), _) => {
                let mut records = Vec::new();
                self.read_into(&mut records)?;
                Ok(records
                    .iter()
                    .any(|one| one.offset == offset && one.fingerprint() != fingerprint))
            }
            (Fingerprint::Batch { leader_epoch, crc }, FetchedBatch::Batch { header, .. }) => {
                // Each replica of a compacted topic rewrites its batches at its own time, so their CRCs prove nothing.
                let is_rewritten = is_compacted
                    || header.records_count <= header.last_offset_delta
                    || header.delete_horizon_ms().is_some();
                let is_same = header.last_offset() == offset
                    && header.partition_leader_epoch == leader_epoch
                    && (header.crc == crc || is_rewritten);
                Ok((header.base_offset..=header.last_offset()).contains(&offset) && !is_same)
            }
            (Fingerprint::Batch { .. }, FetchedBatch::Legacy(_)) => Ok(false),
        }
    }

    /// Decodes all records, also those of markers and aborted transactions.
    fn read_into(&self, found: &mut Vec<Record>) -> Result<(), BatchError> {
        match self {
            FetchedBatch::Batch { header, bytes, .. } => {
                for record in records(header, bytes, UNPACKED_BYTES_MAX)? {
                    found.push(record?);
                }
            }
            FetchedBatch::Legacy(bytes) => {
                for message in legacy::messages(bytes, UNPACKED_BYTES_MAX)? {
                    let legacy::LegacyMessage { offset, timestamp, key, value, .. } = message;
                    found.push(Record { offset, timestamp, key, value, headers: Vec::new() });
                }
            }
        }
        Ok(())
    }
}

/// The largest size of a batch's records after decompression.
pub const UNPACKED_BYTES_MAX: usize = 512 << 20;
/// A batch begins with its offset and its length.
const LENGTH_END: usize = 12;
