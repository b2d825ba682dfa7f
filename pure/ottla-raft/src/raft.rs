//! One replica of the metadata quorum. Read [`Raft::handle`] first: every event goes through it.

mod blank;
mod fetch;
mod follow;
mod lead;
mod leader_gone;
mod poll;
mod quorum_epoch;
mod transition;
mod upgrade;
mod vote;
mod voter_change;

use std::collections::BTreeSet;

use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;
use ottla_random::SplitMix;

use crate::action::{RaftAction, RaftEvent};
use crate::election::ElectionState;
use crate::founding::VoterReports;
use crate::log_view::LogView;
use crate::message::{QuorumRequest, QuorumResponse, ResponseStatus};
use crate::offset::OffsetAndEpoch;
use crate::peers::Peers;
use crate::replica::{Endpoint, Endpoints, NodeId, ReplicaKey};
use crate::role::{FollowerRole, QuorumProgress, RaftRole, RoleName};
use crate::settings::QuorumSettings;
use crate::voters::{VoterHistory, VoterSet};
use voter_change::OwnVoterRequest;

/// State of a replica at its start. The driver reads the election state and the log from the disk.
#[derive(Debug, Clone)]
pub struct RaftStart {
    pub me: ReplicaKey,
    /// Name of the controller listener that the replicas use.
    pub listener: String,
    /// This node's own controller listeners.
    pub endpoints: Endpoints,
    pub settings: QuorumSettings,
    /// `controller.quorum.bootstrap.servers`: servers to ask for the leader.
    pub bootstrap: Vec<Endpoint>,
    /// `controller.quorum.voters`. Empty if the log holds the voters (KIP-853).
    pub static_voters: VoterSet,
    /// Lowest and highest `kraft.version` that this node supports.
    pub kraft_versions: (i16, i16),
    /// `controller.quorum.auto.join.enable`, on a controller.
    pub auto_join: bool,
    /// Voter sets of the snapshot and the log with the offsets of their records, ascending.
    pub voters: Vec<(i64, VoterSet)>,
    pub election: ElectionState,
    /// Voters that the quorum may start without (`--begin-without`). They are new and not running yet, or have lost their data for
    /// good.
    pub given_up: BTreeSet<NodeId>,
    pub log: LogView,
    /// All records below this offset are committed, as far as the disk says.
    pub committed: i64,
    /// Seed for the random part of the timeouts.
    pub seed: u64,
}

/// The Raft state machine of one replica of the metadata quorum.
///
/// committed ≤ log end. Committed records are never truncated.
#[derive(Debug, Clone)]
pub struct Raft {
    me: ReplicaKey,
    listener: String,
    endpoints: Endpoints,
    settings: QuorumSettings,
    /// Bootstrap servers under negative ids, because their node ids are not known.
    bootstrap: Vec<(NodeId, Endpoint)>,
    election: ElectionState,
    leader_endpoints: Endpoints,
    log: LogView,
    voters: VoterHistory,
    kraft_versions: (i16, i16),
    auto_join: bool,
    /// Whether this replica asks to be added to the voters until it is one; see [`Raft::join_once`].
    joins_once: bool,
    own_request: OwnVoterRequest,
    role: RaftRole,
    /// The epoch in which this replica learned that the leader's process is gone. It is reset to `None` when the leader responds
    /// again.
    missed_in: Option<i32>,
    /// The highest high watermark that this replica has seen since its start.
    committed: i64,
    /// The high watermark before this process started. A legitimate leader never asks to truncate below it.
    committed_at_start: i64,
    /// This node's state machine has applied all records below this offset.
    applied: i64,
    peers: Peers,
    reports: VoterReports,
    random: SplitMix,
}

impl Raft {
    /// Resumes from the state on the disk. Kafka's `QuorumState.initialize`.
    pub fn new(now_ms: i64, start: RaftStart, out: &mut Vec<RaftAction>) -> Self {
        let mut voters = VoterHistory::new(start.static_voters);
        for (offset, set) in start.voters {
            voters.add(offset, set);
        }
        let bootstrap = (2..).map(|id: i32| NodeId(-id)).zip(start.bootstrap).collect();
        let mut raft = Self {
            me: start.me,
            listener: start.listener,
            endpoints: start.endpoints,
            settings: start.settings,
            bootstrap,
            election: start.election,
            leader_endpoints: Endpoints::new(),
            committed: start.log.start,
            committed_at_start: start.committed.min(start.log.end),
            applied: 0,
            log: start.log,
            voters,
            kraft_versions: start.kraft_versions,
            auto_join: start.auto_join,
            joins_once: false,
            own_request: OwnVoterRequest::default(),
            role: RaftRole::Unattached { election_due_ms: now_ms },
            missed_in: None,
            peers: Peers::default(),
            reports: VoterReports::new(start.given_up, 2 * start.settings.request_timeout_ms),
            random: SplitMix::new(start.seed),
        };
        raft.skip_log_probe();
        raft.resume(now_ms, out);
        raft.poll(now_ms, out);
        raft
    }

    /// Processes an event. `now_ms` must never decrease.
    pub fn handle(&mut self, now_ms: i64, event: RaftEvent, out: &mut Vec<RaftAction>) {
        match event {
            RaftEvent::Tick => {}
            RaftEvent::Request { token, request } => match request {
                QuorumRequest::Vote(vote) => self.vote_requested(now_ms, token, &vote, out),
                QuorumRequest::BeginQuorumEpoch(begin) => {
                    self.begin_requested(now_ms, token, begin, out)
                }
                QuorumRequest::EndQuorumEpoch(end) => self.end_requested(now_ms, token, end, out),
                QuorumRequest::Fetch(fetch) => self.fetch_requested(now_ms, token, fetch, out),
                QuorumRequest::FetchSnapshot(piece) => {
                    self.snapshot_requested(now_ms, token, &piece, out)
                }
                QuorumRequest::AddVoter(add) => self.add_voter_requested(now_ms, token, add, out),
                QuorumRequest::RemoveVoter(remove) => {
                    self.remove_voter_requested(now_ms, token, &remove, out);
                }
                QuorumRequest::UpdateVoter(update) => {
                    self.update_voter_requested(now_ms, token, update, out);
                }
            },
            RaftEvent::Response { correlation, response, .. }
                if self.own_request.correlation == Some(correlation) =>
            {
                self.own_request_answered(now_ms, &response, out);
            }
            RaftEvent::Response { from, correlation, response } => {
                if self.peers.answered(from, correlation)
                    || (planted(Plant::OldAnswerTaken)
                        && matches!(response, QuorumResponse::Fetch(_)))
                {
                    self.response(now_ms, from, response, out);
                }
            }
            RaftEvent::Durable { at } => self.durable(now_ms, at, out),
            RaftEvent::SnapshotInstalled { snapshot, voters } => {
                self.snapshot_installed(now_ms, snapshot, voters, out);
            }
            RaftEvent::SnapshotRefused { snapshot } => self.snapshot_refused(snapshot),
            RaftEvent::SnapshotTaken { snapshot, log_start } => {
                self.log.take_snapshot(snapshot, log_start);
            }
            RaftEvent::Applied { offset } => self.applied(offset),
            RaftEvent::Upgrade { token, version, dry } => {
                self.upgrade(now_ms, token, version, dry, out);
            }
            RaftEvent::LeaderGone { leader, epoch } => self.leader_gone(now_ms, leader, epoch),
            RaftEvent::Resign => self.resign(now_ms, out),
        }
        self.poll(now_ms, out);
    }

    /// Time of the next [`RaftEvent::Tick`], unless another event comes first.
    pub fn deadline_ms(&self) -> i64 {
        let role = if self.has_role_timer() { self.role.due_ms() } else { i64::MAX };
        let role = match &self.role {
            RaftRole::Follower(FollowerRole { paused_until_ms: Some(paused_ms), .. }) => {
                role.min(*paused_ms)
            }
            _ => role,
        };
        let role = role.min(self.own_request_due_ms());
        self.peers.deadline().map_or(role, |peers| peers.min(role))
    }

    pub fn settings(&self) -> &QuorumSettings {
        &self.settings
    }

    pub fn role(&self) -> RoleName {
        self.role.name()
    }

    pub fn election(&self) -> &ElectionState {
        &self.election
    }

    pub fn leader_endpoints(&self) -> &Endpoints {
        &self.leader_endpoints
    }

    pub fn log(&self) -> &LogView {
        &self.log
    }

    /// The newest voter set in the log, committed or not.
    pub fn voters(&self) -> &VoterSet {
        self.voters.latest()
    }

    /// The voter set that the log holds below `offset`. `None` while the configuration names the voters.
    pub fn voters_at(&self, offset: i64) -> Option<&VoterSet> {
        self.voters.at(offset)
    }

    /// Level of the quorum's own feature `kraft.version`: 1 once the log holds the voters (KIP-853).
    pub fn kraft_version(&self) -> i16 {
        i16::from(self.voters.latest_offset().is_some())
    }

    /// All records below this offset are committed, as far as this replica knows.
    pub fn committed(&self) -> i64 {
        self.committed
    }

    /// Like [`Raft::committed`], but never below the high watermark that was stored on the disk at startup. Every legitimate leader
    /// has the records below this offset.
    pub fn ever_committed(&self) -> i64 {
        self.committed.max(self.committed_at_start).max(self.log.start)
    }

    /// Offset of the first record of this epoch. `None` unless this replica leads.
    pub fn epoch_start(&self) -> Option<i64> {
        match &self.role {
            RaftRole::Leader(leader) => Some(leader.epoch_start()),
            _ => None,
        }
    }

    /// This leader's high watermark. `None` until a record of its epoch is committed.
    pub fn high_watermark(&self) -> Option<i64> {
        match &self.role {
            RaftRole::Leader(leader) => leader.high_watermark,
            _ => None,
        }
    }

    /// Progress of all replicas. `None` unless this replica leads.
    pub fn replicas(&self, now_ms: i64) -> Option<QuorumProgress> {
        match &self.role {
            RaftRole::Leader(leader) => Some(leader.replicas(self.log.end, now_ms)),
            _ => None,
        }
    }

    /// Whether this replica has resigned and some voters have not acknowledged that yet.
    pub fn is_leaving(&self) -> bool {
        matches!(&self.role, RaftRole::Resigned { unacknowledged, .. } if !unacknowledged.is_empty())
    }

    pub fn is_voter(&self) -> bool {
        self.voters.latest().contains(&self.me)
    }

    /// Whether this replica may start an election: it is a voter, or the record that removes it is not
    /// known to be committed. It may be the only replica with that record, and then nobody else can be
    /// elected (Ongaro 2014, §4.2.2).
    fn may_stand(&self) -> bool {
        let is_open = self.voters.latest_offset().is_some_and(|at| at >= self.committed);
        let was_voter = self.voters.before_latest().is_some_and(|set| set.contains(&self.me));
        !self.is_blank()
            && !self.election.has_given_up()
            && (self.is_voter() || (is_open && was_voter))
    }

    /// Whether the current role ends after a timeout. That of an observer does not.
    fn has_role_timer(&self) -> bool {
        self.may_stand() || matches!(self.role, RaftRole::Leader(_) | RaftRole::Resigned { .. })
    }

    fn response(
        &mut self,
        now_ms: i64,
        from: NodeId,
        response: QuorumResponse,
        out: &mut Vec<RaftAction>,
    ) {
        let answered = match response {
            QuorumResponse::Vote(vote) => self.vote_answered(now_ms, from, vote, out),
            QuorumResponse::BeginQuorumEpoch(answer) => self.begin_answered(now_ms, answer, out),
            QuorumResponse::EndQuorumEpoch(answer) => self.end_answered(now_ms, from, answer, out),
            QuorumResponse::Fetch(fetch) => self.fetch_answered(now_ms, fetch, out),
            QuorumResponse::FetchSnapshot(piece) => self.snapshot_answered(now_ms, piece, out),
            QuorumResponse::Unsupported => self.vote_unsupported(now_ms, from, out),
            QuorumResponse::Failed | QuorumResponse::VoterChange(_) => false,
        };
        if !answered {
            self.peers.back_off(from, now_ms + self.settings.retry_backoff_ms);
        }
    }

    /// The fields that all responses share: an error and the current leader.
    fn answer(&self, error: ErrorCode) -> ResponseStatus {
        ResponseStatus {
            error,
            epoch: self.election.epoch,
            leader: self.election.leader,
            endpoints: self.leader_endpoints.clone(),
        }
    }

    fn end(&self) -> OffsetAndEpoch {
        self.log.end_and_epoch()
    }
}
