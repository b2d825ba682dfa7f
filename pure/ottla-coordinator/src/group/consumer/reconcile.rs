//! Reconciles a member's current partitions with its target assignment: the member first revokes the partitions that others are to
//! get, and then takes those that are free.

use std::collections::{BTreeMap, BTreeSet};

use ottla_plant::{Plant, planted};
use ottla_protocol::Uuid;

use super::group::ConsumerGroup;
use super::member::{ConsumerMember, MemberState, OwnedPartitions};
use crate::assignor::TopicPartitions;

/// The inputs of a reconciliation, other than the member and its group.
pub(super) struct Reconciliation<'a> {
    /// Partitions that the client says it still has. `None` if the request does not say so.
    pub(super) reported: Option<&'a TopicPartitions>,
    /// Existing topics that the member is subscribed to. It loses all others at once.
    pub(super) subscribed: &'a BTreeSet<Uuid>,
    pub(super) has_subscription_changed: bool,
}

impl Reconciliation<'_> {
    /// The next state of `member`. It is unchanged if the member must wait.
    pub(super) fn next(&self, group: &ConsumerGroup, member: &ConsumerMember) -> ConsumerMember {
        match member.state {
            MemberState::Stable if member.epoch == group.assignment_epoch => {
                self.maybe_shrink(member)
            }
            MemberState::UnrevokedPartitions if self.still_has(&member.revoking) => {
                self.maybe_shrink(member)
            }
            _ => self.advance(group, member),
        }
    }

    /// A client that does not report its partitions may still have them.
    fn still_has(&self, partitions: &OwnedPartitions) -> bool {
        let Some(reported) = self.reported else { return !planted(Plant::SilenceIsRevocation) };
        partitions.iter().any(|(topic, indexes)| {
            reported.get(topic).is_some_and(|has| indexes.keys().any(|index| has.contains(index)))
        })
    }

    /// Revokes the partitions of topics to which the member no longer subscribes.
    fn maybe_shrink(&self, member: &ConsumerMember) -> ConsumerMember {
        let mut next = member.clone();
        if !self.has_subscription_changed {
            return next;
        }
        let unsubscribed = |topic: &Uuid| !self.subscribed.contains(topic);
        let gone: OwnedPartitions =
            next.assigned.extract_if(.., |topic, _| unsubscribed(topic)).collect();
        if gone.is_empty() {
            return next;
        }
        for (topic, indexes) in gone {
            next.revoking.entry(topic).or_default().extend(indexes);
        }
        if self.still_has(&next.revoking) {
            next.state = MemberState::UnrevokedPartitions;
        } else {
            next.revoking.clear();
        }
        next
    }

    fn advance(&self, group: &ConsumerGroup, member: &ConsumerMember) -> ConsumerMember {
        let none = TopicPartitions::new();
        let target = group.target(&member.member_id).map_or(&none, |target| target);
        let is_wanted = |topic: &Uuid, index: &i32| {
            self.subscribed.contains(topic)
                && target.get(topic).is_some_and(|indexes| indexes.contains(index))
        };
        let mut next = member.clone();
        let mut revoking = OwnedPartitions::new();
        for (topic, indexes) in &mut next.assigned {
            let unwanted: BTreeMap<i32, i32> =
                indexes.extract_if(.., |index, _| !is_wanted(topic, index)).collect();
            if !unwanted.is_empty() {
                revoking.insert(*topic, unwanted);
            }
        }
        next.assigned.retain(|_, indexes| !indexes.is_empty());
        if !revoking.is_empty() && self.still_has(&revoking) {
            next.state = MemberState::UnrevokedPartitions;
            next.revoking = revoking;
            return next;
        }
        let mut waits = false;
        for (topic, indexes) in target.iter().filter(|(topic, _)| self.subscribed.contains(*topic))
        {
            for index in indexes {
                if next.assigned.get(topic).is_some_and(|has| has.contains_key(index)) {
                    continue;
                }
                // Partitions that the member itself has just given up are free for it.
                let was_own = member.assignment_epoch(*topic, *index).is_some();
                let is_free = planted(Plant::OwnedPartitionGiven);
                if group.is_owned(*topic, *index) && !was_own && !is_free {
                    waits = true;
                } else {
                    let indexes = next.assigned.entry(*topic).or_default();
                    indexes.insert(*index, group.assignment_epoch);
                }
            }
        }
        next.state = if waits { MemberState::UnreleasedPartitions } else { MemberState::Stable };
        next.revoking = OwnedPartitions::new();
        next.set_epoch(group.assignment_epoch);
        next
    }
}
