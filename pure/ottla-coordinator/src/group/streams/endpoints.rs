//! Lists the partitions that each member serves at its endpoint, for interactive queries.

use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, TopicPartition,
};

use super::group::StreamsGroup;
use super::layout::size_of;
use super::member::StreamsMember;
use super::task::{self, TaskRole};
use super::topology::AppTopology;

/// One entry for each member with an endpoint, even if threads share one. As in Kafka, the member that asks is last.
pub(super) fn all(
    group: &StreamsGroup,
    topology: &AppTopology,
    image: &MetadataImage,
    asking: &str,
) -> Vec<EndpointToPartitions> {
    let others = group.members.values().filter(|member| member.member_id != asking);
    let entries = others.chain(group.members.get(asking)).filter_map(|member| {
        let endpoint = member.profile.user_endpoint.as_ref()?;
        let host = endpoint.host.clone();
        let port = endpoint.port;
        Some(EndpointToPartitions {
            user_endpoint: Endpoint { host, port, ..Default::default() },
            active_partitions: partitions(member, TaskRole::Active, topology, image),
            standby_partitions: partitions(member, TaskRole::Standby, topology, image),
            ..Default::default()
        })
    });
    entries.collect()
}

/// The partitions that the member's tasks of this role read. An input may have fewer partitions than there are tasks.
fn partitions(
    member: &StreamsMember,
    role: TaskRole,
    topology: &AppTopology,
    image: &MetadataImage,
) -> Vec<TopicPartition> {
    let tasks = member.progress.assigned.iter().filter(|(_, held)| held.role == role);
    let mut topics = Vec::new();
    for (id, indexes) in task::by_subtopology(tasks.map(|(task, _)| task)) {
        for name in topology.parts.get(&id).into_iter().flat_map(|part| part.inputs()) {
            let size = size_of(image, name).unwrap_or(0);
            let partitions: Vec<i32> = indexes.iter().copied().filter(|i| *i < size).collect();
            if !partitions.is_empty() {
                topics.push(TopicPartition {
                    topic: name.clone(),
                    partitions,
                    ..Default::default()
                });
            }
        }
    }
    topics
}
