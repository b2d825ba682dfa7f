//! DeleteShareGroupOffsets (key 92): v0. Deletes the state that a share group without members has for topics (KIP-932).

use std::sync::Arc;

use ottla_coordinator::group::share::command::ShareGroupCommand;
use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as ClearedTopic;
use ottla_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use ottla_trees::{CollectTree, IndirectSort};

use crate::api::context::RequestContext;
use crate::api::share_groups::{check_change, error_of, failures_by_topic};
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let deleted = delete(node, request).await;
    let (error_code, error_message) = error_of(deleted.as_ref().err());
    DeleteShareGroupOffsetsResponse {
        error_code,
        error_message,
        responses: deleted.unwrap_or_default(),
        ..Default::default()
    }
}

async fn delete<E: Env>(
    node: &Node<E>,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<ClearedTopic>, Refusal> {
    let image = node.metadata.image();
    check_change(&image, &request.group_id)?;
    let ids = request.topics.iter().filter_map(|topic| image.topics.id_of(&topic.topic_name));
    let command = ShareGroupCommand::DeleteOffsets(Some(ids.collect_set()));
    let failures =
        failures_by_topic(node.coordinators.share_groups.change(&request.group_id, command).await?);
    let unknown =
        Refusal::new(ErrorCode::UnknownTopicOrPartition, "The group has no offsets of this topic.");
    let topics = request.topics.into_iter().map(|topic| {
        let known =
            image.topics.id_of(&topic.topic_name).and_then(|id| failures.get_key_value(&id));
        let (error_code, error_message) =
            error_of(known.map_or(Some(&unknown), |(_, failure)| failure.as_ref()));
        let topic_id = known.map(|(id, _)| *id).unwrap_or_default();
        ClearedTopic {
            topic_name: topic.topic_name,
            topic_id,
            error_code,
            error_message,
            ..Default::default()
        }
    });
    let mut topics: Vec<ClearedTopic> = topics.collect();
    // As in Kafka, the topics with errors come last.
    topics.indirect_sort_by_key(|topic| topic.error_code != 0);
    Ok(topics)
}
