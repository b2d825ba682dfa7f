//! Handles BeginQuorumEpoch and EndQuorumEpoch, and learns of new leaders from the leader id and epoch in every response (KIP-595).

use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;

use crate::action::{RaftAction, RaftToken};
use crate::message::{BeginQuorumEpoch, EndQuorumEpoch, ResponseStatus};
use crate::raft::Raft;
use crate::replica::{Endpoints, NodeId, ReplicaKey};
use crate::role::RaftRole;

impl Raft {
    pub(super) fn begin_requested(
        &mut self,
        now_ms: i64,
        token: RaftToken,
        begin: BeginQuorumEpoch,
        out: &mut Vec<RaftAction>,
    ) {
        let error = match self.reject_voter_request(begin.leader, begin.epoch) {
            Some(error) => error,
            None => self.leader_announced(now_ms, begin.leader, begin.epoch, begin.endpoints, out),
        };
        let error = match begin.voter {
            Some(named) if error == ErrorCode::None && !self.me.is_meant_by(&named) => {
                ErrorCode::InvalidVoterKey
            }
            _ => error,
        };
        let reply = self.answer(error);
        out.push(RaftAction::Reply { token, reply });
    }

    pub(super) fn end_requested(
        &mut self,
        now_ms: i64,
        token: RaftToken,
        end: EndQuorumEpoch,
        out: &mut Vec<RaftAction>,
    ) {
        let error = match self.reject_voter_request(end.leader, end.epoch) {
            Some(error) => error,
            None => self.leader_announced(now_ms, end.leader, end.epoch, end.endpoints, out),
        };
        if error == ErrorCode::None && self.election.leader == Some(end.leader) {
            let due_ms = now_ms + self.succession_backoff_ms(&end.successors);
            if let RaftRole::Follower(follower) = &mut self.role {
                follower.fetch_due_ms = due_ms;
            }
        }
        let reply = self.answer(error);
        out.push(RaftAction::Reply { token, reply });
    }

    /// Delay before this voter starts an election: none for the first successor, longer for each next one.
    fn succession_backoff_ms(&self, successors: &[ReplicaKey]) -> i64 {
        let max_ms = self.settings.election_backoff_max_ms;
        let position = successors.iter().position(|successor| self.me.is_meant_by(successor));
        match position {
            Some(0) => 0,
            Some(position) => {
                let halvings = (successors.len() - 1).min(62);
                let doublings = (position - 1).min(62);
                (max_ms >> halvings).saturating_mul(1 << doublings).min(max_ms)
            }
            None => max_ms,
        }
    }

    /// Handles a request that names `leader` as the leader of `epoch`, which is not below the current epoch.
    fn leader_announced(
        &mut self,
        now_ms: i64,
        leader: NodeId,
        epoch: i32,
        endpoints: Endpoints,
        out: &mut Vec<RaftAction>,
    ) -> ErrorCode {
        let endpoints = self.endpoints_of(leader, endpoints);
        if self.learn_leader(now_ms, Some(leader), epoch, endpoints, out) {
            ErrorCode::None
        } else {
            ErrorCode::InvalidRequest
        }
    }

    /// The reported endpoints, or those of the voter set if none were reported.
    fn endpoints_of(&self, leader: NodeId, reported: Endpoints) -> Endpoints {
        if reported.is_empty() { self.voters.latest().endpoints(leader) } else { reported }
    }

    /// Another replica named the leader of `epoch`. Returns false, and changes nothing, if that contradicts
    /// what this replica knows.
    pub(super) fn learn_leader(
        &mut self,
        now_ms: i64,
        leader: Option<NodeId>,
        epoch: i32,
        endpoints: Endpoints,
        out: &mut Vec<RaftAction>,
    ) -> bool {
        let ours = self.election.epoch;
        if leader == Some(self.me.id) && self.may_have_forgotten(epoch) {
            if epoch > ours {
                self.become_unattached(now_ms, epoch, None, out);
            }
            return true;
        }
        let contradicts = match leader {
            Some(leader) if leader == self.me.id => {
                epoch > ours || (epoch == ours && self.election.leader != Some(leader))
            }
            Some(leader) => {
                epoch == ours && self.election.leader.is_some_and(|known| known != leader)
            }
            None => false,
        };
        if contradicts {
            let name =
                |id: Option<NodeId>| id.map_or("nobody".to_owned(), |id| format!("node {id}"));
            let what = format!(
                "ignored a peer that names {} as the leader of epoch {epoch}: this node knows {} as the leader \
                 of epoch {ours}",
                name(leader),
                name(self.election.leader)
            );
            out.push(RaftAction::Fault { fatal: false, what });
            return false;
        }
        if epoch < ours || leader == Some(self.me.id) {
            return true;
        }
        let is_new = epoch > ours
            || self.election.leader.is_none()
            || endpoints.len() > self.leader_endpoints.len();
        match leader {
            Some(leader) if is_new && !endpoints.is_empty() => {
                self.become_follower(now_ms, epoch, leader, endpoints, out);
            }
            // The new epoch has no known leader, or the leader's address is unknown. The leader will send it with BeginQuorumEpoch.
            Some(_) | None if epoch > ours => {
                self.become_unattached(now_ms, epoch, leader, out);
            }
            _ => {}
        }
        true
    }

    /// Processes the fields that all responses share. Returns `None` if the caller must process the rest.
    /// Otherwise the response is done, and the result says whether the peer may be asked again at once.
    pub(super) fn process_status(
        &mut self,
        now_ms: i64,
        answer: ResponseStatus,
        out: &mut Vec<RaftAction>,
    ) -> Option<bool> {
        let ResponseStatus { error, epoch, leader, endpoints } = answer;
        if epoch < self.election.epoch && planted(Plant::OldAnswerTaken) {
            return None;
        }
        if epoch < self.election.epoch || error == ErrorCode::UnknownLeaderEpoch {
            // A fetching replica backs off from this peer and asks other peers first. The peer may be this replica's former leader
            // after the loss of its disk, and would then send the same response again at once.
            return Some(!matches!(self.role, RaftRole::Unattached { .. } | RaftRole::Follower(_)));
        }
        let endpoints = match leader {
            Some(leader) => self.endpoints_of(leader, endpoints),
            None => endpoints,
        };
        let stale =
            error == ErrorCode::FencedLeaderEpoch || error == ErrorCode::NotLeaderOrFollower;
        if epoch > self.election.epoch || stale {
            // A peer that knows no more than this replica is not asked again at once.
            let before = (self.election.epoch, self.election.leader);
            let possible = self.learn_leader(now_ms, leader, epoch, endpoints, out);
            return Some(possible && before != (self.election.epoch, self.election.leader));
        }
        // This replica may know the leader's id but not its address, which the response can supply.
        let lacks_leader =
            self.election.leader.is_none() || matches!(self.role, RaftRole::Unattached { .. });
        if leader.is_some() && lacks_leader {
            if !self.learn_leader(now_ms, leader, epoch, endpoints, out) {
                return Some(false);
            }
            return if error == ErrorCode::None { None } else { Some(true) };
        }
        match error {
            // A node with a new disk rejects requests for its former directory id with InvalidVoterKey. An immediate retry would
            // get the same error.
            ErrorCode::BrokerNotAvailable
            | ErrorCode::InvalidRequest
            | ErrorCode::InvalidVoterKey => Some(false),
            _ => None,
        }
    }

    /// Handles a response to BeginQuorumEpoch. There is nothing to record: the voter's fetches will show whether it follows.
    pub(super) fn begin_answered(
        &mut self,
        now_ms: i64,
        answer: ResponseStatus,
        out: &mut Vec<RaftAction>,
    ) -> bool {
        let error = answer.error;
        self.process_status(now_ms, answer, out).unwrap_or(error == ErrorCode::None)
    }

    pub(super) fn end_answered(
        &mut self,
        now_ms: i64,
        from: NodeId,
        answer: ResponseStatus,
        out: &mut Vec<RaftAction>,
    ) -> bool {
        let error = answer.error;
        if let Some(answered) = self.process_status(now_ms, answer, out) {
            return answered;
        }
        if let RaftRole::Resigned { unacknowledged, .. } = &mut self.role
            && error == ErrorCode::None
        {
            unacknowledged.retain(|voter| *voter != from);
        }
        error == ErrorCode::None
    }
}
