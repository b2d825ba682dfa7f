//! Rejects the commit of a classic group's member for a topic that was deleted and created again since the member got its partitions.
//!
//! Most commits name their topic without an id. The offset of the deleted topic would then count for the new one, and the group would
//! skip its first records. After the rejection the member joins again, and so begins the new topic at its start.

use ottla_protocol::messages::OffsetCommitRequest;
use ottla_protocol::{Str, Uuid};

use crate::group::classic::ClassicGroup;
use crate::group::soft::LiveGroups;

/// Remembers the ids of a classic group's topics, when its leader sends the assignment. A missing topic keeps its last id.
pub(crate) fn note_assignment(groups: &mut LiveGroups, group: &Str) {
    let Some(group) = groups.live.get_mut(group) else { return };
    let known = std::mem::take(&mut group.assigned_topic_ids);
    for name in group.subscribed_topics.iter().flatten() {
        if let Some(id) = groups.image.topics.id_of(name).or_else(|| known.get(name).copied()) {
            group.assigned_topic_ids.insert(name.clone(), id);
        }
    }
}

pub(crate) fn is_late(group: &ClassicGroup, request: &OffsetCommitRequest) -> bool {
    request.generation_id_or_member_epoch >= 0
        && request.topics.iter().any(|topic| {
            let assigned = group.assigned_topic_ids.get(&topic.name);
            topic.topic_id != Uuid::ZERO && assigned.is_some_and(|id| *id != topic.topic_id)
        })
}
