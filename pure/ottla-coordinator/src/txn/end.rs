//! EndTxn: decides the outcome of a transaction. The decision is final once its record is committed.

use ottla_protocol::{ErrorCode, Str};

use crate::machine::{RequestToken, TransactionalProducer};
use crate::txn::command::TransactionReply;
use crate::txn::step::{TransactionStep, check_completed, current};
use crate::txn::transaction::{
    BUMPING_VERSION, EPOCH_MAX, Transaction, TransactionState, is_exhausted,
};

/// A request to end a transaction.
pub(crate) struct EndRequest {
    pub(crate) token: RequestToken,
    pub(crate) id: Str,
    pub(crate) producer: TransactionalProducer,
    pub(crate) commit: bool,
    pub(crate) client_version: i16,
    pub(crate) fresh_producer_id: Option<i64>,
}

pub(crate) fn end(step: &mut TransactionStep, ending: &EndRequest) {
    let outcome = match ending.client_version {
        BUMPING_VERSION.. => end_and_bump(step, ending),
        _ => end_and_keep(step, ending).map(Some),
    };
    let reply = match outcome {
        Ok(Some(producer)) => TransactionReply::Producer(Ok(producer)),
        Ok(None) => TransactionReply::NeedsProducerId,
        Err(error) => TransactionReply::Producer(Err(error)),
    };
    step.complete(ending.token, reply);
}

/// The older protocol: the producer keeps its epoch.
fn end_and_keep(
    step: &mut TransactionStep,
    ending: &EndRequest,
) -> Result<TransactionalProducer, ErrorCode> {
    let known = current(step.transactions, &ending.id, ending.producer)?;
    check_completed(step.transactions, &ending.id)?;
    match known.state {
        TransactionState::Ongoing => {
            let next = known.prepared(ending.commit, known.producer_epoch, step.now.wall_ms);
            step.update(&ending.id, &Transaction { client_version: ending.client_version, ..next });
            Ok(ending.producer)
        }
        // The response was lost, and the client has retried the request.
        state if state == TransactionState::complete(ending.commit) => Ok(ending.producer),
        _ => Err(ErrorCode::InvalidTxnState),
    }
}

/// The newer protocol (KIP-890): the producer gets the next epoch, so that late requests of this transaction cannot
/// reach the next one. Returns `None` if it needs an unused producer id.
fn end_and_bump(
    step: &mut TransactionStep,
    ending: &EndRequest,
) -> Result<Option<TransactionalProducer>, ErrorCode> {
    let EndRequest { id, producer, commit, .. } = ending;
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    check_completed(step.transactions, id)?;
    let known = step.transactions.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
    let is_retry = is_retry(known, *producer);
    if known.producer_id != producer.id && !is_retry {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    let is_current = known.producer() == *producer;
    match known.state {
        TransactionState::Ongoing if is_current => bump(step, ending, known),
        // `EPOCH_MAX` is reserved for the coordinator's markers, so the client gets a new producer id.
        TransactionState::CompleteAbort
            if is_retry && !*commit && known.producer_epoch == EPOCH_MAX =>
        {
            bump(step, ending, known)
        }
        TransactionState::CompleteCommit | TransactionState::CompleteAbort if is_retry => {
            match known.state == TransactionState::complete(*commit) {
                true => Ok(Some(known.producer())),
                false => Err(ErrorCode::InvalidTxnState),
            }
        }
        TransactionState::Empty
        | TransactionState::CompleteCommit
        | TransactionState::CompleteAbort
            if is_current =>
        {
            // An abort of a transaction without partitions only bumps the epoch. Clients send it when they have had an error before
            // their first record.
            if *commit { Err(ErrorCode::InvalidTxnState) } else { bump(step, ending, known) }
        }
        _ => Err(ErrorCode::ProducerFenced),
    }
}

/// Whether a producer repeats the request that has raised its epoch.
pub(crate) fn is_retry(known: &Transaction, producer: TransactionalProducer) -> bool {
    let has_followed = known.producer_id == producer.id
        && producer.epoch.checked_add(1) == Some(known.producer_epoch);
    let has_new_id = known.previous_producer_id == producer.id
        && producer.epoch == EPOCH_MAX - 1
        && known.producer_epoch == 0;
    known.client_version >= BUMPING_VERSION && (has_followed || has_new_id)
}

fn bump(
    step: &mut TransactionStep,
    ending: &EndRequest,
    known: &Transaction,
) -> Result<Option<TransactionalProducer>, ErrorCode> {
    let mut next =
        known.prepared(ending.commit, known.producer_epoch.saturating_add(1), step.now.wall_ms);
    next.client_version = ending.client_version;
    let mut producer = next.producer();
    if is_exhausted(known.producer_epoch) {
        let Some(fresh) = ending.fresh_producer_id else { return Ok(None) };
        next.next_producer_id = fresh;
        producer = TransactionalProducer { id: fresh, epoch: 0 };
    }
    step.update(&ending.id, &next);
    step.soft.set_replaced_epoch(&ending.id, Some(ending.producer.epoch));
    Ok(Some(producer))
}

/// Completes a transaction whose markers are written. The call is ignored if it is about the markers of an earlier transaction.
pub(crate) fn markers_written(
    step: &mut TransactionStep,
    id: &Str,
    producer: TransactionalProducer,
    is_before_gap: bool,
) {
    let known = step.transactions.get(id);
    if let Some(known) = known.filter(|k| k.state.is_prepared() && k.producer() == producer) {
        let mut next = known.completed(step.now.wall_ms);
        if is_before_gap {
            next.exhaust_epochs();
        }
        step.update(id, &next);
    }
}
