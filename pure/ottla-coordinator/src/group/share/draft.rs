//! `ShareDraft`: a working copy of a share group while one command is handled. Each change produces a record, and is visible to the
//! rest of the command. A partition has state if the share coordinator stores a start offset for it in this group.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_metadata::controller::Refusal;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_trees::CollectTree;

use super::group::{NEW_GROUP_EPOCH, ShareChange, ShareGroup, StatefulTopics};
use super::records;
use crate::assignor::{Candidate, shared};
use crate::group::hard::{Hard, StoredGroup};
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;

/// Limit for the length of a new group's id. The stored state of each partition repeats the id, so a small heartbeat with a long id
/// could cause very large writes.
const GROUP_ID_BYTES_MAX: usize = 512;

pub(super) struct ShareDraft {
    pub(super) id: Str,
    pub(super) group: Arc<ShareGroup>,
}

impl ShareDraft {
    /// Opens the group. A missing one is created if `creates` is set, but exists only after its first record.
    pub(super) fn open(
        groups: &LiveGroups,
        hard: &Hard,
        id: &Str,
        creates: bool,
    ) -> Result<Self, Refusal> {
        let message = match hard.groups().get_key_value(id) {
            Some((id, StoredGroup::Share(group))) => {
                return Ok(Self { id: id.clone(), group: Arc::clone(group) });
            }
            None if !groups.live.contains_key(id) && creates => {
                if id.len() > GROUP_ID_BYTES_MAX {
                    let message = format!(
                        "The id of a new share group may have at most {GROUP_ID_BYTES_MAX} bytes."
                    );
                    return Err(Refusal::new(ErrorCode::InvalidRequest, message));
                }
                return Ok(Self { id: id.detach(), group: Arc::default() });
            }
            None if !groups.live.contains_key(id) => format!("Share group {id} not found."),
            _ => format!("Group {id} is not a share group."),
        };
        Err(Refusal::new(ErrorCode::GroupIdNotFound, message))
    }

    pub(super) fn put(&mut self, step: &mut GroupStep, change: ShareChange) {
        step.append(records::record(&self.id, &change));
        Arc::make_mut(&mut self.group).apply(change);
    }

    /// Changes the group's list of topics that have state at the share coordinators. Writes a record only if the list really
    /// changes.
    pub(super) fn change_topics(
        &mut self,
        step: &mut GroupStep,
        image: &MetadataImage,
        change: impl FnOnce(&mut StatefulTopics),
    ) {
        let mut topics = StatefulTopics::clone(&self.group.topics);
        change(&mut topics);
        topics.initializing.retain(|_, partitions| !partitions.is_empty());
        let ids =
            topics.initializing.keys().chain(topics.initialized.keys()).chain(&topics.deleting);
        let name = |id: &Uuid| {
            let name = image.topics.by_id(*id).map(|topic| &topic.name).or(topics.names.get(id));
            (*id, name.cloned().unwrap_or_default())
        };
        let topics = StatefulTopics { names: ids.map(name).collect_map(), ..topics };
        if topics != *self.group.topics {
            self.put(step, ShareChange::Topics(Some(Arc::new(topics))));
        }
    }

    /// Begins the group epoch after `epoch`. An empty group has nothing to assign, so its assignment stays up to date.
    pub(super) fn begin_epoch_after(
        &mut self,
        step: &mut GroupStep,
        image: &MetadataImage,
        epoch: i32,
    ) {
        // If the epoch would overflow, it restarts like that of a new group. Members accept any epoch that differs from theirs.
        let epoch = epoch.max(NEW_GROUP_EPOCH).checked_add(1).unwrap_or(NEW_GROUP_EPOCH + 1);
        self.put(step, ShareChange::Epoch(Some((epoch, self.metadata_hash(image)))));
        if self.group.members.is_empty() {
            self.put(step, ShareChange::AssignmentEpoch(Some((epoch, step.now.wall_ms))));
        }
    }

    /// Hash of the ids and sizes of the subscribed topics, and of how many of their partitions have state; 0 without any. It only
    /// serves to detect changes. Kafka uses another hash function, so the group epoch is bumped once when a group moves between
    /// Kafka and Ottla.
    pub(super) fn metadata_hash(&self, image: &MetadataImage) -> i64 {
        const PRIME: u64 = 0x0000_0100_0000_01b3;
        let mut hash = 0_u64;
        for topic in self.group.subscriptions.keys().filter_map(|name| image.topics.get(name)) {
            let ready = self.group.topics.initialized.get(&topic.id).map_or(0, BTreeSet::len);
            let sizes = [topic.partitions.len(), ready].map(|size| (size as u64).to_be_bytes());
            for byte in topic.id.0.iter().chain(sizes.iter().flatten()) {
                hash = (hash ^ u64::from(*byte)).wrapping_add(1).wrapping_mul(PRIME);
            }
        }
        hash as i64
    }

    /// Computes the target assignment for the current group epoch. Only partitions whose state is initialized are assigned.
    pub(super) fn assign(&mut self, step: &mut GroupStep, image: &MetadataImage) {
        let group = Arc::clone(&self.group);
        let candidates = group.members.iter().map(|(id, member)| Candidate {
            member_id: id.clone(),
            instance_id: None,
            topics: Arc::new(
                member
                    .profile
                    .topics
                    .iter()
                    .filter_map(|name| image.topics.id_of(name))
                    .collect_set(),
            ),
            current: group.targets.get(id).cloned().unwrap_or_default(),
        });
        let targets = shared::assign(&candidates.collect::<Vec<_>>(), &group.topics.initialized);
        for (id, target) in group.members.keys().zip(targets) {
            if group.targets.get(id).is_none_or(|known| **known != target) {
                self.put(step, ShareChange::Target(id.clone(), Some(Arc::new(target))));
            }
        }
        self.put(step, ShareChange::AssignmentEpoch(Some((group.epoch, step.now.wall_ms))));
    }
}
