//! Tracks the transactions of a log while the cleaner reads it from front to back. It does no I/O.
//!
//! The records of aborted transactions are removed at once. A marker stays as long as its transaction has records in the log,
//! because consumers need it to know where the transaction ends.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::records::BatchHeader;

use crate::index::AbortedTransaction;
use crate::producers::EndMarker;

/// An aborted transaction that spans the cleaner's current position.
struct OpenAborted {
    transaction: AbortedTransaction,
    has_records: bool,
}

/// State of the transactions at the reader's position.
pub struct TransactionTrack {
    /// In order of their first offset.
    aborted: Vec<AbortedTransaction>,
    /// Index of the first aborted transaction that begins after the reader's position.
    next: usize,
    /// By producer id.
    open_aborted: BTreeMap<i64, OpenAborted>,
    /// The ids of the producers whose current transaction has records that the cleaner keeps, because it is not known to be
    /// aborted.
    committed: BTreeSet<i64>,
}

/// What the log cleaner needs to know to keep or remove a transaction marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MarkerRetention {
    /// The transaction has no records any more.
    pub is_obsolete: bool,
    /// The aborted transaction that the index must keep.
    pub indexed: Option<AbortedTransaction>,
}

impl TransactionTrack {
    /// The state before the first batch. `aborted` has all aborted transactions of the log.
    pub fn new(mut aborted: Vec<AbortedTransaction>) -> TransactionTrack {
        aborted.sort_by_key(|one| one.first_offset);
        let open_aborted = BTreeMap::new();
        let committed = BTreeSet::new();
        TransactionTrack { aborted, next: 0, open_aborted, committed }
    }

    /// Processes a data batch. Returns whether its transaction was aborted.
    pub fn pass_data(&mut self, header: &BatchHeader) -> bool {
        self.advance(header);
        if !header.is_transactional() {
            return false;
        }
        if let Some(open) = self.open_aborted.get_mut(&header.producer_id) {
            open.has_records = true;
            return true;
        }
        self.committed.insert(header.producer_id);
        false
    }

    /// Processes a control batch. `marker` is its content if it is a transaction marker.
    pub fn pass_marker(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
    ) -> MarkerRetention {
        self.advance(header);
        let kept = |indexed| MarkerRetention { is_obsolete: false, indexed };
        match marker {
            // The control batch has no transaction marker. Either the cleaner has already emptied it, or it is another kind of
            // control batch.
            None => MarkerRetention { is_obsolete: header.records_count == 0, indexed: None },
            Some(EndMarker { commit: true, .. }) => {
                let has_records = self.committed.remove(&header.producer_id);
                MarkerRetention { is_obsolete: !has_records, indexed: None }
            }
            Some(EndMarker { commit: false, .. }) => {
                // The aborted-transaction index may have dropped a transaction below the log start offset, so its records were kept
                // as if committed. Keep the marker too, or the transaction would look open.
                let is_forgotten = self.committed.remove(&header.producer_id);
                match self.open_aborted.remove(&header.producer_id) {
                    Some(open) if open.has_records => kept(Some(open.transaction)),
                    _ if is_forgotten => kept(None),
                    _ => MarkerRetention { is_obsolete: true, indexed: None },
                }
            }
        }
    }

    /// Opens the aborted transactions that begin before the end of this batch. Those that ended before the batch are skipped.
    fn advance(&mut self, header: &BatchHeader) {
        // The marker may have been in a segment that is missing.
        let has_ended = |open: &OpenAborted| open.transaction.last_offset < header.base_offset;
        if self.open_aborted.get(&header.producer_id).is_some_and(has_ended) {
            self.open_aborted.remove(&header.producer_id);
        }
        while let Some(transaction) = self.aborted.get(self.next).copied() {
            if transaction.first_offset > header.last_offset() {
                return;
            }
            self.next += 1;
            if transaction.last_offset >= header.base_offset {
                let open = OpenAborted { transaction, has_records: false };
                if self.open_aborted.get(&transaction.producer_id).is_none_or(has_ended) {
                    self.open_aborted.insert(transaction.producer_id, open);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::records::{BatchBuilder, BatchOptions, batches};

    use super::*;

    #[test]
    fn an_aborted_transaction_ends_without_its_marker_and_keeps_it_without_its_index_entry() {
        let options = BatchOptions { producer_id: 7, transactional: true, ..Default::default() };
        let mut batch = BatchBuilder::new(options);
        batch.push_at(0, 0, None, None, std::iter::empty());
        let (header, _) = batches(&batch.build()).next().unwrap().unwrap();
        let aborted = AbortedTransaction {
            producer_id: 7,
            first_offset: 0,
            last_offset: 5,
            last_stable_offset: 6,
        };
        let mut track = TransactionTrack::new(vec![aborted]);
        let passed =
            [0, 6].map(|base_offset| track.pass_data(&BatchHeader { base_offset, ..header }));
        assert_eq!(passed, [true, false]);
        // The index does not know the second transaction.
        let abort = Some(EndMarker { commit: false, coordinator_epoch: 0 });
        let mut obsolete = |base_offset| {
            track.pass_marker(&BatchHeader { base_offset, ..header }, abort).is_obsolete
        };
        assert_eq!([obsolete(7), obsolete(8)], [false, true]);
    }
}
