//! `TransactionStep`: the context that all transaction transitions share while one command is handled.

use std::collections::BTreeMap;

use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Str};

use crate::machine::{Completion, RequestToken, TransactionalProducer};
use crate::now::Now;
use crate::settings::TransactionSettings;
use crate::txn::command::{DueMarkers, TransactionDecision, TransactionReply, TransactionUndo};
use crate::txn::records;
use crate::txn::soft::TransactionSoftState;
use crate::txn::transaction::{Transaction, TransactionState};

/// The replicated state, time and limits, and the decision as it is built.
pub(crate) struct TransactionStep<'a> {
    pub(crate) now: Now,
    pub(crate) settings: &'a TransactionSettings,
    pub(crate) transactions: &'a BTreeMap<Str, Transaction>,
    pub(crate) soft: &'a mut TransactionSoftState,
    pub(crate) decision: TransactionDecision,
}

impl TransactionStep<'_> {
    pub(crate) fn complete(&mut self, token: RequestToken, reply: TransactionReply) {
        self.decision.completions.push(Completion { token, reply });
    }

    /// Appends the new state of a transactional id, and schedules the markers if the state is PrepareCommit or PrepareAbort. Call
    /// it before changing the id's in-memory state, which it saves for an undo.
    pub(crate) fn update(&mut self, id: &Str, next: &Transaction) {
        self.decision.records.push(records::encode(id, next));
        self.decision.undo = Some(TransactionUndo {
            id: id.clone(),
            replaced_epoch: self.soft.replaced_epochs.get(id).copied(),
            timeout_check: self.soft.timeout_check,
        });
        if next.state.is_prepared() {
            self.decision.effects.push(due_markers(id, next));
        }
        if next.state == TransactionState::Ongoing && self.soft.timeout_check.is_none() {
            self.soft.timeout_check = Some(self.now.mono_ms + self.settings.timeout_check_ms);
        }
    }

    /// Aborts an open transaction, and fences its producer with the next epoch. Unless a new producer `replaces` it, the fenced
    /// producer may continue with InitProducerId.
    pub(crate) fn fence(&mut self, id: &Str, open: &Transaction, replaces: bool) {
        let epoch = open.producer_epoch.saturating_add(1);
        self.update(id, &open.prepared(false, epoch, self.now.wall_ms));
        self.soft.set_replaced_epoch(id, (!replaces).then_some(open.producer_epoch));
    }
}

/// The markers for a transaction whose outcome is decided.
pub(crate) fn due_markers(id: &Str, transaction: &Transaction) -> DueMarkers {
    DueMarkers {
        id: id.clone(),
        producer: transaction.producer(),
        commit: transaction.state == TransactionState::PrepareCommit,
        partitions: transaction.partitions.clone(),
        client_version: transaction.client_version,
        is_repeat: false,
    }
}

/// Rejects requests while the markers of the last transaction are still being written. This check must come first, because the
/// producer may already use its next id or epoch (KAFKA-18660).
pub(crate) fn check_completed(
    transactions: &BTreeMap<Str, Transaction>,
    id: &Str,
) -> Result<(), ErrorCode> {
    match transactions.get(id).is_some_and(|known| known.state.is_prepared()) {
        true => Err(ErrorCode::ConcurrentTransactions),
        false => Ok(()),
    }
}

/// The state of a transactional id, or an error if `producer` is not its current producer.
pub(crate) fn current<'a>(
    transactions: &'a BTreeMap<Str, Transaction>,
    id: &Str,
    producer: TransactionalProducer,
) -> Result<&'a Transaction, ErrorCode> {
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let known = transactions.get(id).filter(|known| known.producer_id == producer.id);
    let known = known.ok_or(ErrorCode::InvalidProducerIdMapping)?;
    if known.producer_epoch != producer.epoch && !planted(Plant::ReplacedProducerHeard) {
        return Err(ErrorCode::ProducerFenced);
    }
    Ok(known)
}
