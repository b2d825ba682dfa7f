//! Adds, removes and updates voters (KIP-853). The leader makes one change at a time. The next one must
//! wait until the last is committed, so that any two consecutive majorities have a voter in common.

use ottla_protocol::ErrorCode;

use crate::action::{RaftAction, RaftToken};
use crate::message::{AddVoter, QuorumRequest, QuorumResponse, RemoveVoter, UpdateVoter};
use crate::raft::Raft;
use crate::role::RaftRole;
use crate::voters::{Voter, VoterSet};

/// The `kraft.version` from which on the log holds the voters.
pub(super) const RECONFIGURABLE: i16 = 1;

/// This replica's own request to become a voter, or to update itself in the voter set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct OwnVoterRequest {
    /// Time of the next request to the leader.
    pub(super) due_ms: i64,
    /// Correlation id of the request that is not answered yet.
    pub(super) correlation: Option<u64>,
    /// The last epoch in which this voter has reported its directory id and endpoints to the leader. It is used only while the log
    /// does not hold the voters (`kraft.version` 0).
    pub(super) reported: Option<i32>,
}

impl Raft {
    pub(super) fn add_voter_requested(
        &mut self,
        now_ms: i64,
        token: RaftToken,
        add: AddVoter,
        out: &mut Vec<RaftAction>,
    ) {
        let changed = self.check_changeable().and_then(|()| self.with_voter(now_ms, &add.voter));
        let early = !add.ack_when_committed;
        self.change_voters(now_ms, token, changed, early, out);
    }

    fn with_voter(&self, now_ms: i64, voter: &Voter) -> Result<VoterSet, ErrorCode> {
        let RaftRole::Leader(leader) = &self.role else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        let set = self.voters.latest();
        if set.get(voter.key.id).is_some() {
            return Err(ErrorCode::DuplicateVoter);
        }
        self.check_usable(voter)?;
        if !leader.is_caught_up(&voter.key, now_ms) {
            return Err(ErrorCode::RequestTimedOut);
        }
        set.with(voter.clone()).ok_or(ErrorCode::DuplicateVoter)
    }

    pub(super) fn remove_voter_requested(
        &mut self,
        now_ms: i64,
        token: RaftToken,
        remove: &RemoveVoter,
        out: &mut Vec<RaftAction>,
    ) {
        let changed = self.check_changeable().and_then(|()| {
            let set = self.voters.latest();
            let is_known = set.get(remove.voter.id).is_some_and(|known| known.key == remove.voter);
            if !is_known {
                return Err(ErrorCode::VoterNotFound);
            }
            set.without(&remove.voter).ok_or(ErrorCode::InvalidRequest)
        });
        self.change_voters(now_ms, token, changed, false, out);
    }

    pub(super) fn update_voter_requested(
        &mut self,
        now_ms: i64,
        token: RaftToken,
        update: UpdateVoter,
        out: &mut Vec<RaftAction>,
    ) {
        let epoch = self.election.epoch;
        let stale = match update.epoch {
            reported if reported < epoch => Err(ErrorCode::FencedLeaderEpoch),
            reported if reported > epoch => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Ok(()),
        };
        let is_configured = self.kraft_version() < RECONFIGURABLE;
        let changed = stale.and_then(|()| {
            if let RaftRole::Leader(leader) = &mut self.role
                && is_configured
            {
                // With `kraft.version` 0 the configuration names the voters, so the leader keeps the update in memory and writes no
                // record.
                let voters = self.voters.latest().clone();
                if voters.get(update.voter.key.id).is_some() {
                    leader.reported.insert(update.voter.key.id, update.voter);
                }
                return Ok(voters);
            }
            self.check_changeable()?;
            self.check_usable(&update.voter)?;
            let set = self.voters.latest();
            let known = set.get(update.voter.key.id).filter(|known| known.key == update.voter.key);
            known.and_then(|_| set.with_updated(update.voter)).ok_or(ErrorCode::VoterNotFound)
        });
        self.change_voters(now_ms, token, changed, false, out);
    }

    /// Returns an error if the voters cannot change at this time.
    fn check_changeable(&self) -> Result<(), ErrorCode> {
        let RaftRole::Leader(leader) = &self.role else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        if self.kraft_version() < RECONFIGURABLE {
            return Err(ErrorCode::UnsupportedVersion);
        }
        // A leader does not know what is committed until a record of its own epoch is. Changing voters
        // before that is the known bug of Raft's single-server changes.
        let Some(high_watermark) = leader.high_watermark else {
            return Err(ErrorCode::RequestTimedOut);
        };
        let is_committed = self.voters.latest_offset().is_some_and(|at| at < high_watermark);
        if is_committed { Ok(()) } else { Err(ErrorCode::RequestTimedOut) }
    }

    /// Returns an error unless the quorum can use this voter at its current `kraft.version`.
    fn check_usable(&self, voter: &Voter) -> Result<(), ErrorCode> {
        self.check_supports(voter, self.kraft_version())
    }

    /// Returns an error unless the quorum could use this voter at the `kraft.version` `version`.
    pub(super) fn check_supports(&self, voter: &Voter, version: i16) -> Result<(), ErrorCode> {
        let (lowest, highest) = voter.kraft_versions;
        let has_version = (lowest..=highest).contains(&version);
        let has_directory = voter.key.directory_id.is_some() && voter.key.id.0 >= 0;
        let has_listener = voter.endpoints.contains_key(&self.listener);
        if has_version && has_directory && has_listener {
            Ok(())
        } else {
            Err(ErrorCode::InvalidRequest)
        }
    }

    /// Appends the new voter set to the log. The request is answered at once if `early` is set, and otherwise when the set is
    /// committed.
    fn change_voters(
        &mut self,
        now_ms: i64,
        token: RaftToken,
        changed: Result<VoterSet, ErrorCode>,
        early: bool,
        out: &mut Vec<RaftAction>,
    ) {
        let set = match changed {
            Ok(set) if set != *self.voters.latest() => set,
            unchanged_or_refused => {
                let error = unchanged_or_refused.err().unwrap_or(ErrorCode::None);
                let reply = self.answer(error);
                return out.push(RaftAction::Reply { token, reply });
            }
        };
        assert!(set.overlaps(self.voters.latest()), "only one voter changes at a time");
        let base_offset = self.log.end;
        let epoch = self.election.epoch;
        self.log.append(epoch, 1);
        self.voters.add(base_offset, set.clone());
        let check_quorum_ms = self.settings.check_quorum_ms();
        if let RaftRole::Leader(leader) = &mut self.role {
            leader.set_voters(&set);
            // Check-quorum was off while the leader was the only voter. It starts here.
            leader.check_quorum_due_ms = now_ms + check_quorum_ms;
            leader.changing = (!early).then_some(token);
        }
        out.push(RaftAction::AppendVoters { base_offset, epoch, voters: set, is_first: false });
        if early {
            let reply = self.answer(ErrorCode::None);
            out.push(RaftAction::Reply { token, reply });
        }
        // Recompute the high watermark, because the new voter set may be smaller, so that a majority of it already has more
        // records.
        self.advance(now_ms, out);
        self.answer_delayed(now_ms, out);
    }

    /// The high watermark moved. Answers the request for the latest change if that is committed. A leader
    /// that was removed resigns.
    pub(super) fn voters_committed(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        let RaftRole::Leader(leader) = &mut self.role else { return };
        let high_watermark = leader.high_watermark.unwrap_or(-1);
        if self.voters.latest_offset().is_none_or(|at| at >= high_watermark) {
            return;
        }
        if let Some(token) = leader.changing.take() {
            let reply = self.answer(ErrorCode::None);
            out.push(RaftAction::Reply { token, reply });
        }
        if !self.is_voter() {
            self.resign(now_ms, out);
        }
    }

    /// Fails the pending request to change the voters when this replica stops leading. The change may still be committed later.
    pub(super) fn reject_change(&mut self, out: &mut Vec<RaftAction>) {
        let RaftRole::Leader(leader) = &mut self.role else { return };
        if let Some(token) = leader.changing.take() {
            let reply = self.answer(ErrorCode::NotLeaderOrFollower);
            out.push(RaftAction::Reply { token, reply });
        }
    }

    /// Makes this replica ask the leader to add it to the voters, until it has become one. Unlike with `auto_join`, it does not
    /// replace a voter that has its node id, and it does not ask again after it is removed.
    pub fn join_once(&mut self) {
        self.joins_once = !self.is_voter();
    }

    /// Sends the leader this replica's own request: to join the voters (`auto_join`), or to update itself in their set. Fetches
    /// continue meanwhile, because the change cannot be committed without them.
    pub(super) fn send_own_request(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        self.joins_once &= !self.is_voter();
        if now_ms < self.own_request_due_ms() {
            return;
        }
        let Some(leader) = self.election.leader else { return };
        let Some(request) = self.own_voter_request() else { return };
        let Some(endpoint) = self.leader_endpoints.get(&self.listener).cloned() else { return };
        let correlation = self.peers.count();
        self.own_request.due_ms = now_ms + self.settings.fetch_timeout_ms;
        self.own_request.correlation = Some(correlation);
        out.push(RaftAction::Send { to: leader, endpoint, correlation, request });
    }

    /// When [`Raft::send_own_request`] has to run next.
    pub(super) fn own_request_due_ms(&self) -> i64 {
        let follows = matches!(&self.role, RaftRole::Follower(follower) if follower.has_fetched)
            && self.election.leader.is_some()
            && self.leader_endpoints.contains_key(&self.listener);
        if follows && self.own_voter_request().is_some() {
            self.own_request.due_ms
        } else {
            i64::MAX
        }
    }

    fn own_voter_request(&self) -> Option<QuorumRequest> {
        let me = self.as_voter();
        if self.me.directory_id.is_none() || !me.endpoints.contains_key(&self.listener) {
            return None;
        }
        if self.kraft_version() < RECONFIGURABLE {
            // The configuration has no directory ids, so each new leader gets this report.
            let epoch = self.election.epoch;
            let is_reported = self.own_request.reported == Some(epoch) || !self.is_voter();
            return (!is_reported)
                .then_some(QuorumRequest::UpdateVoter(UpdateVoter { epoch, voter: me }));
        }
        match self.voters.latest().get(self.me.id) {
            Some(known) if known.key == me.key => {
                let epoch = self.election.epoch;
                (*known != me)
                    .then_some(QuorumRequest::UpdateVoter(UpdateVoter { epoch, voter: me }))
            }
            Some(_) if !self.auto_join => None,
            None if !self.auto_join && !self.joins_once => None,
            // This node has lost its disk. The old replica will never return, so it is removed first.
            Some(known) => Some(QuorumRequest::RemoveVoter(RemoveVoter { voter: known.key })),
            None => {
                Some(QuorumRequest::AddVoter(AddVoter { voter: me, ack_when_committed: false }))
            }
        }
    }

    pub(super) fn as_voter(&self) -> Voter {
        Voter {
            key: self.me,
            endpoints: self.endpoints.clone(),
            kraft_versions: self.kraft_versions,
        }
    }

    /// Handles the leader's response to this replica's own request. Any change of the voter set arrives through the log.
    pub(super) fn own_request_answered(
        &mut self,
        now_ms: i64,
        response: &QuorumResponse,
        out: &mut Vec<RaftAction>,
    ) {
        self.own_request.correlation = None;
        let error = response.answer().map(|answer| answer.error);
        let is_old = matches!(response, QuorumResponse::Unsupported)
            || error == Some(ErrorCode::UnsupportedVersion);
        if is_old || error == Some(ErrorCode::None) {
            // A leader that does not support the request is not asked again.
            self.own_request.reported = Some(self.election.epoch);
        }
        let Some(answer) = response.answer().cloned() else { return };
        let is_configured = self.kraft_version() < RECONFIGURABLE;
        if !matches!(answer.error, ErrorCode::None | ErrorCode::RequestTimedOut) && !is_configured {
            let error = answer.error;
            let what =
                format!("the leader rejected this node's request to change the voters: {error}");
            out.push(RaftAction::Fault { fatal: false, what });
        }
        self.process_status(now_ms, answer, out);
    }
}
