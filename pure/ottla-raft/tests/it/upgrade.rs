//! Raises `kraft.version` from 0 to 1 at run time. Then the log holds the voters instead of the
//! configuration.

use ottla_protocol::ErrorCode;
use ottla_raft::message::{AddVoter, QuorumRequest, RemoveVoter};
use ottla_raft::{NodeId, RaftEvent};

use crate::world::{Faults, QUIET, World, key, voter};

fn quorum_with_leader(seed: u64, faults: Faults) -> World {
    let mut world = World::new(seed, 3, 1, faults);
    world.run(10_000);
    world
}

/// Sends the request to the leader and gives the quorum time to commit.
fn raise(world: &mut World, version: i16, dry: bool) -> Option<ErrorCode> {
    let leader = world.leader().expect("a leader");
    let before = world.changes.len();
    world.ask_with(leader, |token| RaftEvent::Upgrade { token, version, dry });
    world.run(2_000);
    world.changes.get(before).copied()
}

fn change(world: &mut World, request: QuorumRequest) -> Option<ErrorCode> {
    let leader = world.leader().expect("a leader");
    let before = world.changes.len();
    world.ask(leader, request);
    world.run(2_000);
    world.changes.get(before).copied()
}

fn versions(world: &World) -> Vec<i16> {
    let rafts = world.nodes.values().filter_map(|node| node.raft.as_ref());
    rafts.map(ottla_raft::Raft::kraft_version).collect()
}

/// Goal: every replica gets the voters of the configuration into its log, with their directory ids. They
/// can be changed then.
#[test]
fn the_upgrade_writes_the_configured_voters_into_the_log() {
    let mut world = quorum_with_leader(1, QUIET);
    assert_eq!(raise(&mut world, 1, true), Some(ErrorCode::None));
    assert_eq!(versions(&world), [0; 4], "a dry run changes nothing");
    assert_eq!(raise(&mut world, 1, false), Some(ErrorCode::None));
    assert_eq!(versions(&world), [1; 4]);
    let keys: Vec<_> = world.voters().iter().map(|voter| voter.key).collect();
    assert_eq!(keys, [1, 2, 3].map(|id| key(NodeId(id))));
    assert_eq!(raise(&mut world, 1, false), Some(ErrorCode::None), "nothing is left to do");
    assert_eq!(raise(&mut world, 0, false), Some(ErrorCode::InvalidUpdateVersion));
    assert_eq!(raise(&mut world, 2, false), Some(ErrorCode::InvalidUpdateVersion));
    let add = AddVoter { voter: voter(NodeId(4)), ack_when_committed: true };
    assert_eq!(change(&mut world, QuorumRequest::AddVoter(add)), Some(ErrorCode::None));
    let leader = world.leader().unwrap();
    let other = (1..=3).map(NodeId).find(|id| *id != leader).unwrap();
    let remove = QuorumRequest::RemoveVoter(RemoveVoter { voter: key(other) });
    assert_eq!(change(&mut world, remove), Some(ErrorCode::None));
    assert_eq!(world.voters().len(), 3);
}

/// Goal: the upgrade is rejected until every voter has reported its directory id to the leader.
#[test]
fn every_voter_must_have_reported_its_directory() {
    let mut world = World::new(2, 3, 0, QUIET);
    world.run(5_000);
    world.crash(NodeId(3));
    world.run(5_000);
    // Force a new leader, to which the crashed voter 3 has not reported.
    let leader = world.leader().unwrap();
    world.event(leader, RaftEvent::Resign);
    world.run(5_000);
    assert_eq!(raise(&mut world, 1, false), Some(ErrorCode::InvalidUpdateVersion));
    world.start(NodeId(3));
    world.run(5_000);
    assert_eq!(raise(&mut world, 1, false), Some(ErrorCode::None));
    assert_eq!(versions(&world), [1; 3]);
}

/// Goal: the upgrade survives crashes and lost messages. All replicas agree on the voters and elect a
/// leader.
#[test]
fn the_upgrade_survives_crashes_and_lost_messages() {
    let faults = Faults { one_lost_in: 10, one_doubled_in: 20, delay_ms: 30, sync_ms: 10 };
    let mut raised = 0;
    for seed in 0..40 {
        let mut world = quorum_with_leader(100 + seed, faults);
        let Some(leader) = world.leader() else { continue };
        world.ask_with(leader, |token| RaftEvent::Upgrade { token, version: 1, dry: false });
        world.run(seed as i64 * 7);
        if seed % 2 == 0 {
            world.crash(leader);
        }
        world.run(3_000);
        for id in
            (1..=4).map(NodeId).filter(|id| world.nodes[id].raft.is_none()).collect::<Vec<_>>()
        {
            world.start(id);
        }
        world.faults = QUIET;
        world.run(20_000);
        let now = versions(&world);
        assert!(now.iter().all(|version| *version == now[0]), "seed {seed}: {now:?}");
        assert!(world.leader().is_some(), "seed {seed}: no leader");
        raised += usize::from(now[0] == 1);
    }
    assert!((5..40).contains(&raised), "some upgrades succeed and some fail: {raised}");
}
