//! SyncGroup and Heartbeat: all responses, and their conditions.

use ottla_coordinator::group::classic::GroupState;
use ottla_protocol::messages::SyncGroupRequest;
use ottla_protocol::{ErrorCode, Str};

use crate::world::{REBALANCE_MS, SESSION_MS, World, error, join_request, settings, sync_request};

fn sync_error(world: &mut World, request: SyncGroupRequest) -> ErrorCode {
    let token = world.sync(request);
    error(world.synced(token).expect("SyncGroup is answered immediately").error_code)
}

#[test]
fn followers_wait_for_the_leader() {
    let mut world = World::new(settings());
    let (generation, ids) = world.stable_group(2);
    let leader = world.join(3, join_request(&ids[0], None));
    let follower = world.join(3, join_request(&ids[1], None));
    assert_eq!(world.joined(leader).unwrap().generation_id, generation + 1);
    assert_eq!(world.joined(follower).unwrap().members.len(), 0);
    let follower = world.sync(sync_request(&ids[1], generation + 1, &[]));
    assert_eq!(world.synced(follower), None);
    assert_eq!(world.heartbeat(&ids[1], generation + 1), ErrorCode::None);
    let shares = [(ids[0].as_str(), "zero"), (ids[1].as_str(), "one")];
    let leader = world.sync(sync_request(&ids[0], generation + 1, &shares));
    assert_eq!(&world.synced(leader).unwrap().assignment[..], b"zero");
    let answer = world.synced(follower).unwrap();
    assert_eq!(&answer.assignment[..], b"one");
    assert_eq!(answer.protocol_name.as_deref(), Some("range"));
    // In a stable group a retried SyncGroup gets the same response.
    let again = world.sync(sync_request(&ids[1], generation + 1, &[]));
    assert_eq!(world.synced(again).unwrap(), answer);
}

#[test]
fn invalid_sync_requests_are_rejected() {
    let mut world = World::new(settings());
    assert_eq!(sync_error(&mut world, sync_request("x", 1, &[])), ErrorCode::UnknownMemberId);
    let mut request = sync_request("x", 1, &[]);
    request.group_id = Str::default();
    assert_eq!(sync_error(&mut world, request), ErrorCode::InvalidGroupId);
    let (generation, ids) = world.stable_group(2);
    let ask = |generation| sync_request(&ids[0], generation, &[]);
    assert_eq!(
        sync_error(&mut world, sync_request("x", generation, &[])),
        ErrorCode::UnknownMemberId
    );
    assert_eq!(sync_error(&mut world, ask(generation - 1)), ErrorCode::IllegalGeneration);
    let mut request = ask(generation);
    request.protocol_type = Some(Str::from("connect"));
    assert_eq!(sync_error(&mut world, request), ErrorCode::InconsistentGroupProtocol);
    let mut request = ask(generation);
    request.protocol_name = Some(Str::from("sticky"));
    assert_eq!(sync_error(&mut world, request), ErrorCode::InconsistentGroupProtocol);
    let mut request = ask(generation);
    (request.protocol_type, request.protocol_name) = (None, None);
    assert_eq!(sync_error(&mut world, request), ErrorCode::None);
    let mut request = ask(generation);
    request.group_instance_id = Some(Str::from("i"));
    assert_eq!(sync_error(&mut world, request), ErrorCode::UnknownMemberId);
    world.join(3, join_request("", None));
    assert_eq!(sync_error(&mut world, ask(generation)), ErrorCode::RebalanceInProgress);
}

/// If a rebalance starts before the leader has sent the assignment, waiting SyncGroup requests get an error.
#[test]
fn a_rebalance_rejects_waiting_syncs() {
    let mut world = World::new(settings());
    let (generation, ids) = world.stable_group(2);
    world.join(3, join_request(&ids[0], None));
    world.join(3, join_request(&ids[1], None));
    let follower = world.sync(sync_request(&ids[1], generation + 1, &[]));
    world.join(3, join_request("", None));
    let answer = world.synced(follower).unwrap();
    assert_eq!(error(answer.error_code), ErrorCode::RebalanceInProgress);
}

/// A member that joins and never sends SyncGroup is removed after the rebalance timeout.
#[test]
fn a_leader_that_never_syncs_is_removed() {
    let mut world = World::new(settings());
    let (generation, ids) = world.stable_group(2);
    world.join(3, join_request(&ids[0], None));
    world.join(3, join_request(&ids[1], None));
    let follower = world.sync(sync_request(&ids[1], generation + 1, &[]));
    for _ in 0..(REBALANCE_MS / SESSION_MS) {
        assert_eq!(world.heartbeat(&ids[0], generation + 1), ErrorCode::None);
        world.advance(i64::from(SESSION_MS) - 1);
    }
    world.heartbeat(&ids[0], generation + 1);
    world.advance(10);
    let answer = world.synced(follower).unwrap();
    assert_eq!(error(answer.error_code), ErrorCode::RebalanceInProgress);
    assert_eq!(world.heartbeat(&ids[0], generation + 1), ErrorCode::UnknownMemberId);
    let token = world.join(3, join_request(&ids[1], None));
    assert_eq!(world.joined(token).unwrap().leader, ids[1]);
}

#[test]
fn a_member_without_heartbeats_is_removed() {
    let mut world = World::new(settings());
    assert_eq!(world.heartbeat(&Str::from("x"), 1), ErrorCode::UnknownMemberId);
    let (generation, ids) = world.stable_group(2);
    assert_eq!(world.heartbeat(&ids[0], generation + 1), ErrorCode::IllegalGeneration);
    assert_eq!(world.heartbeat(&Str::from("x"), generation), ErrorCode::UnknownMemberId);
    world.advance(i64::from(SESSION_MS) - 1);
    assert_eq!(world.heartbeat(&ids[0], generation), ErrorCode::None);
    world.advance(1);
    assert_eq!(world.heartbeat(&ids[0], generation), ErrorCode::RebalanceInProgress);
    assert_eq!(world.heartbeat(&ids[1], generation), ErrorCode::UnknownMemberId);
    world.advance(i64::from(SESSION_MS));
    assert_eq!(world.state(), Some(GroupState::Empty));
    let last = world.shard.hard().classic_group("g").unwrap().clone();
    assert_eq!((last.generation, last.members.len()), (generation + 1, 0));
    assert_eq!(last.protocol_type.as_deref(), Some("consumer"));
}

/// After a restart each member has one session timeout to send a heartbeat. It keeps its generation and assignment.
#[test]
fn a_restart_keeps_a_stable_group() {
    let mut world = World::new(settings());
    let (generation, ids) = world.stable_group(3);
    world.restart();
    world.advance(i64::from(SESSION_MS) - 1);
    for id in &ids {
        assert_eq!(world.heartbeat(id, generation), ErrorCode::None);
        let token = world.sync(sync_request(id, generation, &[]));
        assert_eq!(world.synced(token).unwrap().assignment, id.as_bytes());
    }
    world.advance(i64::from(SESSION_MS));
    assert_eq!(world.state(), Some(GroupState::Empty));
}

/// Assignments for unknown members are ignored. A member that the leader left out gets an empty assignment.
#[test]
fn assignments_of_unknown_members_are_ignored() {
    let mut world = World::new(settings());
    let token = world.join(3, join_request("", None));
    let id = world.joined(token).unwrap().member_id;
    let token = world.sync(sync_request(&id, 1, &[("unknown", "all")]));
    assert!(world.synced(token).unwrap().assignment.is_empty());
}
