//! One member of a consumer group: its subscription, and how far it has come towards its target assignment.

use std::collections::{BTreeMap, BTreeSet};

use ottla_plant::{Plant, planted};
use ottla_protocol::{Str, Uuid};

use crate::assignor::TopicPartitions;
use crate::group::classic::Protocol;
use crate::group::command::GroupClient;

/// Partitions that a member owns, each with the epoch of the assignment that gave it to the member.
pub type OwnedPartitions = BTreeMap<Uuid, BTreeMap<i32, i32>>;

/// Epoch of a static member that has left temporarily and may rejoin within its session timeout.
pub(super) const AWAY_EPOCH: i32 = -2;

/// Progress of a member towards its target assignment. The numbers are those in the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[repr(i8)]
pub enum MemberState {
    /// The member has its whole target assignment.
    #[default]
    Stable = 0,
    /// The member must give up partitions first.
    UnrevokedPartitions = 1,
    /// Some partitions of the target still belong to other members.
    UnreleasedPartitions = 2,
}

impl MemberState {
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(Self::Stable),
            1 => Some(Self::UnrevokedPartitions),
            2 => Some(Self::UnreleasedPartitions),
            _ => None,
        }
    }
}

/// Additional state of a member that uses the classic protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicSupport {
    pub session_timeout_ms: i32,
    /// In order of preference. The first one is in use.
    pub protocols: Vec<Protocol>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConsumerMember {
    pub member_id: Str,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<Str>,
    pub rack_id: Option<Str>,
    pub client: GroupClient,
    pub topics: BTreeSet<Str>,
    /// Regular expression for further topics.
    pub pattern: Option<Str>,
    pub rebalance_timeout_ms: i32,
    /// Name of the assignor that the member prefers.
    pub assignor: Option<Str>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ClassicSupport>,
    pub epoch: i32,
    /// The member's previous epoch. It may still use that epoch, because the response with the current one may have been lost.
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: OwnedPartitions,
    /// Partitions that the member must give up. They belong to it until it confirms that.
    pub revoking: OwnedPartitions,
}

impl ConsumerMember {
    pub fn new(member_id: Str) -> Self {
        Self { member_id, rebalance_timeout_ms: -1, ..Self::default() }
    }

    pub(super) fn has_reached(&self, assignment_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == assignment_epoch
    }

    pub(super) fn set_epoch(&mut self, epoch: i32) {
        if epoch != self.epoch {
            self.previous_epoch = std::mem::replace(&mut self.epoch, epoch);
        }
    }

    /// All partitions that no other member may get.
    pub(super) fn owned(&self) -> impl Iterator<Item = (Uuid, i32)> + '_ {
        let revoking = (!planted(Plant::RevokingForgotten)).then_some(&self.revoking);
        let topics = self.assigned.iter().chain(revoking.into_iter().flatten());
        topics.flat_map(|(topic, partitions)| partitions.keys().map(|index| (*topic, *index)))
    }

    /// Epoch in which the member got this partition, if it owns it.
    pub(super) fn assignment_epoch(&self, topic: Uuid, index: i32) -> Option<i32> {
        let of = |partitions: &OwnedPartitions| partitions.get(&topic)?.get(&index).copied();
        of(&self.assigned).or_else(|| of(&self.revoking))
    }
}

/// The partitions without their epochs.
pub(super) fn without_epochs(owned: &OwnedPartitions) -> TopicPartitions {
    let topics = owned.iter().map(|(topic, indexes)| (*topic, indexes.keys().copied().collect()));
    topics.collect()
}

pub(super) fn with_epoch(partitions: &TopicPartitions, epoch: i32) -> OwnedPartitions {
    let topics = partitions.iter().map(|(topic, indexes)| {
        let indexes = indexes.iter().map(|index| (*index, epoch));
        (*topic, indexes.collect())
    });
    topics.collect()
}
