//! DescribeProducers (key 61): v0. Returns the state that a partition keeps for each idempotent producer (KIP-664).

use std::sync::Arc;

use ottla_env::Env;
use ottla_metadata::topic_name;
use ottla_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use ottla_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::log;
use crate::node::Node;

/// Start offset of a transaction if none is open.
const NONE: i64 = -1;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let topics = request.topics.iter().map(|topic| {
        let describe = |index: &i32| describe(node, &topic.name, *index);
        TopicResponse {
            name: topic.name.clone(),
            partitions: topic.partition_indexes.iter().map(describe).collect(),
            ..TopicResponse::default()
        }
    });
    DescribeProducersResponse { topics: topics.collect(), ..Default::default() }
}

fn describe<E: Env>(node: &Node<E>, topic: &Str, partition_index: i32) -> PartitionResponse {
    let mut response =
        PartitionResponse { partition_index, error_message: None, ..Default::default() };
    match node.partitions.partition(topic, partition_index) {
        // Followers answer too: a tool asks each replica about transactions that nobody has ended.
        Some(partition) => match partition.check_replica() {
            Ok(()) => {
                let producers = partition.log.producers();
                response.active_producers = producers.iter().map(producer).collect();
            }
            Err(error) => response.error_code = error.code(),
        },
        None => {
            let code = match topic_name::validate(topic) {
                Ok(()) => ErrorCode::UnknownTopicOrPartition,
                Err(_) => ErrorCode::InvalidTopicException,
            };
            response.error_code = code.code();
            let message = format!(
                "This broker has no replica of partition {partition_index} of topic {topic}."
            );
            response.error_message = Some(Str::from(message));
        }
    }
    response
}

fn producer((producer_id, state): &(i64, log::ProducerState)) -> ProducerState {
    ProducerState {
        producer_id: *producer_id,
        producer_epoch: state.epoch.into(),
        last_sequence: state.batches.last().map_or(-1, |batch| batch.last_sequence),
        last_timestamp: state.last_timestamp,
        coordinator_epoch: state.coordinator_epoch,
        current_txn_start_offset: state.transaction_start.unwrap_or(NONE),
        ..ProducerState::default()
    }
}
