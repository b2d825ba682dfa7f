//! OffsetForLeaderEpoch (key 23): v2-4. Returns the end offset of a leader epoch, or -1 if the epoch is unknown.
//! Consumers detect with it that records which they have read were truncated (KIP-320).

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use ottla_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::named_topic::led_partition;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let topics = request.topics.iter().map(|topic| {
        let answer = |asked| answer(node, &topic.topic, asked);
        OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            partitions: topic.partitions.iter().map(answer).collect(),
            ..OffsetForLeaderTopicResult::default()
        }
    });
    OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }
}

fn answer<E: Env>(node: &Node<E>, topic: &Str, asked: &OffsetForLeaderPartition) -> EpochEndOffset {
    let found = find(node, topic, asked);
    let (leader_epoch, end_offset) = *found.as_ref().unwrap_or(&(-1, -1));
    EpochEndOffset {
        error_code: found.err().map_or(0, ErrorCode::code),
        partition: asked.partition,
        leader_epoch,
        end_offset,
        ..EpochEndOffset::default()
    }
}

fn find<E: Env>(
    node: &Node<E>,
    topic: &Str,
    asked: &OffsetForLeaderPartition,
) -> Result<(i32, i64), ErrorCode> {
    let partition = led_partition(node, topic, asked.partition, asked.current_leader_epoch)?;
    partition.end_of_epoch(asked.leader_epoch, &partition.log.offsets())
}
