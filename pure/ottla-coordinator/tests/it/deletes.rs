//! OffsetDelete, DeleteGroups, deleted topics, ListGroups and DescribeGroups.

use ottla_coordinator::group::classic::GroupState;
use ottla_coordinator::{CoordinatorMachine, GroupReply, ShardCommand};
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::offsets::{TOPIC_ID, commit, commit_request};
use crate::world::{GROUP, World, error, join_request, protocol, settings};

fn delete_offset(world: &mut World, topic: &'static str) -> OffsetDeleteResponse {
    let token = world.token();
    let request = OffsetDeleteRequest {
        group_id: Str::from(GROUP),
        topics: vec![OffsetDeleteRequestTopic {
            name: Str::from(topic),
            partitions: vec![OffsetDeleteRequestPartition { partition_index: 0 }],
        }],
    };
    world.handle(ShardCommand::OffsetDelete { token, request });
    match world.answer(token) {
        Some(GroupReply::OffsetDelete(response)) => response,
        other => panic!("not an OffsetDelete answer: {other:?}"),
    }
}

pub(crate) fn delete_group(world: &mut World) -> ErrorCode {
    let token = world.token();
    world.handle(ShardCommand::DeleteGroups { token, groups: vec![Str::from(GROUP)] });
    match world.answer(token) {
        Some(GroupReply::DeleteGroups(results)) => error(results[0].error_code),
        other => panic!("not a DeleteGroups answer: {other:?}"),
    }
}

fn describe(world: &mut World, version: i16) -> DescribedGroup {
    let token = world.token();
    world.handle(ShardCommand::DescribeGroups { token, version, groups: vec![Str::from(GROUP)] });
    match world.answer(token) {
        Some(GroupReply::DescribeGroups(mut groups)) => groups.remove(0),
        other => panic!("not a DescribeGroups answer: {other:?}"),
    }
}

fn list(world: &mut World, states: &[&'static str], types: &[&'static str]) -> Vec<String> {
    let token = world.token();
    let filter = |texts: &[&'static str]| texts.iter().map(|text| Str::from(*text)).collect();
    world.handle(ShardCommand::ListGroups { token, states: filter(states), types: filter(types) });
    match world.answer(token) {
        Some(GroupReply::ListGroups(groups)) => groups
            .iter()
            .map(|g| {
                format!("{} {} {} {}", g.group_id, g.protocol_type, g.group_state, g.group_type)
            })
            .collect(),
        other => panic!("not a ListGroups answer: {other:?}"),
    }
}

#[test]
fn offsets_of_subscribed_topics_cannot_be_deleted() {
    let mut world = World::new(settings());
    assert_eq!(error(delete_offset(&mut world, "t").error_code), ErrorCode::GroupIdNotFound);
    let (generation, ids) = world.stable_group(1);
    let mut request = commit_request(&ids[0], generation, 1);
    request.topics.push(request.topics[0].clone());
    request.topics[1].name = Str::from("other");
    commit(&mut world, 8, request);
    let response = delete_offset(&mut world, "t");
    let refused = error(response.topics[0].partitions[0].error_code);
    assert_eq!((response.error_code, refused), (0, ErrorCode::GroupSubscribedToTopic));
    assert_eq!(delete_offset(&mut world, "other").topics[0].partitions[0].error_code, 0);
    assert_eq!(delete_offset(&mut world, "never").topics[0].partitions[0].error_code, 0);
    let offsets = world.shard.hard().offsets().committed().of_group(GROUP).unwrap();
    assert_eq!(offsets.keys().map(Str::as_str).collect::<Vec<_>>(), ["t"]);
    world.leave(&[(&ids[0], None)]);
    assert_eq!(delete_offset(&mut world, "t").topics[0].partitions[0].error_code, 0);
    assert!(world.shard.hard().offsets().committed().of_group(GROUP).is_none());
}

#[test]
fn a_restarted_static_member_protects_the_offsets_of_its_new_topic() {
    let mut world = World::new(settings());
    crate::statics::group(&mut world);
    let mut request = join_request("", Some("b"));
    request.protocols = vec![protocol("range", b"\0\0\0\0\0\x01\0\x01u\0\0\0\0")];
    world.join(5, request);
    assert_eq!(world.state(), Some(GroupState::Stable));
    let refused = delete_offset(&mut world, "u").topics[0].partitions[0].error_code;
    assert_eq!(error(refused), ErrorCode::GroupSubscribedToTopic);
}

#[test]
fn offsets_of_a_live_connect_group_cannot_be_deleted() {
    let mut world = World::new(settings());
    let mut request = join_request("", None);
    request.protocol_type = Str::from("connect");
    world.join(3, request);
    assert_eq!(error(delete_offset(&mut world, "t").error_code), ErrorCode::NonEmptyGroup);
}

#[test]
fn only_groups_without_members_are_deleted() {
    let mut world = World::new(settings());
    assert_eq!(delete_group(&mut world), ErrorCode::GroupIdNotFound);
    let (generation, ids) = world.stable_group(1);
    commit(&mut world, 8, commit_request(&ids[0], generation, 1));
    assert_eq!(delete_group(&mut world), ErrorCode::NonEmptyGroup);
    world.leave(&[(&ids[0], None)]);
    assert_eq!(delete_group(&mut world), ErrorCode::None);
    assert_eq!(world.state(), None);
    world.restart();
    assert_eq!(world.state(), None);
    assert!(world.shard.hard().offsets().committed().of_group(GROUP).is_none());
    assert_eq!(delete_group(&mut world), ErrorCode::GroupIdNotFound);
}

/// A pending member of a deleted group is unknown.
#[test]
fn a_deleted_group_forgets_pending_members() {
    let mut world = World::new(settings());
    let token = world.join(9, join_request("", None));
    let id = world.joined(token).unwrap().member_id;
    assert_eq!(delete_group(&mut world), ErrorCode::None);
    let token = world.join(9, join_request(&id, None));
    assert_eq!(error(world.joined(token).unwrap().error_code), ErrorCode::UnknownMemberId);
}

#[test]
fn deleting_a_topic_deletes_its_offsets() {
    let mut world = World::new(settings());
    commit(&mut world, 8, commit_request("", -1, 1));
    let deleted = |id| vec![(Str::from("u"), TOPIC_ID), (Str::from("t"), id)];
    world.handle(ShardCommand::TopicsDeleted { topics: deleted(Uuid([1; 16])) });
    assert_eq!(world.log.len(), 1, "offsets of a new topic with the same name stay");
    world.handle(ShardCommand::TopicsDeleted { topics: deleted(TOPIC_ID) });
    assert!(world.shard.hard().offsets().committed().of_group(GROUP).is_none());
    assert_eq!(world.log.len(), 2);
    assert_eq!(world.state(), Some(GroupState::Empty));
}

/// An open transaction has an offset of the new topic. A tombstone would delete it together with that of the old topic.
#[test]
fn deleting_a_topic_spares_offsets_of_its_successor() {
    let new_id = Uuid([8; 16]);
    let record = |topic_id, offset| {
        let mut source = World::new(settings());
        let mut request = commit_request("", -1, offset);
        request.topics[0].topic_id = topic_id;
        commit(&mut source, 10, request);
        source.log.remove(0)
    };
    let deleted = || ShardCommand::TopicsDeleted { topics: vec![(Str::from("t"), TOPIC_ID)] };
    for (committed, pending) in [(TOPIC_ID, new_id), (new_id, TOPIC_ID)] {
        let mut world = World::new(settings());
        world.shard.replay(0, 77, &record(pending, 1)).unwrap();
        world.shard.replay(1, -1, &record(committed, 2)).unwrap();
        world.handle(deleted());
        assert_eq!(world.log, []);
        world.shard.replay_end_transaction(77, false);
        world.handle(deleted());
        let left = world.shard.hard().offsets().committed().get(GROUP, "t", 0);
        assert_eq!(left.map(|offset| offset.offset), (committed == new_id).then_some(2));
    }
}

#[test]
fn groups_are_listed_by_state_and_type() {
    let mut world = World::new(settings());
    let (_, ids) = world.stable_group(1);
    let mut other = commit_request("", -1, 1);
    other.group_id = Str::from("simple");
    commit(&mut world, 8, other);
    assert_eq!(list(&mut world, &[], &[]), ["simple  Empty classic", "g consumer Stable classic"]);
    assert_eq!(list(&mut world, &["stable"], &["CLASSIC"]), ["g consumer Stable classic"]);
    assert_eq!(list(&mut world, &["Empty"], &[]), ["simple  Empty classic"]);
    assert_eq!(list(&mut world, &["nonsense"], &[]), [""; 0]);
    assert_eq!(list(&mut world, &[], &["consumer"]), [""; 0]);
    world.join(3, join_request(&ids[0], None));
    assert_eq!(list(&mut world, &["CompletingRebalance"], &[]).len(), 1);
}

#[test]
fn describe_shows_state_and_members() {
    let mut world = World::new(settings());
    let dead = describe(&mut world, 5);
    assert_eq!((error(dead.error_code), dead.group_state.as_str()), (ErrorCode::None, "Dead"));
    let missing = describe(&mut world, 6);
    assert_eq!(error(missing.error_code), ErrorCode::GroupIdNotFound);
    assert_eq!(missing.error_message.as_deref(), Some("Group g not found."));
    let (_, ids) = world.stable_group(1);
    let stable = describe(&mut world, 6);
    assert_eq!((stable.group_state.as_str(), stable.protocol_data.as_str()), ("Stable", "range"));
    let member = &stable.members[0];
    assert_eq!((member.client_id.as_str(), member.client_host.as_str()), ("client", "/127.0.0.1"));
    assert_eq!(member.member_assignment, ids[0].as_bytes());
    assert!(!member.member_metadata.is_empty());
    world.join(3, join_request("", None));
    let preparing = describe(&mut world, 6);
    assert_eq!(preparing.group_state, "PreparingRebalance");
    assert_eq!((preparing.protocol_data.as_str(), preparing.members.len()), ("", 2));
    assert!(preparing.members[0].member_metadata.is_empty());
}

/// A failed write of the tombstones for a deleted topic must not disturb members that wait for a rebalance. The tombstones may be
/// split into several batches.
#[test]
fn a_failed_clean_up_does_not_disturb_members() {
    let mut world = World::new(settings());
    let (generation, ids) = world.stable_group(1);
    commit(&mut world, 8, commit_request(&ids[0], generation, 1));
    let waiting = world.join(3, join_request("", None));
    assert_eq!(world.state(), Some(GroupState::PreparingRebalance));
    let command = ShardCommand::TopicsDeleted { topics: vec![(Str::from("t"), TOPIC_ID)] };
    let decision = world.shard.handle(&mut world.soft, world.now, command);
    assert_eq!((decision.records.len(), decision.separable), (1, true));
    let error = ErrorCode::UnknownServerError;
    world.shard.revert(&mut world.soft, world.now, decision.undo, error);
    assert!(world.answer(waiting).is_none(), "the JoinGroup still waits");
    let first = world.join(3, join_request(&ids[0], None));
    assert_eq!(world.joined(first).unwrap().generation_id, generation + 1);
    assert_eq!(world.joined(waiting).unwrap().generation_id, generation + 1);
}

/// A group can be deleted even if only some records of an earlier deletion were written.
#[test]
fn a_partly_deleted_group_can_be_deleted_again() {
    let mut world = World::new(settings());
    let mut request = commit_request("", -1, 1);
    request.topics.push(request.topics[0].clone());
    request.topics[1].name = Str::from("other");
    commit(&mut world, 8, request);
    let command =
        ShardCommand::DeleteGroups { token: world.token(), groups: vec![Str::from(GROUP)] };
    let decision = world.shard.handle(&mut world.soft, world.now, command);
    assert_eq!((decision.records.len(), decision.separable), (3, true));
    world.shard.replay(9, -1, &decision.records[0]).unwrap();
    let error = ErrorCode::UnknownServerError;
    world.shard.revert(&mut world.soft, world.now, decision.undo, error);
    assert_eq!(world.state(), Some(GroupState::Empty));
    assert_eq!(delete_group(&mut world), ErrorCode::None);
    assert_eq!(world.state(), None);
    assert!(world.shard.hard().offsets().committed().of_group(GROUP).is_none());
}
