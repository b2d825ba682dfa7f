//! Adds, removes and updates voters at run time (KIP-853).

use std::collections::BTreeSet;

use ottla_protocol::ErrorCode;
use ottla_raft::message::{
    AddVoter, QuorumRequest, QuorumResponse, RemoveVoter, ResponseStatus, UpdateVoter, VoteAnswer,
};
use ottla_raft::{
    ElectionState, LogView, NodeId, QuorumSettings, Raft, RaftAction, RaftEvent, RaftStart,
    RoleName, VoterSet,
};

use crate::world::{Faults, QUIET, World, key, voter};

fn ids(world: &World) -> Vec<i32> {
    world.voters().ids().iter().map(|id| id.0).collect()
}

fn add(id: i32) -> QuorumRequest {
    QuorumRequest::AddVoter(AddVoter { voter: voter(NodeId(id)), ack_when_committed: true })
}

fn remove(id: i32) -> QuorumRequest {
    QuorumRequest::RemoveVoter(RemoveVoter { voter: key(NodeId(id)) })
}

fn quorum_with_leader(seed: u64, voters: i32, observers: i32) -> (World, NodeId) {
    let mut world = World::dynamic(seed, voters, observers, QUIET);
    world.run(10_000);
    let leader = world.leader().expect("a leader");
    (world, leader)
}

/// Sends the request to the leader and gives the quorum time to commit.
fn change(world: &mut World, request: QuorumRequest) -> Option<ErrorCode> {
    let leader = world.leader().expect("a leader");
    let before = world.changes.len();
    world.ask(leader, request);
    world.run(2_000);
    world.changes.get(before).copied()
}

#[test]
fn the_first_leader_writes_the_voters_of_the_format_into_the_log() {
    let (world, leader) = quorum_with_leader(1, 3, 1);
    assert_eq!(ids(&world), [1, 2, 3]);
    for node in world.nodes.values() {
        let raft = node.raft.as_ref().unwrap();
        assert_eq!(raft.voters().ids().len(), 3, "the observer has them, too");
        assert_eq!(raft.kraft_version(), 1);
    }
    assert_eq!(world.nodes[&leader].raft.as_ref().unwrap().epoch_start(), Some(0));
}

#[test]
fn a_replica_that_is_caught_up_becomes_a_voter() {
    let (mut world, _) = quorum_with_leader(2, 1, 2);
    assert_eq!(change(&mut world, add(2)), Some(ErrorCode::None));
    assert_eq!(change(&mut world, add(3)), Some(ErrorCode::None));
    assert_eq!(ids(&world), [1, 2, 3]);
    assert_eq!(change(&mut world, add(3)), Some(ErrorCode::DuplicateVoter));
    // The quorum works without its original voter.
    world.crash(NodeId(1));
    world.run(10_000);
    assert!(world.leader().is_some_and(|leader| leader != NodeId(1)));
}

/// The first of three voters, with an empty log.
fn first_of_three() -> RaftStart {
    RaftStart {
        me: key(NodeId(1)),
        listener: "CONTROLLER".into(),
        endpoints: voter(NodeId(1)).endpoints,
        settings: QuorumSettings::default(),
        bootstrap: Vec::new(),
        static_voters: VoterSet::default(),
        kraft_versions: (0, 1),
        auto_join: false,
        voters: vec![(-1, VoterSet::new([1, 2, 3].map(|id| voter(NodeId(id)))))],
        election: ElectionState::default(),
        given_up: BTreeSet::new(),
        log: LogView::default(),
        committed: 0,
        seed: 1,
    }
}

/// Receivers and correlation ids of the Vote requests.
fn asked(out: &mut Vec<RaftAction>) -> Vec<(NodeId, u64)> {
    let ask = |action| match action {
        RaftAction::Send { to, correlation, request: QuorumRequest::Vote(_), .. } => {
            Some((to, correlation))
        }
        _ => None,
    };
    out.drain(..).filter_map(ask).collect()
}

/// A node with a new disk rejects Vote requests for its former replica. The candidate asks it again only
/// after a pause.
#[test]
fn a_voter_with_a_new_disk_is_asked_again_after_a_pause() {
    let start = first_of_three();
    let mut out = Vec::new();
    let settings = start.settings;
    let mut raft = Raft::new(0, start, &mut out);
    let now_ms = settings.election_timeout_ms + settings.election_backoff_max_ms;
    out.clear();
    raft.handle(now_ms, RaftEvent::Tick, &mut out);
    let sent = asked(&mut out);
    assert_eq!(sent.iter().map(|(to, _)| to.0).collect::<Vec<_>>(), [2, 3]);
    let answer = ResponseStatus {
        error: ErrorCode::InvalidVoterKey,
        epoch: 0,
        leader: None,
        endpoints: Default::default(),
    };
    let response = QuorumResponse::Vote(VoteAnswer { answer, granted: false });
    let (from, correlation) = sent[0];
    raft.handle(now_ms, RaftEvent::Response { from, correlation, response }, &mut out);
    assert_eq!(asked(&mut out), []);
    raft.handle(now_ms + settings.retry_backoff_ms, RaftEvent::Tick, &mut out);
    assert_eq!(asked(&mut out).iter().map(|(to, _)| to.0).collect::<Vec<_>>(), [2]);
}

#[test]
fn a_replica_that_never_fetched_does_not_become_a_voter() {
    let (mut world, _) = quorum_with_leader(3, 3, 0);
    assert_eq!(change(&mut world, add(4)), Some(ErrorCode::RequestTimedOut));
    assert_eq!(ids(&world), [1, 2, 3]);
}

#[test]
fn a_voter_without_the_controller_listener_or_version_is_rejected() {
    let (mut world, _) = quorum_with_leader(4, 3, 1);
    let mut unreachable = voter(NodeId(4));
    unreachable.endpoints.clear();
    let request = AddVoter { voter: unreachable, ack_when_committed: true };
    let refused = change(&mut world, QuorumRequest::AddVoter(request));
    assert_eq!(refused, Some(ErrorCode::InvalidRequest));
    let mut ancient = voter(NodeId(4));
    ancient.kraft_versions = (0, 0);
    let request = AddVoter { voter: ancient, ack_when_committed: true };
    let refused = change(&mut world, QuorumRequest::AddVoter(request));
    assert_eq!(refused, Some(ErrorCode::InvalidRequest));
}

#[test]
fn a_removed_follower_becomes_an_observer() {
    let (mut world, leader) = quorum_with_leader(5, 3, 0);
    let gone = (1..=3).find(|id| NodeId(*id) != leader).unwrap();
    assert_eq!(change(&mut world, remove(gone)), Some(ErrorCode::None));
    assert_eq!(world.voters().len(), 2);
    assert_eq!(change(&mut world, remove(gone)), Some(ErrorCode::VoterNotFound));
    assert!(world.propose(leader, 3));
    world.run(5_000);
    let node = &world.nodes[&NodeId(gone)];
    assert_eq!(node.raft.as_ref().unwrap().role(), RoleName::Follower);
    assert_eq!(node.disk.history(), world.nodes[&leader].disk.history());
}

#[test]
fn a_removed_leader_resigns_once_its_removal_is_committed() {
    let (mut world, leader) = quorum_with_leader(6, 3, 0);
    assert_eq!(change(&mut world, remove(leader.0)), Some(ErrorCode::None));
    world.run(5_000);
    let next = world.leader().expect("a successor");
    assert_ne!(next, leader);
    assert_eq!(world.voters().len(), 2);
}

#[test]
fn the_last_voter_cannot_be_removed() {
    let (mut world, leader) = quorum_with_leader(7, 1, 0);
    assert_eq!(change(&mut world, remove(leader.0)), Some(ErrorCode::InvalidRequest));
    assert_eq!(ids(&world), [1]);
}

#[test]
fn voters_change_one_at_a_time() {
    let (mut world, leader) = quorum_with_leader(8, 3, 2);
    world.ask(leader, add(4));
    world.ask(leader, add(5));
    assert_eq!(world.changes, [ErrorCode::RequestTimedOut], "the first is not committed yet");
    world.run(2_000);
    assert_eq!(world.changes, [ErrorCode::RequestTimedOut, ErrorCode::None]);
    assert_eq!(ids(&world), [1, 2, 3, 4]);
}

#[test]
fn only_the_leader_changes_voters() {
    let (mut world, leader) = quorum_with_leader(9, 3, 1);
    let follower = (1..=3).map(NodeId).find(|id| *id != leader).unwrap();
    world.ask(follower, add(4));
    assert_eq!(world.changes, [ErrorCode::NotLeaderOrFollower]);
}

#[test]
fn voters_of_the_configuration_cannot_change() {
    let mut world = World::new(10, 3, 1, QUIET);
    world.run(10_000);
    assert_eq!(change(&mut world, add(4)), Some(ErrorCode::UnsupportedVersion));
}

#[test]
fn a_voter_updates_itself_in_the_voter_set() {
    let (mut world, leader) = quorum_with_leader(11, 3, 0);
    let moved = (1..=3).map(NodeId).find(|id| *id != leader).unwrap();
    let mut elsewhere = voter(moved);
    elsewhere.kraft_versions = (0, 2);
    let epoch = world.nodes[&leader].raft.as_ref().unwrap().election().epoch;
    for (epoch, error) in [
        (epoch - 1, ErrorCode::FencedLeaderEpoch),
        (epoch + 1, ErrorCode::UnknownLeaderEpoch),
        (epoch, ErrorCode::None),
    ] {
        let update = UpdateVoter { epoch, voter: elsewhere.clone() };
        assert_eq!(change(&mut world, QuorumRequest::UpdateVoter(update)), Some(error));
    }
    // The voter then reports its real versions by itself.
    world.run(5_000);
    assert_eq!(world.voters().get(moved), Some(&voter(moved)));
}

#[test]
fn controllers_with_auto_join_become_voters() {
    let mut world = World::dynamic(12, 1, 2, QUIET);
    world.joiners = [2, 3].map(NodeId).into();
    for id in [2, 3].map(NodeId) {
        world.crash(id);
        world.start(id);
    }
    world.run(20_000);
    assert_eq!(ids(&world), [1, 2, 3]);
}

/// Random changes of voters, crashes, network partitions and lost messages: no committed record is lost, no
/// epoch has two leaders, and the quorum recovers when the faults end.
#[test]
fn guarantees_hold_while_voters_change() {
    for seed in 30_000..30_100 {
        let mut world = World::dynamic(seed, 1 + (seed % 3) as i32, 3, QUIET);
        world.faults = Faults {
            one_lost_in: [10, 50, usize::MAX][(seed % 3) as usize],
            one_doubled_in: [10, usize::MAX][(seed % 2) as usize],
            delay_ms: [2, 20, 200][(seed / 3 % 3) as usize],
            sync_ms: [1, 10, 100][(seed / 9 % 3) as usize],
        };
        let all = world.nodes.len() as i64;
        for _ in 0..60 {
            disturb(&mut world, all);
            let for_ms = 1 + world.dice.below_i64(800);
            world.run(for_ms);
        }
        heal(&mut world, seed);
    }
}

fn disturb(world: &mut World, all: i64) {
    let any = NodeId(1 + world.dice.below_i64(all) as i32);
    let other = NodeId(1 + world.dice.below_i64(all) as i32);
    match world.dice.below_i64(12) {
        0 => world.crash(any),
        1 => drop(world.cut.insert((any, other))),
        2 => world.cut.clear(),
        3 => world.snapshot(any),
        4 => world.event(any, RaftEvent::Resign),
        5..=7 => {
            let at = world.leader().unwrap_or(other);
            world.ask(at, add(any.0));
        }
        8 | 9 => {
            let at = world.leader().unwrap_or(other);
            world.ask(at, remove(any.0));
        }
        _ => {}
    }
    for id in (1..=all as i32).map(NodeId) {
        if world.nodes[&id].raft.is_none() && world.dice.one_in(3) {
            world.start(id);
        }
    }
    for _ in 0..world.dice.below_i64(3) {
        let through = world.leader().unwrap_or(any);
        let count = 1 + world.dice.below_i64(4);
        world.propose(through, count);
    }
}

fn heal(world: &mut World, seed: u64) {
    world.faults = QUIET;
    world.cut.clear();
    let all: Vec<NodeId> = world.nodes.keys().copied().collect();
    for id in &all {
        if world.nodes[id].raft.is_none() {
            world.start(*id);
        }
    }
    world.run(30_000);
    let leader = world.leader().unwrap_or_else(|| panic!("seed {seed}: no leader"));
    assert!(world.propose(leader, 3), "seed {seed}: the leader accepts records");
    world.run(10_000);
    let end = world.nodes[&leader].disk.end();
    for id in &all {
        let node = &world.nodes[id];
        let committed = node.raft.as_ref().unwrap().committed();
        assert_eq!(committed, end, "seed {seed}: {id} has all committed records");
        assert_eq!(node.disk.history(), world.nodes[&leader].disk.history(), "seed {seed}");
    }
}

/// Goal: the first voter of a quorum does not elect itself after it has discarded its log. While it fetches the log again, it may
/// have only the earliest records, which name it as the only voter.
#[test]
fn a_founder_that_gave_up_its_log_does_not_elect_itself() {
    let election = ElectionState { votes_from: ElectionState::GIVEN_UP, ..Default::default() };
    let voters = vec![(-1, VoterSet::new([voter(NodeId(1))]))];
    let raft = Raft::new(0, RaftStart { election, voters, ..first_of_three() }, &mut Vec::new());
    assert_eq!((raft.election().epoch, raft.election().leader), (0, None));
}
