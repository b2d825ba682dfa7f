//! Adds partitions to a transaction, or checks that it has them.

use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Str};

use crate::machine::{RequestToken, TransactionalProducer};
use crate::txn::command::TransactionReply;
use crate::txn::step::{TransactionStep, check_completed, current};
use crate::txn::transaction::{Transaction, TransactionPartitions, TransactionState};

/// A producer's request about partitions.
pub(crate) struct PartitionsRequest {
    pub(crate) token: RequestToken,
    pub(crate) id: Str,
    pub(crate) producer: TransactionalProducer,
    pub(crate) partitions: TransactionPartitions,
}

/// Adds partitions to the transaction. Adding the first partition begins the transaction.
pub(crate) fn add(step: &mut TransactionStep, asked: &PartitionsRequest, client_version: i16) {
    let outcome = try_add(step, asked, client_version);
    reply(step, asked, |_, _| outcome.err().unwrap_or(ErrorCode::None));
}

fn try_add(
    step: &mut TransactionStep,
    asked: &PartitionsRequest,
    client_version: i16,
) -> Result<(), ErrorCode> {
    check_completed(step.transactions, &asked.id)?;
    let known = current(step.transactions, &asked.id, asked.producer)?;
    let is_open = known.state == TransactionState::Ongoing;
    let keeps = is_open && !planted(Plant::EarlierPartitionsForgotten);
    let mut partitions = if keeps { known.partitions.clone() } else { Default::default() };
    // Skip topics without partitions. Such a topic need not exist, and its name would be written again with every later change.
    for (topic, added) in asked.partitions.iter().filter(|(_, added)| !added.is_empty()) {
        let of_topic: &mut Vec<i32> = partitions.entry(topic.clone()).or_default();
        of_topic.extend(added);
        of_topic.sort_unstable();
        of_topic.dedup();
    }
    if is_open && partitions == known.partitions {
        return Ok(());
    }
    let now_ms = step.now.wall_ms;
    let next = Transaction {
        state: TransactionState::Ongoing,
        partitions,
        last_update_ms: now_ms,
        start_ms: if is_open { known.start_ms } else { now_ms },
        client_version,
        ..known.clone()
    };
    step.update(&asked.id, &next);
    Ok(())
}

/// Answers the leader of a partition before it appends the first records of a transaction.
pub(crate) fn verify(step: &mut TransactionStep, asked: &PartitionsRequest) {
    let transactions = step.transactions;
    match current(transactions, &asked.id, asked.producer) {
        Err(error) => reply(step, asked, |_, _| error),
        Ok(known) if known.state.is_prepared() => {
            reply(step, asked, |_, _| ErrorCode::ConcurrentTransactions);
        }
        Ok(known) => reply(step, asked, |topic, partition| {
            let is_open = known.state == TransactionState::Ongoing;
            match is_open && known.has_partition(topic, partition) {
                true => ErrorCode::None,
                false => ErrorCode::TransactionAbortable,
            }
        }),
    }
}

fn reply(
    step: &mut TransactionStep,
    asked: &PartitionsRequest,
    outcome: impl Fn(&Str, i32) -> ErrorCode,
) {
    let partitions = asked.partitions.iter().flat_map(|(topic, partitions)| {
        partitions.iter().map(|index| (topic.clone(), *index, outcome(topic, *index)))
    });
    let partitions = partitions.collect();
    step.complete(asked.token, TransactionReply::Partitions(partitions));
}
