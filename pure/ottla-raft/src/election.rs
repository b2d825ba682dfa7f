//! The election state that must survive a restart, and the count of votes.

use std::collections::BTreeSet;

use ottla_trees::CollectTree;

use crate::replica::{NodeId, ReplicaKey};

/// Kafka's `quorum-state`. It must be on stable storage before the node sends anything that depends on it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ElectionState {
    pub epoch: i32,
    /// The leader of `epoch`, if it is known.
    pub leader: Option<NodeId>,
    /// The replica that got this replica's vote in `epoch`. It never changes within an epoch.
    pub voted: Option<ReplicaKey>,
    /// The first epoch in which this replica may vote or be a candidate. It may have voted in earlier ones
    /// before it lost its disk. [`ElectionState::BLANK`] until it has caught up with the quorum.
    pub votes_from: i32,
}

impl ElectionState {
    /// `votes_from` of a voter that started with an empty directory and has not caught up with the quorum.
    pub const BLANK: i32 = i32::MAX;
    /// The value of `votes_from` for a controller whose log was discarded or has lost its last records, until it has caught up with
    /// a leader. Such a controller has kept its directory id, so the other voters cannot tell that it has lost records. It must
    /// neither vote nor start a new quorum.
    pub const GIVEN_UP: i32 = i32::MAX - 1;

    /// The number of epochs in which a voter does not vote after it has lost its election state, because it may have voted in some
    /// of them. It is far more than can pass while the voter catches up.
    pub(crate) const FORGOTTEN_EPOCHS: i32 = 100;

    pub fn has_given_up(&self) -> bool {
        self.votes_from == Self::GIVEN_UP
    }

    pub fn is_blank(&self) -> bool {
        self.votes_from == Self::BLANK
    }
}

/// Counts the votes of one election. It uses the voter set from the start of the election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VoteTally {
    voters: BTreeSet<NodeId>,
    granted: BTreeSet<NodeId>,
    rejected: BTreeSet<NodeId>,
}

impl VoteTally {
    /// `me` votes for itself if it is a voter.
    pub(crate) fn new(voters: BTreeSet<NodeId>, me: NodeId) -> Self {
        let granted = voters.get(&me).copied().collect_set();
        Self { voters, granted, rejected: BTreeSet::new() }
    }

    /// Ignores nodes that are not voters. A voter may change a rejection into a vote, but not the reverse.
    pub(crate) fn record(&mut self, from: NodeId, granted: bool) {
        if !self.voters.contains(&from) {
            return;
        }
        if granted {
            self.rejected.remove(&from);
            self.granted.insert(from);
        } else if !self.granted.contains(&from) {
            self.rejected.insert(from);
        }
    }

    pub(crate) fn is_won(&self) -> bool {
        self.granted.len() >= self.majority()
    }

    /// Whether so many voters have rejected the candidate that it cannot get a majority.
    pub(crate) fn is_lost(&self) -> bool {
        self.voters.len() - self.rejected.len() < self.majority()
    }

    pub(crate) fn silent(&self) -> impl Iterator<Item = NodeId> {
        let is_silent = |id: &&NodeId| !self.granted.contains(id) && !self.rejected.contains(id);
        self.voters.iter().filter(is_silent).copied()
    }

    pub(crate) fn granted(&self) -> &BTreeSet<NodeId> {
        &self.granted
    }

    fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }
}
