//! Tests of fast failover: a leader whose process is gone is replaced without a timeout, and a false report does not depose a
//! leader.

use ottla_raft::{NodeId, RoleName};

use crate::world::{QUIET, World};

/// The time within which a dead leader must be replaced. It is far below the fetch timeout of 2 s.
const REPLACED_MS: i64 = 200;

/// Starts a quorum. Returns it with its leader, the leader's epoch and the other voters.
fn led(voters: i32, seed: u64) -> (World, NodeId, i32, Vec<NodeId>) {
    let mut world = World::new(seed, voters, 0, QUIET);
    world.run(10_000);
    let leader = world.leader().unwrap();
    let epoch = epoch(&world, leader);
    let others = (1..=voters).map(NodeId).filter(|id| *id != leader).collect();
    (world, leader, epoch, others)
}

fn epoch(world: &World, id: NodeId) -> i32 {
    world.nodes[&id].raft.as_ref().unwrap().election().epoch
}

fn role(world: &World, id: NodeId) -> RoleName {
    world.nodes[&id].raft.as_ref().unwrap().role()
}

#[test]
fn the_voters_replace_a_leader_that_is_gone_at_once_and_without_a_split_vote() {
    for (voters, seed) in (0..120).map(|seed| (if seed % 2 == 0 { 3 } else { 5 }, seed)) {
        let (mut world, leader, before, mut others) = led(voters, seed);
        if seed % 4 < 2 {
            others.reverse();
        }
        // Crash the leader while only some voters have its last records.
        world.propose(leader, 3);
        let for_ms = world.dice.below_i64(6);
        world.run(for_ms);
        world.crash(leader);
        // A connection delivers the leader's last answers before it breaks.
        world.run(QUIET.delay_ms);
        for id in &others {
            world.miss_leader(*id);
            // The voters do not learn of the crash at the same time, especially on busy machines.
            let later_ms = world.dice.below_i64(if seed % 3 == 0 { 60 } else { 4 });
            world.run(later_ms);
        }
        // Each failed attempt to connect reports it again.
        for _ in 0..REPLACED_MS / 20 {
            world.run(20);
            for id in &others {
                if world.nodes[id].raft.as_ref().unwrap().election().leader == Some(leader) {
                    world.miss_leader(*id);
                }
            }
        }
        let next = world.leader().unwrap_or_else(|| panic!("seed {seed}: no leader"));
        assert_eq!(epoch(&world, next), before + 1, "seed {seed}: one election is enough");
    }
}

#[test]
fn a_voter_alone_that_misses_a_living_leader_starts_no_epoch() {
    for (voters, seed) in [(3, 1), (3, 2), (5, 3), (5, 4)] {
        let (mut world, leader, before, others) = led(voters, seed);
        for id in others {
            // The report comes again with each failed attempt to connect.
            for _ in 0..50 {
                world.miss_leader(id);
                world.run(20);
            }
            world.run(100);
            assert_eq!(role(&world, id), RoleName::Follower, "it follows the leader again");
        }
        assert_eq!((world.leader(), epoch(&world, leader)), (Some(leader), before));
    }
}

#[test]
fn a_report_about_an_earlier_leader_is_ignored() {
    let (mut world, leader, before, others) = led(3, 5);
    let late = ottla_raft::RaftEvent::LeaderGone { leader, epoch: before - 1 };
    let other = ottla_raft::RaftEvent::LeaderGone { leader: others[0], epoch: before };
    world.event(others[1], late);
    world.event(others[1], other);
    world.run(60);
    assert_eq!(role(&world, others[1]), RoleName::Follower);
    assert_eq!((world.leader(), epoch(&world, leader)), (Some(leader), before));
}
