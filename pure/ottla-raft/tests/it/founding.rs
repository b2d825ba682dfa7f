//! Tests of voters with an empty metadata directory: new ones start a quorum, and those that lost their disks do not endanger
//! committed records.

use ottla_raft::{NodeId, RoleName};

use crate::world::{Faults, QUIET, World};

const SEEDS: u64 = 60;

fn is_blank(world: &World, id: i32) -> bool {
    world.nodes[&NodeId(id)].raft.as_ref().unwrap().election().is_blank()
}

/// Goal: a quorum is founded as soon as the last voter has started, and not before.
#[test]
fn a_quorum_is_founded_once_all_voters_have_started() {
    for last in 1..=3 {
        let mut world = World::new(10, 3, 0, QUIET);
        world.lose_disk(NodeId(last));
        world.run(60_000);
        assert_eq!(world.leader(), None, "{last} has not started");
        let raft = world.nodes[&NodeId(last % 3 + 1)].raft.as_ref().unwrap();
        let logs = raft.voter_logs(world.now_ms).expect("it has no leader");
        assert_eq!((logs.silent, logs.empty.len()), (vec![NodeId(last)], 2));
        world.start(NodeId(last));
        world.run(400);
        assert!(world.leader().is_some(), "all have started");
        world.run(1_000);
        assert!((1..=3).all(|id| !is_blank(&world, id)));
    }
}

/// Goal: two voters that lost their disks elect no leader, however often they start, not even with the
/// third voter. Once one of the disks is back there is a leader again, and all committed records are kept.
#[test]
fn a_majority_without_disks_elects_no_leader() {
    let mut world = World::new(11, 3, 0, QUIET);
    world.may_lose_disks = true;
    world.run(5_000);
    let leader = world.leader().unwrap();
    assert!(world.propose(leader, 5));
    world.run(1_000);
    let committed = world.promises.committed.clone();
    assert!(committed.len() > 5);
    let disk = world.nodes[&NodeId(1)].disk.clone();
    (1..=3).for_each(|id| world.crash(NodeId(id)));
    for _again in 0..4 {
        for id in [1, 2] {
            world.lose_disk(NodeId(id));
            world.start(NodeId(id));
        }
        world.run(10_000);
        assert_eq!(world.leader(), None);
    }
    world.start(NodeId(3));
    world.run(30_000);
    assert_eq!(world.leader(), None, "the third may lack committed records");
    assert_eq!(world.nodes[&NodeId(3)].disk.history(), committed);
    let logs = world.nodes[&NodeId(3)].raft.as_ref().unwrap().voter_logs(world.now_ms).unwrap();
    assert_eq!((logs.kept, logs.empty), (vec![NodeId(3)], vec![NodeId(1), NodeId(2)]));
    world.crash(NodeId(1));
    world.nodes.get_mut(&NodeId(1)).unwrap().disk = disk;
    world.promises.forget(NodeId(1));
    world.start(NodeId(1));
    world.run(10_000);
    assert!(world.leader().is_some_and(|leader| leader != NodeId(2)));
    assert_eq!(world.nodes[&NodeId(2)].disk.history()[..committed.len()], committed);
    assert!(!is_blank(&world, 2), "it has caught up");
}

/// Goal: a voter that lost its disk votes again after it has caught up, and the cluster needs its vote.
#[test]
fn a_voter_without_its_disk_votes_again_after_catching_up() {
    let mut world = World::new(12, 3, 0, QUIET);
    world.run(5_000);
    let leader = world.leader().unwrap();
    let [lost, other] = [1, 2].map(|after| NodeId((leader.0 + after - 1) % 3 + 1));
    world.lose_disk(lost);
    world.start(lost);
    world.run(2_000);
    assert!(!is_blank(&world, lost.0));
    world.crash(leader);
    world.run(10_000);
    assert!(world.leader().is_some(), "{lost} and {other} are a majority");
}

/// Goal: an operator can start a quorum without some voters: without a new voter that does not run yet, and without voters whose
/// data is lost.
#[test]
fn an_operator_may_give_voters_up() {
    let mut world = World::new(13, 3, 0, QUIET);
    world.may_lose_disks = true;
    world.lose_disk(NodeId(3));
    world.run(5_000);
    world.given_up.insert(NodeId(3));
    for id in [1, 2] {
        world.crash(NodeId(id));
        world.start(NodeId(id));
    }
    world.run(5_000);
    let leader = world.leader().expect("two are a majority");
    assert!(world.propose(leader, 3));
    world.given_up.clear();
    world.start(NodeId(3));
    world.run(5_000);
    let committed = world.promises.committed.clone();
    assert_eq!(world.nodes[&NodeId(3)].disk.history(), committed, "the late voter catches up");

    world.given_up = [1, 2].map(NodeId).into();
    for id in [1, 2] {
        world.lose_disk(NodeId(id));
        world.start(NodeId(id));
    }
    world.crash(NodeId(3));
    world.run(5_000);
    assert_eq!(world.leader(), None, "the third voter is not given up");
    world.start(NodeId(3));
    world.run(10_000);
    assert_eq!(world.leader(), Some(NodeId(3)), "only it has records");
    assert_eq!(world.nodes[&NodeId(1)].disk.history()[..committed.len()], committed);
    let role = |id: i32| world.nodes[&NodeId(id)].raft.as_ref().unwrap().role();
    assert_eq!([role(1), role(2)], [RoleName::Follower; 2]);
}

/// Goal: whatever else fails, voters that lose their disks never commit a history that contradicts an
/// earlier one. At least one voter keeps its records, because otherwise there is nothing to contradict.
#[test]
fn lost_disks_never_change_committed_records() {
    for seed in 0..SEEDS {
        let mut world = World::new(seed, 3, 0, QUIET);
        world.may_lose_disks = true;
        world.run(3_000);
        world.faults = Faults {
            one_lost_in: [5, 20, 100, usize::MAX][(seed % 4) as usize],
            one_doubled_in: [5, 50, usize::MAX][(seed % 3) as usize],
            delay_ms: [2, 20, 400][(seed / 3 % 3) as usize],
            sync_ms: [1, 10, 300][(seed / 9 % 3) as usize],
        };
        for _ in 0..60 {
            let any = NodeId(1 + world.dice.below_i64(3) as i32);
            let others_keep =
                world.nodes.iter().any(|(id, node)| *id != any && node.disk.synced > 0);
            match world.dice.below_i64(6) {
                0 => world.crash(any),
                1 if others_keep => world.lose_disk(any),
                2 => drop(world.cut.insert((any, NodeId(1 + world.dice.below_i64(3) as i32)))),
                3 => world.cut.clear(),
                _ => {}
            }
            for id in (1..=3).map(NodeId) {
                if world.nodes[&id].raft.is_none() && world.dice.one_in(3) {
                    world.start(id);
                }
            }
            if let Some(leader) = world.leader() {
                let count = 1 + world.dice.below_i64(5);
                world.propose(leader, count);
            }
            let for_ms = 1 + world.dice.below_i64(1_500);
            world.run(for_ms);
        }
    }
}
