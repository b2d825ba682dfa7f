//! Transaction verification in Produce (KIP-890). Before a transaction's first records in a partition are appended, the coordinator
//! must confirm that the partition belongs to the transaction. Other requests pay nothing for this.

use std::collections::BTreeMap;

use ottla_coordinator::{TransactionPartitions, TransactionalProducer};
use ottla_env::Env;
use ottla_protocol::messages::produce_request::TopicProduceData;
use ottla_protocol::records::BatchHeader;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_replica_manager::PartitionKey;

use super::BY_ID;
use crate::api::context::RequestContext;
use crate::api::named_topic::NamedTopic;
use crate::drivers::transactions::membership::{Participation, by_partition, is_too_early};
use crate::log::{TransactionRule, VerificationGuard};
use crate::node::Node;

/// First version that knows TRANSACTION_ABORTABLE.
const ABORTABLE_VERSION: i16 = 11;
/// First version that adds partitions to the transaction.
const ADDING_VERSION: i16 = 12;

/// For each partition that this node led: the verification guard if the partition was new in the transaction, or the error for the
/// client.
type GuardOutcomes = BTreeMap<PartitionKey, Result<Option<VerificationGuard>, ErrorCode>>;

/// The coordinator's confirmations for the partitions of one request.
pub(super) struct Confirmed {
    outcomes: GuardOutcomes,
    version: i16,
}

impl Confirmed {
    /// The rule for the append of a transactional batch.
    pub(super) fn rule(&self, topic: Uuid, index: i32) -> Result<TransactionRule, ErrorCode> {
        match self.outcomes.get(&(topic, index)) {
            Some(outcome) if self.version >= ADDING_VERSION => {
                outcome.map(TransactionRule::OpenFromZero)
            }
            Some(outcome) => outcome.map(TransactionRule::Open),
            // This node became the leader after the coordinator was asked. The producer retries, and then the
            // coordinator is asked about this partition too.
            None => Err(ErrorCode::NotEnoughReplicas),
        }
    }
}

/// A partition whose records would be the first of a transaction.
struct NewPartition {
    topic: Str,
    place: PartitionKey,
    guard: VerificationGuard,
}

/// Asks the coordinator about the partitions in which the transaction has no records yet. Retries while the producer's previous
/// transaction is being completed. The markers of that transaction invalidate the verification guards, so each attempt takes new
/// ones.
pub(super) async fn confirm<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    transactional_id: &Str,
    topics: &[TopicProduceData],
) -> Confirmed {
    let mut patience = node.coordinators.membership.retry_backoff();
    loop {
        let confirmed = confirm_once(node, context, transactional_id, topics).await;
        let mut errors = confirmed.outcomes.values().filter_map(|outcome| outcome.as_ref().err());
        if errors.any(|error| is_too_early(*error)) && patience.pause().await {
            continue;
        }
        return confirmed;
    }
}

async fn confirm_once<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    transactional_id: &Str,
    topics: &[TopicProduceData],
) -> Confirmed {
    let mut outcomes = GuardOutcomes::new();
    let mut asked: Option<(TransactionalProducer, Vec<NewPartition>)> = None;
    for (producer, new) in new_partitions(node, context, topics, &mut outcomes) {
        let (first, partitions) = asked.get_or_insert_with(|| (producer, Vec::new()));
        // All transactional batches of a request must come from the same producer. Those of another producer are rejected.
        if *first == producer {
            partitions.push(new);
        } else {
            outcomes.insert(new.place, Err(ErrorCode::InvalidProducerIdMapping));
        }
    }
    let Some((producer, new)) = asked else {
        return Confirmed { outcomes, version: context.version };
    };
    let mut partitions = TransactionPartitions::new();
    for one in &new {
        partitions.entry(one.topic.clone()).or_default().push(one.place.1);
    }
    let participation = match context.version {
        ..ABORTABLE_VERSION => Participation::Checked { absent: ErrorCode::InvalidTxnState },
        ABORTABLE_VERSION => Participation::Checked { absent: ErrorCode::TransactionAbortable },
        ADDING_VERSION.. => Participation::Added,
    };
    let id = transactional_id.detach();
    let answered =
        node.coordinators.membership.check(&id, producer, partitions, participation).await;
    let answered = by_partition(&answered);
    for NewPartition { topic, place, guard } in new {
        let outcome = match answered.get(&(topic.as_str(), place.1)) {
            Some(ErrorCode::None) => Ok(Some(guard)),
            Some(error) => Err(*error),
            None => Err(ErrorCode::UnknownServerError),
        };
        if outcome.is_err() {
            let partition = node.partitions.topic_by_id(place.0);
            let partition = partition.and_then(|topic| topic.partition(place.1).cloned());
            if let Some(partition) = partition {
                partition.log.clear_verification(producer.id);
            }
        }
        outcomes.insert(place, outcome);
    }
    Confirmed { outcomes, version: context.version }
}

/// Returns the partitions on this node in which a transaction begins with this request. The other partitions that this node leads
/// need no verification, and get that outcome in `outcomes`.
fn new_partitions<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    topics: &[TopicProduceData],
    outcomes: &mut GuardOutcomes,
) -> Vec<(TransactionalProducer, NewPartition)> {
    let mut new = Vec::new();
    for data in topics {
        let named = match context.version {
            BY_ID.. => NamedTopic::Id(data.topic_id),
            _ => NamedTopic::Name(&data.name),
        };
        let Ok(topic) = named.on_node(node) else { continue };
        for data in &data.partition_data {
            let partition = topic.partition(data.index).filter(|partition| partition.is_leader());
            let Some(partition) = partition else { continue };
            let place = (topic.id, data.index);
            outcomes.insert(place, Ok(None));
            let header = data.records.as_ref().and_then(|records| BatchHeader::parse(records).ok());
            let header = header.filter(|h| h.is_transactional() && h.has_producer_id());
            let Some(header) = header else { continue };
            let id = header.producer_id;
            let epoch = header.producer_epoch;
            if let Some(guard) = partition.log.start_verification(id, epoch) {
                let partition = NewPartition { topic: topic.name.clone(), place, guard };
                new.push((TransactionalProducer { id, epoch }, partition));
            }
        }
    }
    new
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a partition that this node did not lead when the coordinator was asked gets a retriable error. Producers
    /// end their transaction after INVALID_TXN_STATE.
    #[test]
    fn partitions_that_nobody_asked_about_are_retried() {
        let outcomes = GuardOutcomes::from([((Uuid::ZERO, 0), Ok(None))]);
        let confirmed = Confirmed { outcomes, version: ABORTABLE_VERSION };
        assert_eq!(confirmed.rule(Uuid::ZERO, 0), Ok(TransactionRule::Open(None)));
        assert_eq!(confirmed.rule(Uuid::ZERO, 1), Err(ErrorCode::NotEnoughReplicas));
    }
}
