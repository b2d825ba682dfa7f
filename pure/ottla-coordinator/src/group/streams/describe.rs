//! StreamsGroupDescribe: the topology of a group, and its members with their current and their target tasks.

use std::collections::BTreeMap;

use ottla_protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member, Subtopology, TaskIds, TaskOffset,
    TopicInfo, Topology,
};
use ottla_protocol::{ErrorCode, Str};

use super::draft::{StreamsDraft, shortened};
use super::member::StreamsMember;
use super::sticky;
use super::task::{self, TaskKey, TaskRoles};
use super::topology::{AppTopology, InternalTopicPlan};
use crate::group::hard::Hard;
use crate::group::soft::LiveGroups;

pub(super) fn describe(groups: &LiveGroups, hard: &Hard, group_id: &Str) -> DescribedGroup {
    let Ok(mut draft) = StreamsDraft::open(groups, hard, group_id) else {
        return missing(hard, group_id);
    };
    let topology = draft.group.topology.clone().unwrap_or_default();
    let layout = draft.memory.layout(&topology, &groups.image).unwrap_or_default();
    let group = &draft.group;
    DescribedGroup {
        group_id: group_id.clone(),
        group_state: Str::from(group.state()),
        group_epoch: group.metadata.epoch,
        assignment_epoch: group.assignment_epoch,
        topology: Some(described_topology(&topology, &layout.sizes)),
        members: group.members.values().map(|member| described(&draft, member)).collect(),
        assignor_name: Some(Str::from(sticky::NAME)),
        ..Default::default()
    }
}

fn missing(hard: &Hard, group_id: &Str) -> DescribedGroup {
    let message = match hard.groups().contains_key(group_id) {
        true => format!("Group {group_id} is not a streams group."),
        false => format!("Group {group_id} not found."),
    };
    DescribedGroup {
        error_code: ErrorCode::GroupIdNotFound.code(),
        error_message: Some(shortened(&message)),
        group_id: group_id.clone(),
        ..Default::default()
    }
}

/// Internal topics without an entry in `sizes` are shown as the application has stated them.
fn described_topology(topology: &AppTopology, sizes: &BTreeMap<Str, i32>) -> Topology {
    let topic = |(name, plan): (&Str, &InternalTopicPlan)| TopicInfo {
        name: name.clone(),
        partitions: sizes.get(name).copied().unwrap_or(plan.partitions),
        replication_factor: plan.replication_factor,
        topic_configs: plan.configs.iter().map(|(key, value)| pair(key, value)).collect(),
        ..Default::default()
    };
    let parts = topology.parts.iter().map(|(id, part)| Subtopology {
        subtopology_id: id.clone(),
        source_topics: part.sources.iter().cloned().collect(),
        repartition_sink_topics: part.repartition_sinks.iter().cloned().collect(),
        state_changelog_topics: part.changelogs.iter().map(topic).collect(),
        repartition_source_topics: part.repartition_sources.iter().map(topic).collect(),
        ..Default::default()
    });
    Topology { epoch: topology.epoch, subtopologies: Some(parts.collect()), ..Default::default() }
}

fn described(draft: &StreamsDraft, member: &StreamsMember) -> Member {
    let StreamsMember { member_id, profile, progress } = member;
    let offsets = draft.memory.offsets.get(member_id).cloned().unwrap_or_default();
    let target = draft.group.targets.get(member_id).cloned().unwrap_or_default();
    Member {
        member_id: member_id.clone(),
        member_epoch: progress.epoch,
        instance_id: profile.instance_id.clone(),
        rack_id: profile.rack_id.clone(),
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        topology_epoch: profile.topology_epoch,
        process_id: profile.process_id.clone(),
        user_endpoint: profile.user_endpoint.as_ref().map(|endpoint| Endpoint {
            host: endpoint.host.clone(),
            port: endpoint.port,
            ..Default::default()
        }),
        client_tags: profile.client_tags.iter().map(|tag| pair(&tag.key, &tag.value)).collect(),
        task_offsets: task_offsets(&offsets.local),
        task_end_offsets: task_offsets(&offsets.ends),
        assignment: assignment(&progress.roles()),
        target_assignment: assignment(&target),
        ..Default::default()
    }
}

fn assignment(tasks: &TaskRoles) -> Assignment {
    let entry =
        |subtopology_id, partitions| TaskIds { subtopology_id, partitions, ..Default::default() };
    let [active_tasks, standby_tasks, warmup_tasks] = task::lists(tasks, entry);
    Assignment { active_tasks, standby_tasks, warmup_tasks, ..Default::default() }
}

fn task_offsets(offsets: &BTreeMap<TaskKey, i64>) -> Vec<TaskOffset> {
    let offsets = offsets.iter().map(|((id, partition), offset)| TaskOffset {
        subtopology_id: id.clone(),
        partition: *partition,
        offset: *offset,
        ..Default::default()
    });
    offsets.collect()
}

fn pair(key: &Str, value: &Str) -> KeyValue {
    KeyValue { key: key.clone(), value: value.clone(), ..Default::default() }
}
