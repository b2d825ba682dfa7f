//! The rules for a *blank* voter: one with an empty metadata directory, which may have voted before it lost its disk. It asks the
//! other voters about their logs. It takes part in elections only after all voters turned out to be empty, so that they start a new
//! quorum, or after it has caught up with a leader. See [`crate::founding`].

use crate::action::RaftAction;
use crate::election::ElectionState;
use crate::founding::{BootstrapDecision, VoterLogState, VoterLogs};
use crate::message::{QuorumRequest, Vote};
use crate::offset::OffsetAndEpoch;
use crate::raft::Raft;
use crate::replica::NodeId;
use crate::role::RaftRole;

/// The delay before the first election of a new quorum, so that the other voters also learn that they may vote.
const FIRST_STANDS_MS: i64 = 50;

impl Raft {
    /// Whether this is a blank voter. That cannot happen if the log names the voters by directory id (KIP-853), because a node that
    /// has lost its disk is then another replica.
    pub(super) fn is_blank(&self) -> bool {
        self.election.is_blank() && self.kraft_version() == 0 && self.is_voter()
    }

    /// The first epoch in which this voter may vote.
    pub(super) fn votes_from(&self) -> i32 {
        if self.election.is_blank() { 0 } else { self.election.votes_from }
    }

    /// Whether this replica may have led `epoch`, or voted in it, and no longer knows that because it has lost its disk.
    pub(super) fn may_have_forgotten(&self, epoch: i32) -> bool {
        self.is_blank() || epoch < self.votes_from()
    }

    /// Ends the blank state at startup if there is nothing to check: an observer has never voted, and a single voter has nobody to
    /// ask.
    pub(super) fn skip_log_probe(&mut self) {
        if self.election.is_blank() && (!self.is_blank() || self.voters.latest().len() == 1) {
            self.election.votes_from = 0;
        }
    }

    /// Asks each voter whether its log is empty, by a pre-vote for an empty log. A voter grants that only if its own log is empty
    /// and it follows no leader, so this works with every implementation of KIP-996.
    pub(super) fn ask_for_log_state(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        for id in self.other_voters() {
            let vote = Vote {
                candidate: self.me,
                epoch: self.election.epoch,
                last: OffsetAndEpoch::default(),
                voter: self.voters.latest().get(id).map(|voter| voter.key),
                pre_vote: true,
            };
            if self.send_to_voter(now_ms, id, QuorumRequest::Vote(vote), out) {
                self.reports.asked(id, now_ms);
            }
        }
    }

    /// Handles a voter's response to [`Raft::ask_for_log_state`].
    pub(super) fn log_state_answered(
        &mut self,
        now_ms: i64,
        from: NodeId,
        is_empty: bool,
        out: &mut Vec<RaftAction>,
    ) {
        self.reports.answered(from, is_empty, now_ms);
        self.found_quorum(now_ms, out);
    }

    /// Records whether the candidate's log is empty, which its Vote request shows.
    pub(super) fn note_candidate(&mut self, now_ms: i64, vote: &Vote, out: &mut Vec<RaftAction>) {
        let id = vote.candidate.id;
        if id != self.me.id && self.voters.latest().contains(&vote.candidate) {
            self.reports.vote_requested_by(id, vote.last == OffsetAndEpoch::default(), now_ms);
            self.found_quorum(now_ms, out);
        }
    }

    fn outlook(&self, now_ms: i64) -> BootstrapDecision {
        self.reports.outlook(self.me.id, &self.voters.latest().ids(), now_ms)
    }

    /// Starts a new quorum if no voter has any records. This voter takes part in elections from then on.
    fn found_quorum(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        let is_waiting = self.is_blank() && matches!(self.role, RaftRole::Unattached { .. });
        if !is_waiting || self.outlook(now_ms) != BootstrapDecision::Found {
            return;
        }
        // In the current epoch it may have voted before it lost its disk.
        let epoch = self.election.epoch;
        let votes_from = if epoch == 0 { 0 } else { epoch + 1 };
        self.set_election(ElectionState { votes_from, ..self.election.clone() }, out);
        out.push(RaftAction::Admitted { is_founder: true });
        let present = self.voters.latest().ids().into_iter();
        let before_me = present.filter(|id| *id < self.me.id && !self.reports.is_given_up(*id));
        let rank = i64::try_from(before_me.count()).unwrap_or(0);
        let due_ms = now_ms + FIRST_STANDS_MS + rank * self.settings.election_timeout_ms / 2;
        self.role = RaftRole::Unattached { election_due_ms: due_ms };
    }

    /// Lets a blank voter take part in elections once it has stored all records below the leader's high watermark. These include
    /// all committed records that it may have acknowledged before it lost its disk.
    pub(super) fn end_blank_state(&mut self, high_watermark: i64, out: &mut Vec<RaftAction>) {
        let waits = self.is_blank() || self.election.has_given_up();
        if waits && high_watermark >= 0 && self.log.durable >= high_watermark {
            let votes_from = self.election.epoch.saturating_add(ElectionState::FORGOTTEN_EPOCHS);
            self.set_election(ElectionState { votes_from, ..self.election.clone() }, out);
            out.push(RaftAction::Admitted { is_founder: false });
        }
    }

    /// Whether a blank voter grants this vote. Another blank voter's pre-vote is granted: it only asks
    /// whether the log is empty.
    pub(super) fn may_grant_blank(&self, now_ms: i64, vote: &Vote) -> bool {
        let is_empty = vote.last == OffsetAndEpoch::default();
        match vote.pre_vote && is_empty {
            true => true,
            false => !is_empty && self.outlook(now_ms) == BootstrapDecision::Restore,
        }
    }

    /// Groups the voters by the state of their logs, for a warning. `None` unless voters without data are the reason why the quorum
    /// has no leader.
    pub fn voter_logs(&self, now_ms: i64) -> Option<VoterLogs> {
        let is_led = match &self.role {
            RaftRole::Leader(_) => true,
            RaftRole::Follower(follower) => follower.has_fetched,
            _ => false,
        };
        if is_led || !self.is_voter() || self.election.has_given_up() {
            return None;
        }
        let mut logs = VoterLogs::default();
        for id in self.voters.latest().ids() {
            let memory = match id == self.me.id {
                true if self.log.end == 0 => VoterLogState::Empty,
                true => VoterLogState::Kept,
                false => self.reports.memory(id, now_ms),
            };
            match memory {
                VoterLogState::Silent => logs.silent.push(id),
                VoterLogState::Empty => logs.empty.push(id),
                VoterLogState::Kept => logs.kept.push(id),
            }
        }
        let count = self.voters.latest().len();
        let is_mixed = !logs.empty.is_empty() && logs.empty.len() < count;
        (is_mixed && logs.kept.len() <= count / 2).then_some(logs)
    }
}
