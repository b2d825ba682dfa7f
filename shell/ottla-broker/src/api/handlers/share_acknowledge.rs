//! ShareAcknowledge (key 79): v1-2. Accepts, releases or rejects records that a member of a share group holds (KIP-932),
//! and answers once the share coordinator has stored that. v2 also renews locks (KIP-1222). Epoch -1 closes the session.

use ottla_env::Env;
use ottla_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use ottla_protocol::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use ottla_protocol::private_fields::{FailureReason, LeaseField, NoFailure};
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_queue::AckRange;

use crate::api::context::RequestContext;
use crate::api::nodes::NodeAddress;
use crate::api::share_call::{AcksByPartition, NO_LEADER, ShareCall, by_topic, error_of};
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let refused = |error: ErrorCode| ShareAcknowledgeResponse {
        error_code: error.code(),
        ..Default::default()
    };
    answer(node, context, request).await.unwrap_or_else(refused)
}

async fn answer<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, ErrorCode> {
    let names = (request.group_id, request.member_id);
    let call = ShareCall::begin(node, context, ApiKey::ShareAcknowledge, names)?;
    let epoch = request.share_session_epoch;
    let turn = match LeaseField::among(&request.unknown_tagged_fields) {
        Some(lease) => call.lease(lease, Vec::new(), node.env.now())?,
        None => {
            node.queues.with_sessions(|sessions| sessions.resume(&call.key, epoch, &[], &[]))?
        }
    };
    let mut acks = AcksByPartition::new();
    for topic in request.topics {
        for partition in topic.partitions {
            let ranges = partition.acknowledgement_batches.into_iter().map(|batch| AckRange {
                first: batch.first_offset,
                last: batch.last_offset,
                types: batch.acknowledge_types,
                reason: FailureReason::among(&batch.unknown_tagged_fields)
                    .map(|field| field.reason),
                is_no_failure: NoFailure::is_among(&batch.unknown_tagged_fields),
            });
            acks.entry((topic.topic_id, partition.partition_index)).or_default().extend(ranges);
        }
    }
    let outcomes = call.acknowledge(turn.holder, acks, request.is_renew_ack);
    if turn.is_final {
        node.queues.close(&call.key);
    }
    let mut partitions = Vec::with_capacity(outcomes.len());
    let mut addresses = Vec::new();
    for (id, outcome) in outcomes {
        let (error_code, error_message) = error_of(outcome.wait().await);
        let (leader_id, leader_epoch) =
            call.leader(id, error_code, &mut addresses).unwrap_or(NO_LEADER);
        let current_leader = LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() };
        let partition_index = id.1;
        let answer = PartitionData {
            partition_index,
            error_code,
            error_message,
            current_leader,
            ..Default::default()
        };
        partitions.push((id, answer));
    }
    let topic = |(topic_id, partitions)| ShareAcknowledgeTopicResponse {
        topic_id,
        partitions,
        ..Default::default()
    };
    let endpoint = |NodeAddress { id, host, port, rack, .. }| NodeEndpoint {
        node_id: id,
        host,
        port,
        rack,
        ..Default::default()
    };
    Ok(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: node.queues.lock_ms(&call.key.group),
        responses: by_topic(partitions).map(topic).collect(),
        node_endpoints: addresses.into_iter().map(endpoint).collect(),
        ..Default::default()
    })
}
