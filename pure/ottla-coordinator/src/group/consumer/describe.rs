//! ConsumerGroupDescribe: the members of a consumer group, with their current and their target partitions.

use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions as DescribedTopic,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::assign::preferred_assignor;
use super::group::ConsumerGroup;
use super::member::ConsumerMember;
use crate::group::hard::Hard;
use crate::settings::GroupSettings;

/// Types of members in the response.
const CLASSIC: i8 = 0;
const CONSUMER: i8 = 1;

pub(crate) fn describe(
    hard: &Hard,
    settings: &GroupSettings,
    image: &MetadataImage,
    group_ids: &[Str],
) -> Vec<DescribedGroup> {
    let describe_one = |group_id: &Str| {
        let Some(group) = hard.consumer_group(group_id) else {
            return missing(hard, group_id);
        };
        let members = group.members().map(|member| described(group, member, image));
        let assignor = preferred_assignor(group, &settings.consumer_assignors);
        DescribedGroup {
            group_id: group_id.clone(),
            group_state: Str::from(group.state().name()),
            group_epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            assignor_name: Str::from(assignor.name()),
            members: members.collect(),
            ..Default::default()
        }
    };
    group_ids.iter().map(describe_one).collect()
}

fn missing(hard: &Hard, group_id: &Str) -> DescribedGroup {
    let message = match hard.groups().contains_key(group_id) {
        true => format!("Group {group_id} is not a consumer group."),
        false => format!("Group {group_id} not found."),
    };
    DescribedGroup {
        error_code: ErrorCode::GroupIdNotFound.code(),
        error_message: Some(Str::from(message)),
        group_id: group_id.clone(),
        ..Default::default()
    }
}

fn described(group: &ConsumerGroup, member: &ConsumerMember, image: &MetadataImage) -> Member {
    let owned = member.assigned.iter().chain(&member.revoking);
    let owned = owned.map(|(topic, indexes)| (*topic, indexes.keys().copied().collect()));
    let target = group.target(&member.member_id);
    let target = target.iter().flat_map(|target| target.iter());
    let target = target.map(|(topic, indexes)| (*topic, indexes.iter().copied().collect()));
    Member {
        member_id: member.member_id.clone(),
        instance_id: member.instance_id.clone(),
        rack_id: member.rack_id.clone(),
        member_epoch: member.epoch,
        client_id: member.client.client_id.clone(),
        client_host: member.client.client_host.clone(),
        subscribed_topic_names: member.topics.iter().cloned().collect(),
        subscribed_topic_regex: Some(member.pattern.clone().unwrap_or_default()),
        assignment: assignment(image, owned),
        target_assignment: assignment(image, target),
        member_type: if member.classic.is_some() { CLASSIC } else { CONSUMER },
        ..Default::default()
    }
}

/// Partitions with the names of their topics. Deleted topics are left out. If a topic occurs twice, its partitions are merged.
fn assignment(
    image: &MetadataImage,
    partitions: impl Iterator<Item = (Uuid, Vec<i32>)>,
) -> Assignment {
    let mut topics: Vec<DescribedTopic> = Vec::new();
    for (topic_id, indexes) in partitions {
        let Some(topic) = image.topics.by_id(topic_id) else { continue };
        if let Some(known) = topics.iter_mut().find(|known| known.topic_id == topic_id) {
            known.partitions.extend(indexes);
            continue;
        }
        topics.push(DescribedTopic {
            topic_id,
            topic_name: topic.name.clone(),
            partitions: indexes,
            ..Default::default()
        });
    }
    Assignment { topic_partitions: topics, ..Default::default() }
}
