//! AlterShareGroupOffsets (key 91): v0. Gives partitions of a share group without members new start offsets, and forgets
//! their deliveries (KIP-932). Creates a missing group.

use std::sync::Arc;

use ottla_coordinator::group::share::command::{ShareGroupCommand, StartOffsets};
use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition,
    AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use ottla_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};

use crate::api::context::RequestContext;
use crate::api::share_groups::{check_change, error_of, failures_by_topic};
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let altered = alter(node, request).await;
    let (error_code, error_message) = error_of(altered.as_ref().err());
    AlterShareGroupOffsetsResponse {
        error_code,
        error_message,
        responses: altered.unwrap_or_default(),
        ..Default::default()
    }
}

async fn alter<E: Env>(
    node: &Node<E>,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<AlteredTopic>, Refusal> {
    let image = node.metadata.image();
    check_change(&image, &request.group_id)?;
    node.coordinators.shares.prepare(node.identity.node_id).await?;
    let mut starts = StartOffsets::new();
    for topic in &request.topics {
        let Some(known) = image.topics.get(&topic.topic_name) else { continue };
        for asked in topic
            .partitions
            .iter()
            .filter(|asked| known.partitions.get(&asked.partition_index).is_some())
        {
            starts.entry(known.id).or_default().insert(asked.partition_index, asked.start_offset);
        }
    }
    let command = ShareGroupCommand::AlterOffsets(starts.clone());
    let answers = node.coordinators.share_groups.change(&request.group_id, command).await?;
    let failures = failures_by_topic(answers);
    let unknown = Refusal::new(ErrorCode::UnknownTopicOrPartition, "The partition does not exist.");
    let topics = request.topics.into_iter().map(|topic| {
        let topic_id = image.topics.id_of(&topic.topic_name).unwrap_or_default();
        // A topic counts as changed only if all of its partitions were changed.
        let failure = failures.get(&topic_id).and_then(Option::as_ref);
        let partitions = topic.partitions.iter().map(|asked| {
            let partition_index = asked.partition_index;
            let exists =
                starts.get(&topic_id).is_some_and(|starts| starts.contains_key(&partition_index));
            let (error_code, error_message) =
                error_of(if exists { failure } else { Some(&unknown) });
            AlteredPartition { partition_index, error_code, error_message, ..Default::default() }
        });
        AlteredTopic {
            partitions: partitions.collect(),
            topic_name: topic.topic_name,
            topic_id,
            ..Default::default()
        }
    });
    Ok(topics.collect())
}
