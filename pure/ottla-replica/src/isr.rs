//! In-sync replicas of one partition: those that the controller has stored, and those of a pending proposal.
//!
//! The maximal ISR is the union of both. The controller may still accept or reject the proposal, so a record is committed only when
//! every replica of the union has it.

use ottla_plant::{Plant, planted};
use smallvec::SmallVec;

use crate::progress::NO_BROKER_EPOCH;

/// Ids of replicas. A partition rarely has more than five.
pub type ReplicaIds = SmallVec<i32, 5>;

/// A replica and the epoch of its broker (KIP-903), -1 if unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IsrMember {
    pub id: i32,
    pub broker_epoch: i64,
}

impl IsrMember {
    /// A member whose broker epoch is unknown.
    pub fn bare(id: i32) -> IsrMember {
        IsrMember { id, broker_epoch: NO_BROKER_EPOCH }
    }
}

/// An ISR that the leader has proposed. The controller's decision is not known here yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PendingIsr {
    pub(crate) members: SmallVec<IsrMember, 5>,
    /// When to send the proposal again. `None` while a request is in flight, or while the leader waits for the accepted ISR to
    /// arrive in the metadata.
    pub(crate) retry_at_ms: Option<i64>,
}

/// In-sync replicas of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Isr {
    pub(crate) committed: ReplicaIds,
    pub(crate) pending: Option<PendingIsr>,
}

impl Isr {
    pub(crate) fn new(committed: &[i32]) -> Isr {
        Isr { committed: ReplicaIds::from(committed), pending: None }
    }

    /// The ISR that the controller has stored.
    pub fn committed(&self) -> &[i32] {
        &self.committed
    }

    /// Whether a proposal is pending.
    pub fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Whether this replica must have a record before it is committed.
    pub fn maximal_contains(&self, id: i32) -> bool {
        self.committed.contains(&id)
            || !planted(Plant::PendingIsrIgnored)
                && self.pending.as_ref().is_some_and(|p| p.members.iter().any(|m| m.id == id))
    }

    /// All replicas that must have a record before it is committed.
    pub fn maximal(&self) -> ReplicaIds {
        let mut all = self.committed.clone();
        let asked = self.pending.iter().flat_map(|pending| &pending.members);
        all.extend(asked.map(|member| member.id).filter(|id| !self.committed.contains(id)));
        all
    }
}
