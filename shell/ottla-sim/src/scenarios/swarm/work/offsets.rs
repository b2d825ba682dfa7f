//! Reads a group's committed offsets with raw OffsetFetch requests.

use ottla_client::TopicPartition;
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::OffsetFetchRequest;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};

use super::caller::RawClient;

/// The newest version that names topics by name.
const OFFSET_FETCH_NEWEST: i16 = 9;

/// The committed offset, or -1. `None` if an open transaction may change it, or the node does not know it.
pub(super) async fn committed<E: Env>(
    caller: &mut RawClient<E>,
    node: i32,
    group: &Str,
    partition: &TopicPartition,
) -> Option<i64> {
    let topic = OffsetFetchRequestTopics {
        name: partition.topic.clone(),
        partition_indexes: vec![partition.partition],
        ..OffsetFetchRequestTopics::default()
    };
    let asked = OffsetFetchRequestGroup {
        group_id: group.clone(),
        topics: Some(vec![topic]),
        ..OffsetFetchRequestGroup::default()
    };
    let request = OffsetFetchRequest {
        groups: vec![asked],
        require_stable: true,
        ..OffsetFetchRequest::default()
    };
    let answer = caller.call(node, &request, OFFSET_FETCH_NEWEST).await?;
    let group = answer.groups.into_iter().next().filter(|group| group.error_code == 0)?;
    let found = group.topics.into_iter().next()?.partitions.into_iter().next()?;
    (found.error_code == 0).then_some(found.committed_offset)
}
