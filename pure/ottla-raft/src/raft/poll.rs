//! Handles expired timers and sends due requests. Called after every event.

use ottla_plant::{Plant, planted};

use crate::action::RaftAction;
use crate::message::{
    BeginQuorumEpoch, EndQuorumEpoch, FetchSnapshot, QuorumFetch, QuorumRequest, Vote,
};
use crate::raft::Raft;
use crate::replica::{Endpoint, NodeId, ReplicaKey};
use crate::role::RaftRole;

/// The maximum number of role changes in one call. More would mean a bug in this state machine.
const ROLE_CHANGES_MAX: usize = 16;

impl Raft {
    pub(super) fn poll(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        for _ in 0..ROLE_CHANGES_MAX {
            if !self.end_expired_role(now_ms, out) {
                break;
            }
        }
        self.peers.expire(now_ms);
        self.answer_delayed(now_ms, out);
        self.send(now_ms, out);
    }

    /// Changes the role if its time is up. Returns whether it did.
    fn end_expired_role(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) -> bool {
        if !self.has_role_timer() || now_ms < self.role_due_ms() {
            return false;
        }
        if planted(Plant::CheckQuorumForgotten)
            && let RaftRole::Leader(leader) = &mut self.role
        {
            leader.check_quorum_due_ms = now_ms + self.settings.check_quorum_ms();
            return true;
        }
        match &self.role {
            RaftRole::Unattached { .. } | RaftRole::Follower(_) | RaftRole::Candidate { .. } => {
                self.become_prospective(now_ms, out);
            }
            RaftRole::Prospective { .. } => self.give_up_prospect(now_ms, out),
            RaftRole::Leader(_) => self.resign(now_ms, out),
            // Move to a new epoch, because in the old one other replicas could still take this replica for the leader.
            RaftRole::Resigned { .. } => {
                self.become_unattached(now_ms, self.election.epoch + 1, None, out);
            }
        }
        true
    }

    /// The time at which the role times out. A leader's role times out if no majority fetches from it.
    fn role_due_ms(&self) -> i64 {
        match &self.role {
            RaftRole::Leader(leader) if leader.is_alone() => i64::MAX,
            RaftRole::Leader(leader) => leader.check_quorum_due_ms,
            role => role.due_ms(),
        }
    }

    fn send(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        match &self.role {
            RaftRole::Unattached { .. } => self.look_for_leader(now_ms, out),
            RaftRole::Prospective { tally, .. } | RaftRole::Candidate { tally, .. } => {
                if !tally.is_lost() {
                    let silent = tally.silent().collect();
                    self.ask_for_votes(now_ms, silent, out);
                }
            }
            RaftRole::Leader(_) => self.announce_leadership(now_ms, out),
            RaftRole::Follower(_) => {
                self.fetch_from_leader(now_ms, out);
                self.send_own_request(now_ms, out);
            }
            RaftRole::Resigned { unacknowledged, .. } => {
                self.announce_resignation(now_ms, unacknowledged.clone(), out);
            }
        }
    }

    fn ask_for_votes(&mut self, now_ms: i64, voters: Vec<NodeId>, out: &mut Vec<RaftAction>) {
        let pre_vote = matches!(self.role, RaftRole::Prospective { .. });
        for id in voters {
            let vote = Vote {
                candidate: self.me,
                epoch: self.election.epoch,
                last: self.end(),
                voter: self.voters.latest().get(id).map(|voter| voter.key),
                pre_vote,
            };
            self.send_to_voter(now_ms, id, QuorumRequest::Vote(vote), out);
        }
    }

    fn announce_leadership(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        let silence_ms = self.settings.begin_quorum_ms();
        let RaftRole::Leader(leader) = &mut self.role else { return };
        if now_ms < leader.begin_quorum_due_ms {
            return;
        }
        leader.begin_quorum_due_ms = now_ms + silence_ms;
        let silent: Vec<ReplicaKey> = leader.silent_voters(now_ms, silence_ms);
        for voter in silent {
            let begin = BeginQuorumEpoch {
                leader: self.me.id,
                epoch: self.election.epoch,
                endpoints: self.endpoints.clone(),
                voter: Some(voter),
            };
            self.send_to_voter(now_ms, voter.id, QuorumRequest::BeginQuorumEpoch(begin), out);
        }
    }

    fn announce_resignation(
        &mut self,
        now_ms: i64,
        voters: Vec<NodeId>,
        out: &mut Vec<RaftAction>,
    ) {
        let RaftRole::Resigned { successors, .. } = &self.role else { return };
        let end = EndQuorumEpoch {
            leader: self.me.id,
            epoch: self.election.epoch,
            endpoints: self.endpoints.clone(),
            successors: successors.clone(),
        };
        for id in voters {
            self.send_to_voter(now_ms, id, QuorumRequest::EndQuorumEpoch(end.clone()), out);
        }
    }

    /// Fetches from the leader. While the leader does not respond, this asks other replicas whether there is a newer leader.
    fn fetch_from_leader(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        let Some(leader) = self.election.leader else { return };
        if self.peers.is_backing_off(leader, now_ms) {
            self.look_for_leader(now_ms, out);
            return;
        }
        if self.peers.is_awaiting(now_ms) || !self.may_fetch() || self.is_paused(now_ms) {
            return;
        }
        let Some(endpoint) = self.leader_endpoints.get(&self.listener).cloned() else { return };
        let request = self.fetch_request();
        self.send_to(now_ms, leader, endpoint, request, out);
    }

    /// Looks for the leader. Any request will do, because every response names the current leader. A voter with an empty directory
    /// asks about the other voters' logs, and any other replica fetches.
    fn look_for_leader(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        if self.is_blank() {
            self.ask_for_log_state(now_ms, out);
        } else {
            self.fetch_from_anybody(now_ms, out);
        }
    }

    fn is_paused(&mut self, now_ms: i64) -> bool {
        let RaftRole::Follower(follower) = &mut self.role else { return false };
        follower.paused_until_ms = follower.paused_until_ms.filter(|until_ms| now_ms < *until_ms);
        follower.paused_until_ms.is_some()
    }

    /// Fetches from a random voter or bootstrap server, one at a time. Both lists may be out of date.
    fn fetch_from_anybody(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        if self.peers.is_awaiting(now_ms) || !self.may_fetch() {
            return;
        }
        let listener = &self.listener;
        let voters = self.voters.latest().iter().filter(|voter| voter.key.id != self.me.id);
        let mut known: Vec<(NodeId, Endpoint)> = voters
            .filter_map(|voter| Some((voter.key.id, voter.endpoints.get(listener)?.clone())))
            .collect();
        for (id, server) in &self.bootstrap {
            if !known.iter().any(|(_, endpoint)| endpoint == server) {
                known.push((*id, server.clone()));
            }
        }
        known.retain(|(id, _)| self.peers.is_ready(*id, now_ms));
        let Ok(count) = i64::try_from(known.len()) else { return };
        if count == 0 {
            return;
        }
        let Ok(chosen) = usize::try_from(self.random.below_i64(count)) else { return };
        let (id, endpoint) = known.swap_remove(chosen);
        let request = self.fetch_request();
        self.send_to(now_ms, id, endpoint, request, out);
    }

    /// Whether this replica may send a fetch, which tells the leader that it has all records below the fetch offset. A controller
    /// must first have them on stable storage, even as an observer, because the leader may already have made it a voter. No replica
    /// fetches while it installs a snapshot.
    fn may_fetch(&self) -> bool {
        let installing = match &self.role {
            RaftRole::Follower(follower) => {
                follower.copying.is_some_and(|copying| copying.is_whole)
            }
            _ => false,
        };
        let may_vote = self.is_voter() || !self.endpoints.is_empty();
        let synced = self.log.durable == self.log.end || planted(Plant::FollowerCountsUnsynced);
        !installing && (!may_vote || synced)
    }

    fn fetch_request(&self) -> QuorumRequest {
        let replica = self.me;
        let epoch = self.election.epoch;
        if let RaftRole::Follower(follower) = &self.role
            && let Some(copying) = follower.copying
        {
            return QuorumRequest::FetchSnapshot(FetchSnapshot {
                replica,
                epoch,
                snapshot: copying.snapshot,
                position: copying.position,
                max_bytes: self.settings.snapshot_max_bytes,
            });
        }
        QuorumRequest::Fetch(QuorumFetch {
            replica,
            epoch,
            at: self.end(),
            max_wait_ms: self.settings.fetch_max_wait_ms,
            max_bytes: self.settings.fetch_max_bytes,
            high_watermark: self.committed.min(self.applied),
        })
    }

    /// Sends the request. False if the voter still has to answer another one, is in a pause after a
    /// failure, or has no known address.
    pub(super) fn send_to_voter(
        &mut self,
        now_ms: i64,
        id: NodeId,
        request: QuorumRequest,
        out: &mut Vec<RaftAction>,
    ) -> bool {
        let endpoint = self.voters.latest().endpoint(id, &self.listener).cloned();
        let Some(endpoint) = endpoint else { return false };
        if !self.peers.is_ready(id, now_ms) {
            return false;
        }
        self.send_to(now_ms, id, endpoint, request, out);
        true
    }

    fn send_to(
        &mut self,
        now_ms: i64,
        to: NodeId,
        endpoint: Endpoint,
        request: QuorumRequest,
        out: &mut Vec<RaftAction>,
    ) {
        let correlation = self.peers.sent(to, now_ms + self.settings.request_timeout_ms);
        out.push(RaftAction::Send { to, endpoint, correlation, request });
    }
}
