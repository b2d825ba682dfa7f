//! Tests of basic KRaft rules in a simulated quorum, one rule per test.

use ottla_raft::{NodeId, RaftEvent, RoleName};

use crate::world::{QUIET, World};

fn role(world: &World, id: NodeId) -> RoleName {
    world.nodes[&id].raft.as_ref().unwrap().role()
}

#[test]
fn a_quorum_of_one_leads_at_once() {
    let world = World::new(1, 1, 0, QUIET);
    assert_eq!((role(&world, NodeId(1)), world.now_ms), (RoleName::Leader, 0));
}

#[test]
fn a_leader_without_fetches_from_a_majority_resigns() {
    let mut world = World::new(2, 3, 0, QUIET);
    world.run(10_000);
    let leader = world.leader().unwrap();
    for other in (1..=3).map(NodeId).filter(|other| *other != leader) {
        world.cut.insert((other, leader));
    }
    world.run(3_100);
    assert_ne!(role(&world, leader), RoleName::Leader, "check-quorum, KIP-595");
}

#[test]
fn a_voter_that_was_cut_off_starts_no_epoch_when_it_comes_back() {
    let mut world = World::new(3, 3, 0, QUIET);
    world.run(10_000);
    let leader = world.leader().unwrap();
    let epoch = world.nodes[&leader].raft.as_ref().unwrap().election().epoch;
    let cut_off = (1..=3).map(NodeId).find(|id| *id != leader).unwrap();
    for other in (1..=3).map(NodeId) {
        world.cut.insert((other, cut_off));
        world.cut.insert((cut_off, other));
    }
    world.run(30_000);
    world.cut.clear();
    world.run(10_000);
    let now = world.nodes[&leader].raft.as_ref().unwrap().election().epoch;
    assert_eq!((world.leader(), now), (Some(leader), epoch), "a pre-vote starts no epoch, KIP-996");
    assert_eq!(role(&world, cut_off), RoleName::Follower);
}

#[test]
fn a_successor_starts_its_election_without_a_timeout() {
    let mut world = World::new(4, 3, 0, QUIET);
    world.run(10_000);
    let leader = world.leader().unwrap();
    world.event(leader, RaftEvent::Resign);
    world.run(300);
    let next = world.leader();
    assert!(
        next.is_some_and(|next| next != leader),
        "the first successor starts an election at once: {next:?}"
    );
}

/// A broker that joined a cluster knows only bootstrap servers. After a restart it remembers the leader's
/// id, but not its address. With a single controller only the leader itself can tell it.
#[test]
fn an_observer_finds_its_leaders_address_after_a_restart() {
    for voters in [1, 3] {
        let mut world = World::new(5, voters, 1, QUIET);
        let observer = NodeId(voters + 1);
        world.crash(observer);
        world.by_servers = true;
        world.start(observer);
        world.run(10_000);
        let leader = world.leader().unwrap();
        let known_leader = |world: &World| world.nodes[&observer].known_leader.clone();
        assert!(
            known_leader(&world).is_some_and(|(id, address)| id == leader && !address.is_empty())
        );
        world.crash(observer);
        world.start(observer);
        world.run(10_000);
        assert_eq!(world.leader(), Some(leader));
        assert!(
            known_leader(&world).is_some_and(|(id, address)| id == leader && !address.is_empty())
        );
        assert_eq!(role(&world, observer), RoleName::Follower, "{voters} voters");
    }
}
