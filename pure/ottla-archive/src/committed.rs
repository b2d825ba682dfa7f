//! Separates the committed records of one partition from the others. A first pass over all batches learns the outcome of each
//! transaction.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_protocol::records::control::{ControlRecord, first_of};
use ottla_protocol::records::{BatchError, BatchHeader, Record, batches, records};

use crate::decisions::UNPACKED_BYTES_MAX;

#[derive(Debug, Clone, Default)]
pub struct TransactionOutcomes {
    /// The first offset of each producer's open transaction.
    open: BTreeMap<i64, i64>,
    /// The producer id, the first offset and the marker's offset of each aborted transaction.
    aborted: BTreeSet<(i64, i64, i64)>,
}

impl TransactionOutcomes {
    /// # Errors
    /// If a marker cannot be read.
    pub fn learn(&mut self, chunk: &Bytes) -> Result<(), BatchError> {
        for batch in batches(chunk) {
            let (header, batch) = batch?;
            let producer = header.producer_id;
            match outcome(&header, &batch)? {
                Some(commits) => {
                    let first = self.open.remove(&producer).filter(|_| !commits);
                    self.aborted.extend(first.map(|first| (producer, first, header.base_offset)));
                }
                None if opens(&header) => {
                    self.open.entry(producer).or_insert(header.base_offset);
                }
                None => {}
            }
        }
        Ok(())
    }

    /// Notes that offsets from `offset` on are lost. They may have held the marker of any open transaction. So each such
    /// transaction counts as aborted; otherwise it would get the outcome of its producer's next one.
    pub fn lose(&mut self, offset: i64) {
        let open = std::mem::take(&mut self.open);
        self.aborted.extend(open.into_iter().map(|(producer, first)| (producer, first, offset)));
    }

    /// The committed records of a batch from the offset `start` on. An open transaction counts as aborted.
    ///
    /// # Errors
    /// If they cannot be read.
    pub fn records(
        &self,
        (header, batch): (&BatchHeader, &Bytes),
        start: i64,
    ) -> Result<Vec<Record>, BatchError> {
        let producer = header.producer_id;
        let offset = header.base_offset;
        let is_void = || {
            let last = self.aborted.range(..=(producer, offset, i64::MAX)).next_back();
            last.is_some_and(|(id, _, marker)| *id == producer && offset < *marker)
                || self.open.get(&producer).is_some_and(|first| *first <= offset)
        };
        if header.is_control() || header.is_transactional() && is_void() {
            return Ok(Vec::new());
        }
        let all = records(header, batch, UNPACKED_BYTES_MAX)?;
        all.filter(|record| !record.as_ref().is_ok_and(|one| one.offset < start)).collect()
    }
}

/// Whether a batch has records of a transaction.
pub(crate) fn opens(header: &BatchHeader) -> bool {
    header.is_transactional() && header.has_producer_id() && !header.is_control()
}

/// Returns whether a transaction marker is a commit, or `None` if the batch is not a marker.
pub(crate) fn outcome(header: &BatchHeader, batch: &Bytes) -> Result<Option<bool>, BatchError> {
    Ok(match first_of(header, batch)? {
        Some(ControlRecord::Commit(_)) => Some(true),
        Some(ControlRecord::Abort(_)) => Some(false),
        _ => None,
    })
}
