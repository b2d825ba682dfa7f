//! OffsetDelete (key 47): v0. Deletes committed offsets of topics to which the group is not subscribed (KIP-496).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_env::Env;
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    mut request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let image = node.metadata.image();
    let mut unknown = Vec::new();
    for topic in &mut request.topics {
        let known = image.topics.get(&topic.name);
        let exists = |index| known.is_some_and(|topic| topic.partitions.get(&index).is_some());
        let missing = topic.partitions.iter().filter(|p| !exists(p.partition_index));
        let missing = missing.map(|partition| OffsetDeleteResponsePartition {
            partition_index: partition.partition_index,
            error_code: ErrorCode::UnknownTopicOrPartition.code(),
        });
        let partitions: Vec<_> = missing.collect();
        if !partitions.is_empty() {
            unknown.push(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions });
        }
        topic.partitions.retain(|partition| exists(partition.partition_index));
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
    let group_id = request.group_id.clone();
    let asked = node
        .coordinators
        .groups
        .ask(&group_id, |token| ShardCommand::OffsetDelete { token, request });
    let mut response = match asked.await {
        Ok(GroupReply::OffsetDelete(response)) => response,
        Ok(_) => return failed(ErrorCode::UnknownServerError),
        Err(error) => return failed(error),
    };
    if response.error_code == ErrorCode::None.code() {
        merge(&mut response, unknown);
    }
    response
}

/// Adds the unknown partitions to the coordinator's response, so that it has each topic once.
fn merge(response: &mut OffsetDeleteResponse, unknown: Vec<OffsetDeleteResponseTopic>) {
    let topics = &mut response.topics;
    let names = topics.iter().map(|topic| topic.name.clone());
    let mut places: BTreeMap<Str, usize> = names.zip(0..).collect_map();
    for topic in unknown {
        let place = *places.entry(topic.name.clone()).or_insert(topics.len());
        match topics.get_mut(place) {
            Some(known) => known.partitions.extend(topic.partitions),
            None => topics.push(topic),
        }
    }
}

fn failed(error: ErrorCode) -> OffsetDeleteResponse {
    OffsetDeleteResponse { error_code: error.code(), ..Default::default() }
}
