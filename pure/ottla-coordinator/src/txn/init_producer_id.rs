//! InitProducerId with a transactional id. Fences the producer that used the id before (KIP-98, KIP-360).

use std::collections::BTreeMap;

use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Str};

use crate::machine::{RequestToken, TransactionalProducer};
use crate::txn::command::TransactionReply;
use crate::txn::end;
use crate::txn::step::{TransactionStep, check_completed};
use crate::txn::transaction::{
    EPOCH_MAX, NO_PRODUCER_ID, Transaction, TransactionState, is_exhausted,
};

/// An InitProducerId request with a transactional id.
pub(crate) struct NewProducer {
    pub(crate) token: RequestToken,
    pub(crate) id: Str,
    pub(crate) timeout_ms: i32,
    pub(crate) current: Option<TransactionalProducer>,
    pub(crate) fresh_producer_id: Option<i64>,
}

pub(crate) fn init_producer_id(step: &mut TransactionStep, request: &NewProducer) {
    let reply = match try_init(step, request) {
        Ok(Some(producer)) => TransactionReply::Producer(Ok(producer)),
        Ok(None) => TransactionReply::NeedsProducerId,
        Err(error) => TransactionReply::Producer(Err(error)),
    };
    step.complete(request.token, reply);
}

/// Returns the new producer. `None` if it needs an unused producer id.
fn try_init(
    step: &mut TransactionStep,
    request: &NewProducer,
) -> Result<Option<TransactionalProducer>, ErrorCode> {
    let NewProducer { id, timeout_ms, current, fresh_producer_id, .. } = request;
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    if *timeout_ms <= 0 || *timeout_ms > step.settings.timeout_max_ms {
        return Err(ErrorCode::InvalidTransactionTimeout);
    }
    let now_ms = step.now.wall_ms;
    let Some(known) = step.transactions.get(id) else {
        let Some(producer_id) = *fresh_producer_id else { return Ok(None) };
        let first = Transaction::new(producer_id, *timeout_ms, now_ms);
        step.update(id, &first);
        step.soft.set_replaced_epoch(id, None);
        return Ok(Some(first.producer()));
    };
    check_completed(step.transactions, id)?;
    let replaced_epoch = step.soft.replaced_epochs.get(id).copied();
    if current.is_some_and(|producer| !may_continue(known, replaced_epoch, producer)) {
        return Err(ErrorCode::ProducerFenced);
    }
    if known.state == TransactionState::Ongoing {
        // Abort the open transaction first. The client retries, and then gets the epoch after that of the abort markers.
        step.fence(id, known, current.is_none());
        return Err(ErrorCode::ConcurrentTransactions);
    }
    let is_retry = current.is_some_and(|producer| producer != known.producer());
    let mut next = Transaction {
        state: TransactionState::Empty,
        partitions: BTreeMap::new(),
        timeout_ms: *timeout_ms,
        last_update_ms: now_ms,
        start_ms: -1,
        ..known.clone()
    };
    if is_retry && known.producer_epoch != EPOCH_MAX {
        // A retry keeps the current epoch. Either the response to the first attempt was lost, or an abort has bumped the epoch; no
        // other producer has that epoch.
    } else if known.is_epoch_exhausted() {
        let Some(producer_id) = *fresh_producer_id else { return Ok(None) };
        next.previous_producer_id = known.producer_id;
        next.producer_id = producer_id;
        next.producer_epoch = 0;
    } else if !planted(Plant::SuccessorSharesEpoch) {
        next.producer_epoch += 1;
    }
    step.update(id, &next);
    step.soft.set_replaced_epoch(id, current.map(|producer| producer.epoch));
    Ok(Some(next.producer()))
}

/// Whether a producer may reinitialize and get a new epoch (KIP-360): it is the current producer, or it missed the response that
/// bumped its epoch. A producer that still has the previous producer id, whose epochs ran out, may continue only if its epoch is
/// `replaced_epoch`, because it may have been fenced.
fn may_continue(
    known: &Transaction,
    replaced_epoch: Option<i16>,
    producer: TransactionalProducer,
) -> bool {
    let had_previous_id = known.previous_producer_id != NO_PRODUCER_ID
        && producer.id == known.previous_producer_id
        && is_exhausted(producer.epoch);
    // With the protocol of KIP-890, the stored record shows which epoch the last commit or abort replaced, so this also works after
    // a coordinator failover.
    let has_ended =
        matches!(known.state, TransactionState::CompleteCommit | TransactionState::CompleteAbort);
    producer == known.producer()
        || has_ended && end::is_retry(known, producer)
        || (producer.id == known.producer_id || had_previous_id)
            && Some(producer.epoch) == replaced_epoch
}
