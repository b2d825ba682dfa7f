//! DescribeQuorum (key 55): v0-2. Returns the voters and observers of the metadata quorum and their log end offsets
//! (KIP-595).
//!
//! - NOT_LEADER_OR_FOLLOWER if this node does not lead the quorum.
//! - v1+ (KIP-836): times of the last fetch and of the last time the replica had caught up. v2+ (KIP-853): directory
//!   ids and endpoints.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::Uuid;
use ottla_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

/// First version with directory ids and endpoints.
const WITH_DIRECTORIES: i16 = 2;
/// Silence after which an observer that is not registered counts as removed. Live ones fetch twice a second.
const REMOVED_AFTER_MS: i64 = 3_000;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    let mut response = node.raft.describe(&request);
    let image = node.metadata.image();
    leave_out_removed(&mut response, node.env.wall_ms(), |id| image.brokers.get(id).is_some());
    in_version(response, context.version)
}

/// Leaves out observers that are silent and not registered: they were removed from the cluster.
fn leave_out_removed(
    response: &mut DescribeQuorumResponse,
    now_ms: i64,
    is_registered: impl Fn(i32) -> bool,
) {
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.observers.retain(|observer| {
            is_registered(observer.replica_id)
                || now_ms - observer.last_fetch_timestamp < REMOVED_AFTER_MS
        });
    }
}

/// Removes the fields that `version` does not have. They could not be encoded.
fn in_version(mut response: DescribeQuorumResponse, version: i16) -> DescribeQuorumResponse {
    if version < WITH_DIRECTORIES {
        response.nodes.clear();
        let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        for partition in partitions {
            let replicas = partition.current_voters.iter_mut().chain(&mut partition.observers);
            replicas.for_each(|replica| replica.replica_directory_id = Uuid::default());
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use ottla_protocol::encode_to_bytes;
    use ottla_protocol::messages::describe_quorum_response::{
        Node, PartitionData, ReplicaState, TopicData,
    };

    use super::*;

    #[test]
    fn a_removed_node_is_not_listed() {
        let observer = |replica_id, last_fetch_timestamp| ReplicaState {
            replica_id,
            last_fetch_timestamp,
            ..ReplicaState::default()
        };
        // Observer 4 has just started and is not registered yet.
        let observers = vec![observer(2, 1_000), observer(3, 1_000), observer(4, 9_500)];
        let partition = PartitionData { observers, ..PartitionData::default() };
        let topic = TopicData { partitions: vec![partition], ..TopicData::default() };
        let mut response = DescribeQuorumResponse { topics: vec![topic], ..Default::default() };
        leave_out_removed(&mut response, 10_000, |id| id == 3);
        let listed: Vec<i32> =
            response.topics[0].partitions[0].observers.iter().map(|o| o.replica_id).collect();
        assert_eq!(listed, [3, 4]);
    }

    #[test]
    fn answers_can_be_encoded_in_every_version() {
        let replica =
            ReplicaState { replica_directory_id: Uuid([7; 16]), ..ReplicaState::default() };
        let partition = PartitionData {
            current_voters: vec![replica.clone()],
            observers: vec![replica],
            ..PartitionData::default()
        };
        let topic = TopicData { partitions: vec![partition], ..TopicData::default() };
        let response = DescribeQuorumResponse {
            topics: vec![topic],
            nodes: vec![Node::default()],
            ..DescribeQuorumResponse::default()
        };
        for version in 0..=2 {
            let answer = in_version(response.clone(), version);
            assert!(encode_to_bytes(&answer, version).is_ok(), "version {version}");
        }
        assert_eq!(in_version(response.clone(), 2), response);
    }
}
