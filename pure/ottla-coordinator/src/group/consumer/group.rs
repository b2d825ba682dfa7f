//! State of a consumer group, as its records describe it. All of it is replicated.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use ottla_protocol::{Str, Uuid};
use ottla_trees::{CollectTree, SharedMap};

use super::member::ConsumerMember;
use super::records::{ConsumerChange, ResolvedPattern};
use crate::assignor::TopicPartitions;

/// Invariants: `instances` has exactly the members with an instance id; `owners` counts the partitions that members
/// own. Clones share memory.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct ConsumerGroup {
    /// Grows with each change of members, subscriptions or subscribed topics.
    pub epoch: i32,
    /// Hash of the subscribed topics at the last change of the epoch.
    pub metadata_hash: i64,
    /// Group epoch for which the target assignment was computed.
    pub assignment_epoch: i32,
    /// When the target assignment was computed, or when the group lost its last member. 0 if unknown.
    pub assignment_time_ms: i64,
    members: SharedMap<Str, Arc<ConsumerMember>>,
    targets: SharedMap<Str, Arc<TopicPartitions>>,
    patterns: SharedMap<Str, Arc<ResolvedPattern>>,
    /// Instance id to member id.
    instances: SharedMap<Str, Str>,
    /// Number of members that own a partition. It is 1, except while a batch of records is only partly applied.
    owners: SharedMap<(Uuid, i32), u32>,
    /// Number of members that are subscribed to a topic by its name.
    subscribers: SharedMap<Str, u32>,
}

/// Progress of a group, computed from its members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsumerGroupState {
    Empty,
    /// The target assignment is older than the group epoch.
    Assigning,
    /// Members still give up or wait for partitions.
    Reconciling,
    Stable,
}

impl ConsumerGroupState {
    /// Kafka's name of the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

impl fmt::Display for ConsumerGroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ConsumerGroup {
    pub fn state(&self) -> ConsumerGroupState {
        if self.members.is_empty() {
            ConsumerGroupState::Empty
        } else if self.epoch > self.assignment_epoch {
            ConsumerGroupState::Assigning
        } else if self.members.values().all(|member| member.has_reached(self.assignment_epoch)) {
            ConsumerGroupState::Stable
        } else {
            ConsumerGroupState::Reconciling
        }
    }

    pub fn members(&self) -> impl Iterator<Item = &Arc<ConsumerMember>> {
        self.members.values()
    }

    pub fn member(&self, member_id: &str) -> Option<&Arc<ConsumerMember>> {
        self.members.get(member_id)
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// When the group lost its last member, if it has none and the time is known.
    pub(crate) fn empty_since_ms(&self) -> Option<i64> {
        Some(self.assignment_time_ms).filter(|time_ms| self.is_empty() && *time_ms != 0)
    }

    pub(super) fn static_member(&self, instance_id: &str) -> Option<&Arc<ConsumerMember>> {
        self.members.get(self.instances.get(instance_id)?)
    }

    /// The member's partitions in the target assignment.
    pub fn target(&self, member_id: &str) -> Option<&Arc<TopicPartitions>> {
        self.targets.get(member_id)
    }

    pub(super) fn target_member_ids(&self) -> impl Iterator<Item = &Str> {
        self.targets.keys()
    }

    pub(super) fn is_owned(&self, topic: Uuid, index: i32) -> bool {
        self.owners.contains_key(&(topic, index))
    }

    pub(super) fn patterns(&self) -> impl Iterator<Item = (&Str, &Arc<ResolvedPattern>)> {
        self.patterns.iter()
    }

    pub(super) fn pattern(&self, pattern: &str) -> Option<&Arc<ResolvedPattern>> {
        self.patterns.get(pattern)
    }

    /// Topics that any member is subscribed to, by name or by a regular expression. They need not exist.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<&Str> {
        let matched = self.patterns.values().flat_map(|pattern| &pattern.topics);
        self.subscribers.keys().chain(matched).collect_set()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribers.contains_key(topic)
            || self.patterns.values().any(|pattern| pattern.topics.contains(topic))
    }

    /// Applies one record. A tombstone may be the first record that is left of a member or a group.
    pub(crate) fn apply(&mut self, change: ConsumerChange) {
        match change {
            ConsumerChange::Epoch { epoch, metadata_hash } => {
                (self.epoch, self.metadata_hash) = (epoch, metadata_hash);
            }
            ConsumerChange::AssignmentEpoch { epoch, time_ms } => {
                (self.assignment_epoch, self.assignment_time_ms) = (epoch, time_ms);
            }
            ConsumerChange::Subscription(member) => {
                let known = self.members.get(&member.member_id);
                let mut member = *member;
                if let Some(known) = known {
                    member.epoch = known.epoch;
                    member.previous_epoch = known.previous_epoch;
                    member.state = known.state;
                    member.assigned = known.assigned.clone();
                    member.revoking = known.revoking.clone();
                }
                self.put(member);
            }
            ConsumerChange::MemberRemoved(member_id) => self.remove(&member_id),
            ConsumerChange::Current {
                member_id,
                epoch,
                previous_epoch,
                state,
                assigned,
                revoking,
            } => {
                let known = self.members.get(&member_id).map(|known| ConsumerMember::clone(known));
                let known = known.unwrap_or_else(|| ConsumerMember::new(member_id));
                self.put(ConsumerMember {
                    epoch,
                    previous_epoch,
                    state,
                    assigned,
                    revoking,
                    ..known
                });
            }
            ConsumerChange::CurrentRemoved(member_id) => {
                if let Some(known) =
                    self.members.get(&member_id).map(|known| ConsumerMember::clone(known))
                {
                    self.put(ConsumerMember {
                        epoch: -1,
                        previous_epoch: -1,
                        state: Default::default(),
                        assigned: Default::default(),
                        revoking: Default::default(),
                        ..known
                    });
                }
            }
            ConsumerChange::Target { member_id, partitions } => {
                self.targets.insert(member_id, Arc::new(partitions));
            }
            ConsumerChange::TargetRemoved(member_id) => drop(self.targets.remove(&member_id)),
            ConsumerChange::Pattern { pattern, resolved } => {
                self.patterns.insert(pattern, Arc::new(resolved));
            }
            ConsumerChange::PatternRemoved(pattern) => drop(self.patterns.remove(&pattern)),
        }
    }

    fn put(&mut self, member: ConsumerMember) {
        self.remove(&member.member_id.clone());
        if let Some(instance_id) = &member.instance_id {
            self.instances.insert(instance_id.clone(), member.member_id.clone());
        }
        for partition in member.owned() {
            count(&mut self.owners, &partition);
        }
        for topic in &member.topics {
            count(&mut self.subscribers, topic);
        }
        self.members.insert(member.member_id.clone(), Arc::new(member));
    }

    fn remove(&mut self, member_id: &str) {
        let Some(member) = self.members.remove(member_id) else { return };
        if let Some(instance_id) = &member.instance_id {
            // A new member may already have taken over the instance id.
            if self.instances.get(instance_id).is_some_and(|holder| holder == member_id) {
                self.instances.remove(instance_id);
            }
        }
        for partition in member.owned() {
            discount(&mut self.owners, &partition);
        }
        for topic in &member.topics {
            discount(&mut self.subscribers, topic);
        }
    }
}

fn count<K: Ord + Clone>(counts: &mut SharedMap<K, u32>, key: &K) {
    match counts.get_mut(key) {
        Some(count) => *count += 1,
        None => drop(counts.insert(key.clone(), 1)),
    }
}

fn discount<K: Ord + Clone>(counts: &mut SharedMap<K, u32>, key: &K) {
    match counts.get_mut(key) {
        Some(count) if *count > 1 => *count -= 1,
        Some(_) => drop(counts.remove(key)),
        None => {}
    }
}
