//! Votes (KIP-595) and pre-votes (KIP-996).

use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;

use crate::action::{RaftAction, RaftToken};
use crate::election::ElectionState;
use crate::message::{Vote, VoteAnswer};
use crate::raft::Raft;
use crate::replica::NodeId;
use crate::role::RaftRole;

impl Raft {
    pub(super) fn vote_requested(
        &mut self,
        now_ms: i64,
        token: RaftToken,
        vote: &Vote,
        out: &mut Vec<RaftAction>,
    ) {
        let (error, granted) = match self.reject_vote(vote) {
            Some(error) => (error, false),
            None => self.decide_vote(now_ms, vote, out),
        };
        if error == ErrorCode::None {
            self.note_candidate(now_ms, vote, out);
        }
        let reply = VoteAnswer { answer: self.answer(error), granted };
        out.push(RaftAction::ReplyVote { token, reply });
    }

    /// The error for a Vote request that is invalid whatever this replica's role is.
    fn reject_vote(&self, vote: &Vote) -> Option<ErrorCode> {
        // A candidate's epoch is new, so its log has no record of it. A pre-vote names the current epoch,
        // which may have records.
        let from_the_future =
            vote.last.epoch > vote.epoch || (!vote.pre_vote && vote.last.epoch == vote.epoch);
        if vote.last.offset < 0 || vote.last.epoch < 0 || from_the_future {
            return Some(ErrorCode::InvalidRequest);
        }
        self.reject_voter_request(vote.candidate.id, vote.epoch)
    }

    /// Rejects requests of an old epoch, and those without a valid sender.
    pub(super) fn reject_voter_request(&self, from: NodeId, epoch: i32) -> Option<ErrorCode> {
        if epoch < self.election.epoch {
            Some(ErrorCode::FencedLeaderEpoch)
        } else if from.0 < 0 || from == self.me.id {
            Some(ErrorCode::InvalidRequest)
        } else {
            None
        }
    }

    fn decide_vote(
        &mut self,
        now_ms: i64,
        vote: &Vote,
        out: &mut Vec<RaftAction>,
    ) -> (ErrorCode, bool) {
        if vote.epoch > self.election.epoch {
            self.become_unattached(now_ms, vote.epoch, None, out);
        }
        if vote.voter.is_some_and(|named| !self.me.is_meant_by(&named)) {
            return (ErrorCode::InvalidVoterKey, false);
        }
        let granted = self.can_grant(now_ms, vote);
        let election_epoch = vote.epoch + i32::from(vote.pre_vote);
        if granted && !self.is_blank() && election_epoch < self.votes_from() {
            // This voter may not vote until a later epoch. The error tells the candidate that epoch, so that it tries again there.
            self.become_unattached(now_ms, self.votes_from() - 1, None, out);
            return (ErrorCode::FencedLeaderEpoch, false);
        }
        if granted && !vote.pre_vote && self.election.voted.is_none() {
            let voted = Some(vote.candidate);
            self.set_election(ElectionState { voted, ..self.election.clone() }, out);
            // Restart the election timer, to give the candidate the time of a whole election.
            let due = self.election_due(now_ms);
            if let RaftRole::Unattached { election_due_ms }
            | RaftRole::Prospective { election_due_ms, .. } = &mut self.role
            {
                *election_due_ms = due;
            }
        }
        (ErrorCode::None, granted)
    }

    fn can_grant(&self, now_ms: i64, vote: &Vote) -> bool {
        if self.election.has_given_up() || self.is_blank() && !self.may_grant_blank(now_ms, vote) {
            return false;
        }
        // A replica with an empty log may be a voter that has lost its disk and does not know it, so it must not vote. This never
        // blocks a new voter, which catches up before it is added.
        if self.log.end == 0 && !self.is_voter() && vote.last.offset > 0 {
            return false;
        }
        let complete = vote.last >= self.end() || planted(Plant::IncompleteLogElected);
        match &self.role {
            RaftRole::Leader(_) => false,
            RaftRole::Follower(follower) => vote.pre_vote && !follower.has_fetched && complete,
            RaftRole::Resigned { .. } | RaftRole::Candidate { .. } => vote.pre_vote && complete,
            RaftRole::Prospective { .. } if vote.pre_vote => complete && !self.goes_first(vote),
            RaftRole::Unattached { .. } if vote.pre_vote => complete,
            RaftRole::Unattached { .. } | RaftRole::Prospective { .. } => match self.election.voted
            {
                Some(_) if planted(Plant::VotesTwice) => complete,
                Some(voted) => vote.candidate.is_meant_by(&voted),
                None => self.election.leader.is_none() && complete,
            },
        }
    }

    pub(super) fn vote_answered(
        &mut self,
        now_ms: i64,
        from: NodeId,
        vote: VoteAnswer,
        out: &mut Vec<RaftAction>,
    ) -> bool {
        let granted = vote.granted;
        let error = vote.answer.error;
        if let Some(answered) = self.process_status(now_ms, vote.answer, out) {
            return answered;
        }
        if error != ErrorCode::None {
            return false;
        }
        if self.is_blank() {
            self.log_state_answered(now_ms, from, granted, out);
            // Back off, and then ask this voter again.
            return false;
        }
        if !granted && matches!(self.role, RaftRole::Prospective { .. }) && self.misses_leader() {
            return self.early_election_rejected(now_ms, from, out);
        }
        match &mut self.role {
            RaftRole::Prospective { tally, .. } => {
                tally.record(from, granted);
                if tally.is_won() {
                    self.become_candidate(now_ms, out);
                } else if tally.is_lost() {
                    self.give_up_prospect(now_ms, out);
                }
            }
            RaftRole::Candidate { tally, .. } => {
                tally.record(from, granted);
                if tally.is_won() {
                    self.become_leader(now_ms, out);
                }
                // A candidate that lost waits until its timeout, so that others can try.
            }
            _ => {}
        }
        true
    }

    /// Handles a voter that does not support pre-votes (before KIP-996): this replica skips the pre-vote and asks for real votes.
    pub(super) fn vote_unsupported(
        &mut self,
        now_ms: i64,
        from: NodeId,
        out: &mut Vec<RaftAction>,
    ) -> bool {
        self.reports.probe_unsupported(from);
        if matches!(self.role, RaftRole::Prospective { .. }) {
            self.become_candidate(now_ms, out);
            return true;
        }
        false
    }

    /// A majority rejected the pre-vote, or it timed out. Returns to the leader, if one is known.
    pub(super) fn give_up_prospect(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        let ElectionState { epoch, leader, .. } = self.election;
        match leader {
            Some(leader) if !self.leader_endpoints.is_empty() && leader != self.me.id => {
                let endpoints = self.leader_endpoints.clone();
                self.become_follower(now_ms, epoch, leader, endpoints, out);
            }
            _ => self.become_unattached(now_ms, epoch, leader, out),
        }
    }
}
