//! Adds the members to a survey, which is a snapshot of all groups with their lag. Each type of group has its own describe request.

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest, share_group_describe_response, streams_group_describe_response,
};
use ottla_trees::IndirectSort;

use super::{GroupOverview, GroupSurvey};
use crate::admin::groups::{consumer_description, description};
use crate::admin::{Admin, GroupMember, PartitionLag};
use crate::topic_partition::TopicPartition;

impl<E: Env> Admin<E> {
    pub(super) async fn add_members(&self, survey: &mut GroupSurvey) {
        let of =
            |kind| move |group: &GroupOverview| group.is(kind) && group.listing.state != "Empty";
        let requests = survey.requests(of("classic"), |groups| DescribeGroupsRequest {
            groups,
            ..Default::default()
        });
        for (broker, answer) in self.round(requests, &mut survey.failed).await {
            for found in answer.groups {
                let Some(group) = survey.answered(&found.group_id, found.error_code) else {
                    continue;
                };
                let found = description(found, broker);
                (group.assignor, group.members) = (found.protocol, found.members);
            }
        }
        let requests = survey.requests(of("consumer"), |group_ids| ConsumerGroupDescribeRequest {
            group_ids,
            ..Default::default()
        });
        for (broker, answer) in self.round(requests, &mut survey.failed).await {
            for found in answer.groups {
                let Some(group) = survey.answered(&found.group_id, found.error_code) else {
                    continue;
                };
                let found = consumer_description(found, broker);
                (group.assignor, group.members) = (found.protocol, found.members);
            }
        }
        let requests = survey.requests(of("share"), |group_ids| ShareGroupDescribeRequest {
            group_ids,
            ..Default::default()
        });
        for (_, answer) in self.round(requests, &mut survey.failed).await {
            for found in answer.groups {
                let Some(group) = survey.answered(&found.group_id, found.error_code) else {
                    continue;
                };
                (group.members, group.assignor) = (share_members(&found), found.assignor_name);
            }
        }
        let requests = survey.requests(of("streams"), |group_ids| StreamsGroupDescribeRequest {
            group_ids,
            ..Default::default()
        });
        for (_, answer) in self.round(requests, &mut survey.failed).await {
            for found in answer.groups {
                let Some(group) = survey.answered(&found.group_id, found.error_code) else {
                    continue;
                };
                group.members = streams_members(&found);
                group.assignor = found.assignor_name.unwrap_or_default();
            }
        }
        survey.groups.iter_mut().for_each(GroupOverview::add_assignments);
    }
}

impl GroupOverview {
    /// Records which member reads each partition, adds the assigned partitions that have no committed offset, and sorts the
    /// partitions.
    fn add_assignments(&mut self) {
        for (at, member) in self.members.iter().enumerate() {
            let rows = member.assignment.iter();
            self.partitions.extend(rows.map(|one| PartitionLag::new(one.clone(), None, Some(at))));
        }
        // The sort is stable, so the row with the offset comes first.
        self.partitions.indirect_sort_by(|one, other| one.partition.cmp(&other.partition));
        self.partitions.dedup_by(|later, first| {
            let is_same = later.partition == first.partition;
            if is_same {
                first.member = first.member.or(later.member);
            }
            is_same
        });
    }
}

fn share_members(group: &share_group_describe_response::DescribedGroup) -> Vec<GroupMember> {
    let members = group.members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        GroupMember {
            member_id: member.member_id.clone(),
            instance_id: None,
            client_id: member.client_id.clone(),
            host: member.client_host.clone(),
            assignment: topics.flat_map(|one| named(&one.topic_name, &one.partitions)).collect(),
        }
    });
    members.collect()
}

/// Converts the members of a streams group. A task reads one partition of each input topic of its subtopology.
fn streams_members(group: &streams_group_describe_response::DescribedGroup) -> Vec<GroupMember> {
    let parts =
        || group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    let members = group.members.iter().map(|member| {
        let mut assignment = Vec::new();
        for tasks in &member.assignment.active_tasks {
            for part in parts().filter(|part| part.subtopology_id == tasks.subtopology_id) {
                let repartitioned = part.repartition_source_topics.iter().map(|topic| &topic.name);
                let inputs = part.source_topics.iter().chain(repartitioned);
                assignment.extend(inputs.flat_map(|topic| named(topic, &tasks.partitions)));
            }
        }
        GroupMember {
            member_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.client_host.clone(),
            assignment,
        }
    });
    members.collect()
}

fn named(topic: &Str, indexes: &[i32]) -> impl Iterator<Item = TopicPartition> {
    indexes.iter().map(move |index| TopicPartition::new(topic, *index))
}
