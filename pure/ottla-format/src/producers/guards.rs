//! Checks that a transaction is open before its first records are appended (KIP-890). Without this, late records of an ended
//! transaction would open one that nobody ends, and `read_committed` consumers could not read past it.
//!
//! Only the transaction coordinator knows which transactions are open, so the broker has to ask it. A verification guard, as in
//! Kafka, proves that nothing was appended for the producer in this partition since the broker asked.

use std::collections::BTreeMap;

use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;
use ottla_protocol::records::BatchHeader;

use super::{EndMarker, ProducerState, Producers, SequenceError};
use crate::lazy::Empty;

/// The maximum number of producers whose transactions are being verified at the same time. When it is reached, all guards are
/// dropped, and those transactions must be verified again.
const GUARDS_MAX: usize = 10_000;

/// Proof that the coordinator was asked about a producer, and that the producer has appended nothing since.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerificationGuard(u64);

/// Rule for batches of transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TransactionRule {
    /// No verification.
    #[default]
    Any,
    /// Records must belong to the transaction that is open in this partition, or come with the producer's guard.
    Open(Option<VerificationGuard>),
    /// Like `Open`, for transaction version 2, where each transaction begins with sequence 0. A partition that does not know the
    /// producer can thus detect that earlier records are missing.
    OpenFromZero(Option<VerificationGuard>),
    /// A marker must have a newer epoch than the producer, or the same epoch while no transaction is open. Any other marker has
    /// arrived late, and would wrongly end the producer's next transaction.
    NewerMarker,
}

/// The guards of one partition, by producer id. They are not replicated.
#[derive(Debug, Default)]
pub struct VerificationGuards {
    last: u64,
    by_producer: BTreeMap<i64, VerificationGuard>,
}

impl Empty for VerificationGuards {
    const EMPTY: &'static VerificationGuards =
        &VerificationGuards { last: 0, by_producer: BTreeMap::new() };
}

impl VerificationGuards {
    /// Returns the producer's guard. Creates one if it has none.
    pub fn begin(&mut self, producer_id: i64) -> VerificationGuard {
        if self.by_producer.len() >= GUARDS_MAX {
            self.by_producer.clear();
        }
        let last = &mut self.last;
        *self.by_producer.entry(producer_id).or_insert_with(|| {
            *last += 1;
            VerificationGuard(*last)
        })
    }

    /// Ends the producer's guard, because something was appended for it, or the check has failed.
    pub fn end(&mut self, producer_id: i64) {
        self.by_producer.remove(&producer_id);
    }

    /// Checks a batch of a transaction.
    pub fn check(
        &self,
        producers: &Producers,
        batch: &BatchHeader,
        marker: Option<EndMarker>,
        rule: TransactionRule,
    ) -> Result<(), SequenceError> {
        let state = producers.get(batch.producer_id);
        let (fits, reason) = match rule {
            TransactionRule::OpenFromZero(Some(_))
                if state.is_none() && batch.base_sequence != 0 =>
            {
                (false, (ErrorCode::OutOfOrderSequenceNumber, "the first sequence must be 0"))
            }
            TransactionRule::Open(guard) | TransactionRule::OpenFromZero(guard)
                if marker.is_none() && batch.is_transactional() =>
            {
                let known = self.by_producer.get(&batch.producer_id);
                let is_guarded = guard.is_some() && known == guard.as_ref();
                let fits = is_guarded || has_open_transaction(state, batch.producer_epoch);
                let refusal = match guard {
                    // The guard is no longer valid, perhaps because the marker of the previous transaction was appended meanwhile.
                    // The producer retries, and its transaction is verified again.
                    Some(_) => (
                        ErrorCode::NotEnoughReplicas,
                        "its transaction may have ended since it was checked",
                    ),
                    None => (
                        ErrorCode::InvalidTxnState,
                        "the partition is not part of an open transaction",
                    ),
                };
                (fits, refusal)
            }
            TransactionRule::NewerMarker
                if marker.is_some() && !planted(Plant::LateMarkerAccepted) =>
            {
                let fits = state.is_none_or(|state| {
                    batch.producer_epoch > state.epoch
                        || batch.producer_epoch == state.epoch && state.transaction_start.is_none()
                });
                (
                    fits,
                    (ErrorCode::InvalidProducerEpoch, "the marker is older than the transaction"),
                )
            }
            _ => return Ok(()),
        };
        let (code, reason) = reason;
        match fits {
            true => Ok(()),
            false => Err(SequenceError {
                code,
                message: format!("Producer {}: {reason}", batch.producer_id),
            }),
        }
    }
}

/// Whether the producer has an open transaction in this epoch.
pub fn has_open_transaction(state: Option<&ProducerState>, epoch: i16) -> bool {
    state.is_some_and(|state| state.epoch == epoch && state.transaction_start.is_some())
}

#[cfg(test)]
mod tests;
