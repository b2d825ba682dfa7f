//! Tests of replicas that meet a leader or candidate with lost records.
//!
//! After `recover-quorum`, old voters that return may elect a leader with a later epoch and a far shorter log. And a voter that has
//! lost its log no longer has the records that it acknowledged.

use std::collections::BTreeSet;

use ottla_protocol::{ErrorCode, Uuid};
use ottla_raft::message::{FetchAnswer, QuorumRequest, QuorumResponse, ResponseStatus, Vote};
use ottla_raft::replica::Endpoints;
use ottla_raft::{
    ElectionState, Endpoint, LogView, NodeId, OffsetAndEpoch, QuorumSettings, Raft, RaftAction,
    RaftEvent, RaftStart, RaftToken, ReplicaKey, Voter, VoterSet,
};

const LEADER: NodeId = NodeId(1);
const BASE: OffsetAndEpoch = OffsetAndEpoch { offset: 1_000_000_040, epoch: 100_001 };
const EPOCH: i32 = 100_010;

fn observer(log: LogView) -> RaftStart {
    let endpoint = Endpoint { host: "c1".into(), port: 9093 };
    let endpoints = Endpoints::from([("CONTROLLER".to_owned(), endpoint)]);
    let key = ReplicaKey::new(LEADER, Uuid::ZERO);
    RaftStart {
        me: ReplicaKey::new(NodeId(4), Uuid::ZERO),
        listener: "CONTROLLER".into(),
        endpoints: Endpoints::new(),
        settings: QuorumSettings::default(),
        kraft_versions: (0, 1),
        auto_join: false,
        bootstrap: Vec::new(),
        static_voters: VoterSet::new([Voter { key, endpoints, kraft_versions: (0, 1) }]),
        voters: Vec::new(),
        election: ElectionState { epoch: EPOCH, leader: Some(LEADER), ..Default::default() },
        log,
        committed: 0,
        given_up: BTreeSet::new(),
        seed: 1,
    }
}

/// Whether an observer that has only the snapshot from `recover-quorum` stops after this response to its fetch.
fn ends(diverging: Option<OffsetAndEpoch>, snapshot: Option<OffsetAndEpoch>) -> bool {
    let mut log = LogView::default();
    log.restart_at(BASE);
    let mut out = Vec::new();
    let mut raft = Raft::new(0, observer(log), &mut out);
    let Some(RaftAction::Send { correlation, .. }) = out.pop() else { panic!("it fetches") };
    let error = ErrorCode::None;
    let endpoints = Endpoints::new();
    let answer = ResponseStatus { error, epoch: EPOCH, leader: Some(LEADER), endpoints };
    let fetch =
        FetchAnswer { answer, high_watermark: 90, diverging, snapshot, batches: Vec::new() };
    let response = QuorumResponse::Fetch(fetch);
    raft.handle(1, RaftEvent::Response { from: LEADER, correlation, response }, &mut out);
    out.iter().any(|action| matches!(action, RaftAction::Fault { fatal: true, .. }))
}

#[test]
fn a_replica_ends_if_the_leader_is_behind_its_snapshot() {
    assert!(ends(Some(OffsetAndEpoch::new(40, 1)), None));
    assert!(ends(None, Some(OffsetAndEpoch::new(87, EPOCH))));
    assert!(!ends(None, Some(OffsetAndEpoch::new(BASE.offset + 1, EPOCH))));
}

/// Goal: a voter that has lost its disk does not vote. It thinks that it is an observer if only the log, or the settings of the
/// other nodes, name the voters.
#[test]
fn a_replica_without_a_log_elects_nobody_who_has_one() {
    for has_log in [false, true] {
        let mut log = LogView::default();
        if has_log {
            log.restart_at(BASE);
        }
        let mut out = Vec::new();
        let mut raft = Raft::new(0, observer(log), &mut out);
        let candidate = ReplicaKey::new(LEADER, Uuid::ZERO);
        let vote = Vote { candidate, epoch: EPOCH + 1, last: BASE, voter: None, pre_vote: false };
        let request = QuorumRequest::Vote(vote);
        raft.handle(1, RaftEvent::Request { token: RaftToken(1), request }, &mut out);
        let granted = out.iter().find_map(|action| match action {
            RaftAction::ReplyVote { reply, .. } => Some(reply.granted),
            _ => None,
        });
        assert_eq!(granted, Some(has_log));
    }
}
