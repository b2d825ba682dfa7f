//! Fast failover when the leader's host refuses connections, which means that its process is gone. The voters elect a successor at
//! once instead of after the fetch timeout. This changes only when they ask for votes, not the rules for voting.
//!
//! The report may be wrong, for example if a proxy in front of the leader restarts. So the election begins with a pre-vote, which
//! is rejected by voters that can still fetch from the leader.

use crate::action::RaftAction;
use crate::message::Vote;
use crate::raft::Raft;
use crate::replica::NodeId;
use crate::role::RaftRole;

/// The delay between the early elections of two consecutive voters. All voters learn of the leader's death at the same moment, and
/// if they all asked for votes at once, each would vote for itself. The delay is far longer than a pre-vote takes, which needs no
/// disk write.
const TURN_MS: i64 = 50;

impl Raft {
    /// Schedules an early election if this replica follows that leader. This happens only once until the leader responds again: if
    /// the other voters reject the election, the next one waits for the fetch timeout.
    pub(super) fn leader_gone(&mut self, now_ms: i64, leader: NodeId, epoch: i32) {
        let is_current = (self.election.leader, self.election.epoch) == (Some(leader), epoch);
        if !is_current || self.misses_leader() {
            return;
        }
        let due_ms = now_ms + self.turn_ms(leader);
        if let RaftRole::Follower(follower) = &mut self.role {
            // From now on, this replica grants pre-votes.
            follower.has_fetched = false;
            follower.fetch_due_ms = follower.fetch_due_ms.min(due_ms);
            self.missed_in = Some(epoch);
        }
    }

    /// Whether this replica knows that the leader's process is gone.
    pub(super) fn misses_leader(&self) -> bool {
        self.missed_in == Some(self.election.epoch)
    }

    /// Handles a voter's rejection of the pre-vote of an early election. That voter may learn of the leader's death a moment later,
    /// so it is asked again after a pause. If the rejection comes from the leader itself, the leader is alive. Returns whether the
    /// voter may be asked again at once.
    pub(super) fn early_election_rejected(
        &mut self,
        now_ms: i64,
        from: NodeId,
        out: &mut Vec<RaftAction>,
    ) -> bool {
        let is_leader = self.election.leader == Some(from);
        if is_leader {
            self.give_up_prospect(now_ms, out);
        }
        is_leader
    }

    /// Whether this replica has priority over the candidate: it also knows that the leader is gone, and has an equal log and a
    /// lower id. If both granted each other's pre-vote, they would split the votes.
    pub(super) fn goes_first(&self, vote: &Vote) -> bool {
        self.misses_leader() && self.end() == vote.last && self.me.id < vote.candidate.id
    }

    /// Delay before this voter starts its election: none for the voter with the lowest id.
    fn turn_ms(&self, leader: NodeId) -> i64 {
        let voters = self.voters.latest().ids().into_iter();
        let before_me = voters.filter(|id| *id < self.me.id && *id != leader).count();
        i64::try_from(before_me).unwrap_or(i64::MAX).saturating_mul(TURN_MS)
    }
}
