//! Regression tests for known bugs with which a coordinator loses or duplicates state, one test each.

use ottla_coordinator::group::classic::GroupState;
use ottla_coordinator::{CoordinatorMachine, GroupSettings, GroupShard, ShardCommand};
use ottla_protocol::messages::LeaveGroupRequest;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::{ErrorCode, Str};

use crate::offsets::{commit, commit_request};
use crate::world::{GROUP, World, join_request, settings, sync_request};

const HOUR_MS: i64 = 3_600_000;

/// Two failovers in quick succession. The second coordinator loads the log, and gets no request before the third
/// takes over. Acknowledged members and offsets must survive.
#[test]
fn two_failovers_in_a_row_lose_nothing() {
    let mut world = World::new(settings());
    let (generation, ids) = world.stable_group(2);
    commit(&mut world, 8, commit_request(&ids[0], generation, 7));
    let before = world.shard.hard().clone();
    world.restart();
    world.restart();
    assert_eq!(*world.shard.hard(), before);
    for id in &ids {
        assert_eq!(
            world.heartbeat(id, generation),
            ErrorCode::None,
            "members stay in their generation"
        );
    }
    let committed = commit(&mut world, 8, commit_request(&ids[1], generation, 8));
    assert_eq!(committed.topics[0].partitions[0].error_code, 0);
}

/// A write failed, and the coordinator went on with state that was never written (KAFKA-15784). Here the state
/// always matches the log.
#[test]
fn after_a_failed_write_the_state_matches_the_log() {
    let mut world = World::new(settings());
    let (generation, ids) = world.stable_group(1);
    commit(&mut world, 8, commit_request(&ids[0], generation, 7));
    let member_id = ids[0].clone();
    let leave = LeaveGroupRequest {
        group_id: Str::from(GROUP),
        members: vec![MemberIdentity { member_id, ..MemberIdentity::default() }],
        ..Default::default()
    };
    let token = world.token();
    let offset = commit_request(&ids[0], generation, 8);
    fail_append(
        &mut world,
        ShardCommand::OffsetCommit {
            token,
            version: 8,
            request: offset,
            log_starts: Default::default(),
        },
    );
    let token = world.token();
    fail_append(
        &mut world,
        ShardCommand::LeaveGroup { token, image: Default::default(), version: 5, request: leave },
    );
    // The member is still in its generation and can commit.
    assert_eq!(world.soft.group(GROUP).map(|group| group.state()), Some(GroupState::Stable));
    assert_eq!(world.heartbeat(&ids[0], generation), ErrorCode::None);
    let answered = commit(&mut world, 8, commit_request(&ids[0], generation, 9));
    assert_eq!(answered.topics[0].partitions[0].error_code, 0);
    let live = world.shard.hard().clone();
    world.restart();
    assert_eq!(*world.shard.hard(), live);
}

/// Handles the command, but fails to append its records.
fn fail_append(world: &mut World, command: ShardCommand) {
    let before = world.shard.hard().clone();
    let decision = world.shard.handle(&mut world.soft, world.now, command);
    assert!(!decision.records.is_empty(), "the command writes records");
    world.shard.revert(&mut world.soft, world.now, decision.undo, ErrorCode::NotCoordinator);
    assert_eq!(*world.shard.hard(), before);
    let mut replayed = GroupShard::new(settings());
    for (offset, record) in world.log.iter().enumerate() {
        replayed.replay(offset as i64, -1, record).unwrap();
    }
    assert_eq!(*world.shard.hard(), *replayed.hard());
}

/// Offsets expired although their group had members (KAFKA-4682, KIP-211), or because a new coordinator did not
/// know the members yet. They must survive failovers, even with a short retention and no further commits.
#[test]
fn offsets_of_a_live_group_outlive_failovers() {
    let settings = GroupSettings { offsets_retention_ms: HOUR_MS, ..settings() };
    let mut world = World::new(settings);
    let (generation, ids) = world.stable_group(1);
    commit(&mut world, 8, commit_request(&ids[0], generation, 7));
    for step in 0..(4 * HOUR_MS / 9_000) {
        world.advance(9_000);
        if step % 100 == 99 {
            world.restart();
        }
        assert_eq!(world.heartbeat(&ids[0], generation), ErrorCode::None);
    }
    assert_eq!(world.shard.hard().offsets().topics().count(), 1);
}

/// Each response must be backed by the log, so that the next coordinator has the same state. A member that got
/// its assignment is a member in the log.
#[test]
fn a_member_with_an_assignment_is_in_the_log() {
    let mut world = World::new(settings());
    let joining = world.join(3, join_request("", None));
    let joined = world.joined(joining).unwrap();
    let id = joined.member_id;
    let generation = joined.generation_id;
    let syncing = world.sync(sync_request(&id, generation, &[(&id, "share")]));
    assert_eq!(&world.synced(syncing).unwrap().assignment[..], b"share");
    world.restart();
    assert_eq!(world.heartbeat(&id, generation), ErrorCode::None);
}
