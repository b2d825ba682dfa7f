//! A share group as its records describe it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::{Str, Uuid};

use crate::assignor::TopicPartitions;

/// Epoch of a group before its first member, as in Kafka 4.4.
pub(super) const NEW_GROUP_EPOCH: i32 = 1;

/// A share group. A clone shares the members, target assignments and topics with the original, so a change of one member is cheap.
#[derive(Debug, Clone, PartialEq)]
pub struct ShareGroup {
    pub epoch: i32,
    pub metadata_hash: i64,
    /// The group epoch for which the targets were computed.
    pub assignment_epoch: i32,
    pub assignment_time_ms: i64,
    pub members: BTreeMap<Str, Arc<ShareMember>>,
    pub targets: BTreeMap<Str, Arc<TopicPartitions>>,
    pub topics: Arc<StatefulTopics>,
    /// Number of members for each subscribed topic.
    pub(super) subscriptions: BTreeMap<Str, usize>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShareMember {
    pub profile: ShareProfile,
    pub current: ShareAssignment,
}

/// The metadata that a member reports about itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShareProfile {
    pub rack_id: Option<Str>,
    pub client_id: Str,
    pub client_host: Str,
    pub topics: Arc<BTreeSet<Str>>,
}

/// The assignment that was last sent to a member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShareAssignment {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub partitions: Arc<TopicPartitions>,
}

/// The topics for which the share coordinators have state, or may have.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StatefulTopics {
    pub initializing: TopicPartitions,
    pub initialized: TopicPartitions,
    pub deleting: BTreeSet<Uuid>,
    pub names: BTreeMap<Uuid, Str>,
}

/// The content of one record. `None` is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub enum ShareChange {
    Profile(Str, Option<ShareProfile>),
    /// The group's epoch and the hash of its topics. The tombstone removes the group.
    Epoch(Option<(i32, i64)>),
    /// The epoch and the time of the target assignment.
    AssignmentEpoch(Option<(i32, i64)>),
    Target(Str, Option<Arc<TopicPartitions>>),
    Current(Str, Option<ShareAssignment>),
    Topics(Option<Arc<StatefulTopics>>),
}

impl Default for ShareGroup {
    fn default() -> Self {
        Self {
            epoch: NEW_GROUP_EPOCH,
            metadata_hash: 0,
            assignment_epoch: NEW_GROUP_EPOCH,
            assignment_time_ms: 0,
            members: BTreeMap::new(),
            targets: BTreeMap::new(),
            topics: Arc::default(),
            subscriptions: BTreeMap::new(),
        }
    }
}

impl ShareGroup {
    pub fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// Applies one record. Compaction may have removed any earlier record, so this must not assume that the member or group exists.
    pub(crate) fn apply(&mut self, change: ShareChange) {
        match change {
            ShareChange::Profile(id, Some(profile)) => {
                for topic in profile.topics.iter() {
                    *self.subscriptions.entry(topic.clone()).or_default() += 1;
                }
                let member = Arc::make_mut(self.members.entry(id).or_default());
                let former = std::mem::replace(&mut member.profile, profile);
                self.unsubscribe(&former);
            }
            ShareChange::Profile(id, None) => {
                if let Some(member) = self.members.remove(&id) {
                    self.unsubscribe(&member.profile);
                }
            }
            ShareChange::Epoch(epoch) => {
                (self.epoch, self.metadata_hash) = epoch.unwrap_or_default()
            }
            ShareChange::AssignmentEpoch(epoch) => {
                (self.assignment_epoch, self.assignment_time_ms) = epoch.unwrap_or((-1, 0));
            }
            ShareChange::Target(id, Some(target)) => drop(self.targets.insert(id, target)),
            ShareChange::Target(id, None) => drop(self.targets.remove(&id)),
            ShareChange::Current(id, Some(current)) => {
                Arc::make_mut(self.members.entry(id).or_default()).current = current;
            }
            ShareChange::Current(id, None) => {
                if let Some(member) = self.members.get_mut(&id) {
                    Arc::make_mut(member).current = ShareAssignment::default();
                }
            }
            ShareChange::Topics(topics) => self.topics = topics.unwrap_or_default(),
        }
    }

    fn unsubscribe(&mut self, profile: &ShareProfile) {
        for topic in profile.topics.iter() {
            match self.subscriptions.get_mut(topic) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.subscriptions.remove(topic)),
            }
        }
    }
}

impl ShareChange {
    pub(crate) fn is_removal(&self) -> bool {
        matches!(
            self,
            Self::Profile(_, None)
                | Self::Epoch(None)
                | Self::AssignmentEpoch(None)
                | Self::Target(_, None)
                | Self::Current(_, None)
                | Self::Topics(None)
        )
    }
}

impl StatefulTopics {
    /// Whether a share coordinator may have state of this topic.
    pub(super) fn has(&self, topic: &Uuid) -> bool {
        self.initialized.contains_key(topic)
            || self.initializing.contains_key(topic)
            || self.deleting.contains(topic)
    }
}
