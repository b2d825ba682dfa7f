//! Consumer groups of KIP-848: single transitions, and regression tests for known bugs.

use ottla_coordinator::group::consumer::ConsumerGroupState;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::consumer_group_heartbeat_response::Assignment;
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::offsets::{commit, commit_in_transaction, commit_request};
use crate::world::{GROUP, World, error, settings};

const TOPIC: Uuid = Uuid::from_u128(1);

pub(crate) fn join(member_id: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: Str::from(GROUP),
        member_id: Str::copy_from(member_id),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![Str::from("t")]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

pub(crate) fn beat(
    member_id: &str,
    epoch: i32,
    owned: Option<&[i32]>,
) -> ConsumerGroupHeartbeatRequest {
    let topic = |partitions: &[i32]| TopicPartitions {
        topic_id: TOPIC,
        partitions: partitions.to_vec(),
        ..Default::default()
    };
    ConsumerGroupHeartbeatRequest {
        group_id: Str::from(GROUP),
        member_id: Str::copy_from(member_id),
        member_epoch: epoch,
        topic_partitions: owned.map(|owned| vec![topic(owned)]),
        ..Default::default()
    }
}

pub(crate) fn static_join(member_id: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest { instance_id: Some(Str::from("one")), ..join(member_id) }
}

pub(crate) fn code(response: &ConsumerGroupHeartbeatResponse) -> ErrorCode {
    error(response.error_code)
}

pub(crate) fn partitions(assignment: Option<Assignment>) -> Vec<i32> {
    assignment.unwrap().topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
}

pub(crate) fn world() -> World {
    let mut settings = settings();
    settings.consumer_times.assignment_interval_ms = 0;
    let mut world = World::new(settings);
    world.create_topic(1, "t", 4);
    world
}

fn epochs(world: &World) -> (i32, i32) {
    let group = world.shard.hard().consumer_group(GROUP).unwrap();
    (group.epoch, group.assignment_epoch)
}

/// Goal: the first member gives up partitions before the second one gets them.
#[test]
fn partitions_are_revoked_before_they_are_assigned() {
    let mut world = world();
    let first = world.beat(join("a"));
    assert_eq!((first.member_epoch, partitions(first.assignment)), (2, vec![0, 1, 2, 3]));
    let second = world.beat(join("b"));
    assert_eq!((second.member_epoch, partitions(second.assignment)), (3, vec![]));
    let smaller = world.beat(beat("a", 2, None));
    assert_eq!((smaller.member_epoch, partitions(smaller.assignment)), (2, vec![0, 1]));
    assert_eq!(world.beat(beat("b", 3, None)).assignment, None);
    let confirmed = world.beat(beat("a", 2, Some(&[0, 1])));
    assert_eq!((confirmed.member_epoch, confirmed.assignment), (3, None));
    assert_eq!(partitions(world.beat(beat("b", 3, None)).assignment), [2, 3]);
    let group = world.shard.hard().consumer_group(GROUP).unwrap();
    assert_eq!(group.state(), ConsumerGroupState::Stable);
}

/// KAFKA-19233: a fenced member comes back with epoch 0, whatever its state is.
#[test]
fn a_fenced_member_can_join_again() {
    let mut world = world();
    world.beat(join("a"));
    assert_eq!(code(&world.beat(beat("a", 8, None))), ErrorCode::FencedMemberEpoch);
    let again = world.beat(join("a"));
    assert_eq!(partitions(again.assignment), [0, 1, 2, 3]);
}

/// KAFKA-20442: nothing is left to assign in a group whose last member has left.
#[test]
fn an_empty_group_has_equal_epochs() {
    let mut world = world();
    world.beat(join("a"));
    world.beat(beat("a", -1, None));
    assert_eq!(epochs(&world), (3, 3));
    world.restart();
    assert_eq!(epochs(&world), (3, 3));
    assert_eq!(world.beat(join("b")).member_epoch, 4);
}

/// A static member that restarts causes no rebalance.
#[test]
fn a_static_member_comes_back_without_a_new_epoch() {
    let mut world = world();
    world.beat(static_join("a"));
    world.beat(join("b"));
    let mut leave = beat("a", -2, None);
    leave.instance_id = Some(Str::from("one"));
    let stolen = world.beat(static_join("c"));
    assert_eq!(code(&stolen), ErrorCode::UnreleasedInstanceId);
    assert_eq!(world.beat(leave.clone()).member_epoch, -2);
    let before = epochs(&world);
    let again = world.beat(static_join("c"));
    assert_eq!(partitions(again.assignment), [0, 1]);
    assert_eq!(epochs(&world), before);
    assert_eq!(code(&world.beat(leave)), ErrorCode::FencedInstanceId);
}

/// Goal: a static member that has left has given up its partitions, so only its session limits its absence.
#[test]
fn a_static_member_that_leaves_while_it_revokes_keeps_its_place() {
    for is_restarted in [false, true] {
        let mut world = world();
        world.beat(ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: 2_000,
            ..static_join("a")
        });
        world.beat(join("b"));
        world.beat(beat("a", 2, None));
        let instance_id = Some(Str::from("one"));
        world.beat(ConsumerGroupHeartbeatRequest { instance_id, ..beat("a", -2, None) });
        if is_restarted {
            world.restart();
        }
        let before = epochs(&world);
        world.advance(10_000);
        assert_eq!(partitions(world.beat(static_join("c")).assignment), [0, 1]);
        assert_eq!(epochs(&world), before);
    }
}

/// A response with a new epoch was lost. The member may go on with its previous epoch if it reports only partitions that it owns.
#[test]
fn the_previous_epoch_is_accepted_after_a_lost_answer() {
    let mut world = world();
    world.beat(join("a"));
    world.beat(join("b"));
    world.beat(beat("a", 2, Some(&[0, 1])));
    for _ in 0..2 {
        assert_eq!(world.beat(beat("a", 2, Some(&[0, 1]))).member_epoch, 3);
    }
    for owned in [None, Some(&[0, 2][..])] {
        assert_eq!(code(&world.beat(beat("a", 2, owned))), ErrorCode::FencedMemberEpoch);
    }
}

/// Goal: a member that does not give up its partitions in time is removed, and so is one that is silent.
#[test]
fn slow_and_silent_members_are_removed() {
    let mut world = world();
    world.beat(join("a"));
    world.beat(join("b"));
    world.beat(beat("a", 2, None));
    for _ in 0..2 {
        world.advance(29_000);
        world.beat(beat("a", 2, None));
        world.beat(beat("b", 3, None));
    }
    world.advance(2_000);
    assert_eq!(code(&world.beat(beat("a", 2, None))), ErrorCode::UnknownMemberId);
    assert_eq!(partitions(world.beat(beat("b", 3, None)).assignment), [0, 1, 2, 3]);
    world.advance(45_000);
    assert_eq!(
        world.shard.hard().consumer_group(GROUP).unwrap().state(),
        ConsumerGroupState::Empty
    );
}

/// Goal: a commit with an older epoch counts for partitions that the member has had since then.
#[test]
fn commits_need_an_epoch_in_which_the_partition_was_assigned() {
    let mut world = world();
    world.beat(join("a"));
    world.beat(join("b"));
    world.beat(beat("a", 2, Some(&[0, 1])));
    let request = |member: &'static str, epoch, partition| {
        let mut request = commit_request(&Str::from(member), epoch, 7);
        request.topics[0].topic_id = TOPIC;
        request.topics[0].partitions[0].partition_index = partition;
        request
    };
    // Java's producers treat STALE_MEMBER_EPOCH as fatal.
    let stale = commit_in_transaction(&mut world, 77, request("a", 2, 2));
    assert_eq!(stale, ErrorCode::IllegalGeneration);
    assert_eq!(commit_in_transaction(&mut world, 77, request("a", 2, 0)), ErrorCode::None);
    let mut committed = |member: &'static str, epoch, partition| {
        let request = request(member, epoch, partition);
        error(commit(&mut world, 9, request).topics[0].partitions[0].error_code)
    };
    assert_eq!(committed("a", 3, 0), ErrorCode::None);
    assert_eq!(committed("a", 2, 0), ErrorCode::None);
    assert_eq!(committed("a", 2, 2), ErrorCode::StaleMemberEpoch);
    assert_eq!(committed("a", 4, 0), ErrorCode::StaleMemberEpoch);
    assert_eq!(committed("x", 2, 0), ErrorCode::UnknownMemberId);
}

/// Goal: an administrator can remove members, by their ids or as holders of instance ids.
#[test]
fn an_administrator_can_remove_members() {
    let mut world = world();
    world.beat(join("a"));
    world.beat(static_join("b"));
    world.beat(join("c"));
    let answers = world.leave(&[("a", None), ("", Some("one")), ("x", None), ("c", Some("one"))]);
    let unknown = ErrorCode::UnknownMemberId;
    let fenced = ErrorCode::FencedInstanceId;
    assert_eq!(answers, [ErrorCode::None, ErrorCode::None, unknown, fenced]);
    assert_eq!(code(&world.beat(beat("a", 2, None))), unknown);
    assert_eq!(partitions(world.beat(join("c")).assignment), [0, 1, 2, 3]);
}

/// Goal: a member's regular expression picks up a new topic, although the group's set of topics does not change, because member "a"
/// already subscribes to that topic by name.
#[test]
fn a_pattern_gets_its_share_of_a_new_topic_that_another_member_names() {
    let mut world = world();
    let names = |names: &[&'static str]| Some(names.iter().copied().map(Str::from).collect());
    world
        .beat(ConsumerGroupHeartbeatRequest { subscribed_topic_names: names(&["u"]), ..join("a") });
    let by_pattern = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: names(&[]),
        subscribed_topic_regex: Some(Str::from("u.*")),
        ..join("b")
    };
    let mut epoch = world.beat(by_pattern).member_epoch;
    world.create_topic(2, "u", 2);
    let mut after = |ms| {
        world.advance(ms);
        epoch = world.beat(beat("b", epoch, None)).member_epoch;
        epoch
    };
    assert_eq!([after(2_000), after(10_000), after(10_000)], [4, 5, 5]);
}
