//! Changes of the role. The election state is persisted first, and responses to requests of the old role
//! are ignored.

use ottla_plant::{Plant, planted};

use crate::action::RaftAction;
use crate::election::{ElectionState, VoteTally};
use crate::raft::Raft;
use crate::replica::{Endpoints, NodeId, ReplicaKey};
use crate::role::{FollowerRole, LeaderRole, RaftRole};

impl Raft {
    /// Chooses the role from the election state on the disk.
    pub(super) fn resume(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        let election_due_ms = self.election_due(now_ms);
        let known = self.election.clone();
        if known.epoch < self.log.last_epoch() {
            // The election state is older than the log, so its vote is for an old epoch.
            let epoch = self.log.last_epoch();
            self.set_election(
                ElectionState { epoch, leader: None, voted: None, ..self.election },
                out,
            );
        } else if known.leader == Some(self.me.id) && planted(Plant::LeaderAgainInItsEpoch) {
            let mut tally = VoteTally::new(self.voters.latest().ids(), self.me.id);
            self.voters.latest().ids().into_iter().for_each(|id| tally.record(id, true));
            self.role = RaftRole::Candidate { tally, election_due_ms };
            self.become_leader(now_ms, out);
        } else if known.leader == Some(self.me.id) {
            // This replica was the leader before the restart, and may have lost records that were not on stable storage. So it must
            // not append in this epoch again, and resigns.
            self.leader_endpoints = self.endpoints.clone();
            let unacknowledged = self.other_voters();
            self.role =
                RaftRole::Resigned { unacknowledged, successors: Vec::new(), election_due_ms };
        } else if known.voted.is_some_and(|voted| self.me.is_meant_by(&voted)) && self.may_stand() {
            let tally = VoteTally::new(self.voters.latest().ids(), self.me.id);
            self.role = RaftRole::Candidate { tally, election_due_ms };
        } else if let Some(leader) = known.leader {
            let endpoints = self.voters.latest().endpoints(leader);
            if !endpoints.is_empty() {
                self.leader_endpoints = endpoints;
                self.role = self.follower(now_ms);
                let epoch = known.epoch;
                let leader = Some(leader);
                out.push(RaftAction::LeaderChanged { epoch, leader, is_me: false });
            }
        }
        if let RaftRole::Unattached { election_due_ms: due } = &mut self.role {
            *due = election_due_ms;
        }
        self.lead_if_alone(now_ms, out);
    }

    /// A single voter need not wait for an election.
    fn lead_if_alone(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        let is_alone = self.voters.latest().is_only(&self.me) && self.may_stand();
        if !is_alone || matches!(self.role, RaftRole::Leader(_)) {
            return;
        }
        if matches!(self.role, RaftRole::Candidate { .. }) {
            self.become_leader(now_ms, out);
        } else {
            self.become_prospective(now_ms, out);
        }
    }

    /// Changes to the role without a reachable leader. `leader` is set if the leader's id is known but its address is not.
    pub(super) fn become_unattached(
        &mut self,
        now_ms: i64,
        epoch: i32,
        leader: Option<NodeId>,
        out: &mut Vec<RaftAction>,
    ) {
        let election_due_ms = match &self.role {
            // Keep the running election timer. Otherwise a replica that keeps hearing of newer epochs would never start an
            // election.
            RaftRole::Candidate { election_due_ms, .. }
            | RaftRole::Unattached { election_due_ms }
            | RaftRole::Resigned { election_due_ms, .. } => *election_due_ms,
            RaftRole::Prospective { tally, election_due_ms } if !tally.is_lost() => {
                *election_due_ms
            }
            _ => self.election_due(now_ms),
        };
        let voted = self.vote_kept_in(epoch);
        self.leave_role(out);
        self.leader_endpoints = Endpoints::new();
        self.role = RaftRole::Unattached { election_due_ms };
        self.set_election(ElectionState { epoch, leader, voted, ..self.election }, out);
    }

    pub(super) fn become_follower(
        &mut self,
        now_ms: i64,
        epoch: i32,
        leader: NodeId,
        endpoints: Endpoints,
        out: &mut Vec<RaftAction>,
    ) {
        assert!(
            leader != self.me.id && epoch >= self.election.epoch,
            "the caller has checked leader and epoch"
        );
        let voted = self.vote_kept_in(epoch);
        let was_known = (self.election.epoch, self.election.leader) == (epoch, Some(leader));
        self.leave_role(out);
        self.leader_endpoints = endpoints;
        self.role = self.follower(now_ms);
        self.set_election(
            ElectionState { epoch, leader: Some(leader), voted, ..self.election },
            out,
        );
        if was_known {
            // The leader is the same, but the driver must be told its new address.
            out.push(RaftAction::LeaderChanged { epoch, leader: Some(leader), is_me: false });
        }
        if planted(Plant::CutToHighWatermark) && self.log.end > self.committed {
            self.log.truncate(self.committed);
            out.push(RaftAction::Truncate(self.committed));
        }
    }

    /// Asks whether the others would vote for this replica (pre-vote, KIP-996).
    pub(super) fn become_prospective(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        assert!(
            self.may_stand() && !matches!(self.role, RaftRole::Leader(_)),
            "only a voter that does not lead starts an election"
        );
        self.leave_role(out);
        let tally = VoteTally::new(self.voters.latest().ids(), self.me.id);
        let election_due_ms = self.election_due(now_ms);
        let won = tally.is_won();
        self.role = RaftRole::Prospective { tally, election_due_ms };
        if won {
            self.become_candidate(now_ms, out);
        }
    }

    /// Starts a new epoch and votes for itself.
    pub(super) fn become_candidate(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        assert!(matches!(self.role, RaftRole::Prospective { .. }), "a pre-vote comes first");
        self.leave_role(out);
        let tally = VoteTally::new(self.voters.latest().ids(), self.me.id);
        let election_due_ms = self.election_due(now_ms);
        let won = tally.is_won();
        self.leader_endpoints = Endpoints::new();
        self.role = RaftRole::Candidate { tally, election_due_ms };
        let epoch = (self.election.epoch + 1).max(self.votes_from());
        let voted = Some(self.me);
        self.set_election(ElectionState { epoch, leader: None, voted, ..self.election }, out);
        if won {
            self.become_leader(now_ms, out);
        }
    }

    /// Becomes the leader and appends the `LeaderChange` record that begins the epoch. Uncommitted records of earlier epochs are
    /// committed only together with that record.
    pub(super) fn become_leader(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        let RaftRole::Candidate { tally, .. } = &self.role else {
            panic!("only a candidate can become leader")
        };
        assert!(tally.is_won(), "a majority has voted for the candidate");
        let granting = tally.granted().iter().copied().collect();
        let epoch = self.election.epoch;
        let voters = self.voters.latest().clone();
        self.leave_role(out);
        self.leader_endpoints = self.endpoints.clone();
        let check_quorum_ms = self.settings.check_quorum_ms();
        let base_offset = self.log.end;
        let leader = LeaderRole::new(self.me, base_offset, &voters, now_ms, check_quorum_ms);
        self.role = RaftRole::Leader(Box::new(leader));
        let leader = Some(self.me.id);
        self.set_election(ElectionState { epoch, leader, voted: None, ..self.election }, out);
        self.log.append(epoch, 1);
        let ids = voters.ids().into_iter().collect();
        // The quorum was formatted with these voters before there was a log. The first leader writes them
        // into the log.
        let first_voters = self.voters.latest_offset().is_some_and(|at| at < 0).then_some(voters);
        if let Some(set) = &first_voters {
            self.log.append(epoch, 2);
            self.voters.add(base_offset + 2, set.clone());
        }
        out.push(RaftAction::AppendLeaderChange {
            base_offset,
            epoch,
            voters: ids,
            granting,
            first_voters,
        });
    }

    /// Stops leading and tells the other voters.
    pub(super) fn resign(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        let RaftRole::Leader(leader) = &self.role else { return };
        let successors: Vec<ReplicaKey> = leader.successors();
        let unacknowledged = successors.iter().map(|voter| voter.id).collect();
        self.leave_role(out);
        let election_due_ms = self.election_due(now_ms);
        self.role = RaftRole::Resigned { unacknowledged, successors, election_due_ms };
    }

    fn follower(&mut self, now_ms: i64) -> RaftRole {
        let fetch_due_ms = self.fetch_due(now_ms);
        RaftRole::Follower(FollowerRole {
            fetch_due_ms,
            has_fetched: false,
            copying: None,
            paused_until_ms: None,
        })
    }

    /// This replica's vote, if `epoch` is still the epoch in which it voted. A vote stays valid for its whole epoch.
    fn vote_kept_in(&self, epoch: i32) -> Option<ReplicaKey> {
        if epoch == self.election.epoch { self.election.voted } else { None }
    }

    /// Forgets requests that were sent in the old role, and rejects those that still wait for a response.
    fn leave_role(&mut self, out: &mut Vec<RaftAction>) {
        self.peers.reset();
        self.own_request.correlation = None;
        self.reject_delayed(out);
        self.reject_change(out);
    }

    pub(super) fn set_election(&mut self, new: ElectionState, out: &mut Vec<RaftAction>) {
        assert!(new.epoch >= self.election.epoch, "the epoch never decreases");
        let changed = (new.epoch, new.leader) != (self.election.epoch, self.election.leader);
        if new != self.election {
            let only_voted = !changed && planted(Plant::VoteNotPersisted);
            self.election = new;
            if !only_voted {
                out.push(RaftAction::Persist(self.election.clone()));
            }
        }
        if changed {
            let ElectionState { epoch, leader, .. } = self.election;
            let is_me = leader == Some(self.me.id);
            out.push(RaftAction::LeaderChanged { epoch, leader, is_me });
        }
    }

    /// The time at which the next election timeout ends. A random part keeps two voters from starting elections at the same time
    /// again and again.
    pub(super) fn election_due(&mut self, now_ms: i64) -> i64 {
        let timeout_ms = self.settings.election_timeout_ms;
        now_ms + timeout_ms + self.random.below_i64(timeout_ms)
    }

    /// The time at which the fetch timeout ends. A random part keeps the followers of a dead leader from all starting elections in
    /// the same epoch, which none would win. That part only shortens the timeout, so that it is never longer than configured.
    pub(super) fn fetch_due(&mut self, now_ms: i64) -> i64 {
        let timeout_ms = self.settings.fetch_timeout_ms;
        now_ms + timeout_ms - self.random.below_i64((timeout_ms / 4).max(1))
    }

    pub(super) fn other_voters(&self) -> Vec<NodeId> {
        self.voters.latest().ids().into_iter().filter(|id| *id != self.me.id).collect()
    }
}
