//! AddPartitionsToTxn (key 24): v0-5. A producer of the older protocol names the partitions of its transaction before it
//! writes to them (v0-3). Brokers check or add partitions for their clients (v4+, KIP-890).
//!
//! If a client names an unknown partition, the others get OPERATION_NOT_ATTEMPTED and none is added.

use std::sync::Arc;

use ottla_coordinator::{
    TransactionCommand, TransactionPartitions, TransactionReply, TransactionalProducer,
};
use ottla_env::Env;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use ottla_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::transaction::fenced_error;
use crate::drivers::transactions::membership::{all_known, by_partition};
use crate::node::Node;

/// First version for brokers.
pub(in crate::api) const BROKER_VERSION: i16 = 4;
/// First version that knows PRODUCER_FENCED.
const FENCED_VERSION: i16 = 2;
/// The `transaction.version` that is assumed for requests from brokers. Brokers add partitions only for clients of that version.
const BROKER_PROTOCOL: i16 = 2;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if context.version < BROKER_VERSION {
        let results_by_topic_v3_and_below = add_for_client(node, context.version, request).await;
        return AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() };
    }
    let mut results_by_transaction = Vec::with_capacity(request.transactions.len());
    for transaction in request.transactions {
        let transactional_id = transaction.transactional_id.clone();
        let topic_results = add_for_broker(node, transaction).await;
        let result =
            AddPartitionsToTxnResult { transactional_id, topic_results, ..Default::default() };
        results_by_transaction.push(result);
    }
    AddPartitionsToTxnResponse { results_by_transaction, ..Default::default() }
}

async fn add_for_client<E: Env>(
    node: &Arc<Node<E>>,
    version: i16,
    request: AddPartitionsToTxnRequest,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topics = request.v3_and_below_topics;
    let image = node.metadata.image();
    let exists = |topic: &Str, index: i32| {
        image.topics.get(topic).is_some_and(|known| known.partitions.get(&index).is_some())
    };
    let all_exist = topics.iter().all(|t| t.partitions.iter().all(|index| exists(&t.name, *index)));
    if !all_exist {
        return results(&topics, |topic, index| match exists(topic, index) {
            true => ErrorCode::OperationNotAttempted,
            false => ErrorCode::UnknownTopicOrPartition,
        });
    }
    let id = request.v3_and_below_transactional_id;
    let producer = TransactionalProducer {
        id: request.v3_and_below_producer_id,
        epoch: request.v3_and_below_producer_epoch,
    };
    let error =
        node.coordinators.membership.add_for_client(&id, producer, &by_topic(&topics)).await;
    let error = fenced_error(error, version >= FENCED_VERSION);
    results(&topics, |_, _| error)
}

async fn add_for_broker<E: Env>(
    node: &Arc<Node<E>>,
    transaction: AddPartitionsToTxnTransaction,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let AddPartitionsToTxnTransaction { transactional_id: id, verify_only, topics, .. } =
        transaction;
    let epoch = transaction.producer_epoch;
    let producer_id = transaction.producer_id;
    let producer = TransactionalProducer { id: producer_id, epoch };
    let partitions = by_topic(&topics);
    if !verify_only && !all_known(&node.metadata.image(), &partitions) {
        return results(&topics, |_, _| ErrorCode::UnknownTopicOrPartition);
    }
    let command = |token| match verify_only {
        true => {
            TransactionCommand::VerifyPartitions { token, id: id.clone(), producer, partitions }
        }
        false => TransactionCommand::AddPartitions {
            token,
            id: id.clone(),
            producer,
            partitions,
            client_version: BROKER_PROTOCOL,
        },
    };
    match node.coordinators.transactions.ask(&id, command).await {
        Ok(TransactionReply::Partitions(outcomes)) => {
            let outcomes = by_partition(&outcomes);
            results(&topics, |topic, index| {
                let found = outcomes.get(&(topic.as_str(), index)).copied();
                found.unwrap_or(ErrorCode::UnknownServerError)
            })
        }
        Ok(_) => results(&topics, |_, _| ErrorCode::UnknownServerError),
        Err(error) => results(&topics, |_, _| error),
    }
}

fn by_topic(topics: &[AddPartitionsToTxnTopic]) -> TransactionPartitions {
    let mut partitions = TransactionPartitions::new();
    for topic in topics {
        // A reference into the request would keep the whole request in memory.
        partitions.entry(topic.name.detach()).or_default().extend(&topic.partitions);
    }
    partitions
}

pub(in crate::api) fn results(
    topics: &[AddPartitionsToTxnTopic],
    outcome: impl Fn(&Str, i32) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let result = |topic: &AddPartitionsToTxnTopic| {
        let partitions = topic.partitions.iter().map(|index| AddPartitionsToTxnPartitionResult {
            partition_index: *index,
            partition_error_code: outcome(&topic.name, *index).code(),
            ..Default::default()
        });
        AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: partitions.collect(),
            ..Default::default()
        }
    };
    topics.iter().map(result).collect()
}
