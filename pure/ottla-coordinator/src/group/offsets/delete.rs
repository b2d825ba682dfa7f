//! OffsetDelete, and deletion of offsets together with their group or topic. Writes only tombstones.

use std::collections::{BTreeMap, BTreeSet};

use ottla_plant::{Plant, planted};
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_trees::CollectTree;

use crate::group::classic::GroupState;
use crate::group::hard::{Hard, StoredGroup};
use crate::group::records;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;

/// Offsets of topics that the group is subscribed to cannot be deleted.
pub(crate) fn delete(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    request: &OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    match hard.groups().get(&request.group_id) {
        Some(StoredGroup::Streams(group)) => {
            return delete_unsubscribed(|topic| group.is_subscribed_to(topic), hard, step, request);
        }
        Some(StoredGroup::Consumer(group)) => {
            return delete_unsubscribed(|topic| group.is_subscribed_to(topic), hard, step, request);
        }
        Some(StoredGroup::Share(_)) => return failed(ErrorCode::GroupIdNotFound),
        Some(StoredGroup::Classic(_)) | None => {}
    }
    let Some(group) = groups.get_or_load(hard, &request.group_id) else {
        return failed(ErrorCode::GroupIdNotFound);
    };
    if group.state() != GroupState::Empty && !group.uses_consumer_protocol() {
        // The group has members, and the topics that they are subscribed to are unknown, so no offset can be deleted safely.
        return failed(ErrorCode::NonEmptyGroup);
    }
    delete_unsubscribed(|topic| group.is_subscribed_to(topic), hard, step, request)
}

fn delete_unsubscribed(
    is_subscribed: impl Fn(&str) -> bool,
    hard: &Hard,
    step: &mut GroupStep,
    request: &OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    step.decision.separable = true;
    // A partition that is named many times gets one tombstone.
    let mut deleted = BTreeSet::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let subscribed = is_subscribed(&topic.name);
        let error = if subscribed { ErrorCode::GroupSubscribedToTopic } else { ErrorCode::None };
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let index = partition.partition_index;
            if !subscribed
                && has_offset(hard, &request.group_id, &topic.name, index)
                && deleted.insert((&topic.name, index))
            {
                let record = records::offset_tombstone(&request.group_id, &topic.name, index);
                step.append(record);
            }
            partitions.push(OffsetDeleteResponsePartition {
                partition_index: index,
                error_code: error.code(),
            });
        }
        let name = topic.name.clone();
        topics.push(OffsetDeleteResponseTopic { name, partitions });
    }
    OffsetDeleteResponse { topics, ..Default::default() }
}

/// Deletes all offsets of a group that is about to be deleted. Each gets one tombstone.
pub(crate) fn delete_all(hard: &Hard, step: &mut GroupStep, group: &Str) {
    let mut keys = BTreeSet::new();
    let committed = hard.offsets().committed().of_group(group);
    for topics in committed.into_iter().chain(hard.offsets().pending_of_group(group)) {
        for (topic, partitions) in topics {
            keys.extend(partitions.keys().map(|index| (topic, *index)));
        }
    }
    for (topic, index) in keys {
        step.append(records::offset_tombstone(group, topic, index));
    }
}

/// Deletes the offsets that any group committed for deleted topics.
///
/// A tombstone deletes the committed offset of a partition and those of open transactions. If one of them belongs to a
/// topic that was created again under the same name, all stay until the transactions have ended.
pub(crate) fn topics_deleted(hard: &Hard, step: &mut GroupStep, topics: &[(Str, Uuid)]) {
    if planted(Plant::OffsetsOfDeletedTopicStay) {
        return;
    }
    step.decision.separable = true;
    let deleted: BTreeSet<(&str, Uuid)> =
        topics.iter().map(|(name, topic_id)| (name.as_str(), *topic_id)).collect_set();
    let names: BTreeSet<&Str> = topics.iter().map(|(name, _)| name).collect_set();
    // For each group, topic and partition: whether all of its offsets, committed or in open transactions, belong to deleted topics.
    let mut partitions: BTreeMap<(&Str, &Str, i32), bool> = BTreeMap::new();
    let stores = std::iter::once(hard.offsets().committed()).chain(hard.offsets().pending());
    for (group, offsets) in stores.flat_map(|store| store.iter()) {
        for name in &names {
            let Some((topic, offsets)) = offsets.get_key_value(*name) else { continue };
            for (index, offset) in offsets {
                let is_gone = deleted.contains(&(topic.as_str(), offset.topic_id));
                *partitions.entry((group, topic, *index)).or_insert(true) &= is_gone;
            }
        }
    }
    for ((group, topic, index), _) in partitions.into_iter().filter(|(_, is_gone)| *is_gone) {
        step.append(records::offset_tombstone(group, topic, index));
    }
}

fn has_offset(hard: &Hard, group: &str, topic: &str, index: i32) -> bool {
    let offsets = hard.offsets();
    offsets.committed().get(group, topic, index).is_some()
        || offsets.is_pending(group, topic, index)
}

fn failed(error: ErrorCode) -> OffsetDeleteResponse {
    OffsetDeleteResponse { error_code: error.code(), ..Default::default() }
}
