//! Share groups: members, the steps that give partitions their state, and the assignor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::assignor::{Candidate, TopicPartitions, shared};
use ottla_coordinator::group::share::ShareGroup;
use ottla_coordinator::group::share::command::{
    ShareGroupAnswer, ShareGroupCommand, ShareHeartbeat, StartOffsets, StateJob, StateJobOutcome,
};
use ottla_coordinator::{ConsumerGroupTimes, GroupReply, GroupToken, ShardCommand};
use ottla_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_random::SplitMix;

use crate::world::{GROUP, World, error, join_request, settings};

const TOPIC: Uuid = Uuid::from_u128(7);

type OpenJob = (GroupToken, StateJob);

/// A shard whose topic `t` has two partitions.
fn world() -> World {
    let mut world = World::new(settings());
    world.create_topic(7, "t", 2);
    world
}

fn ask(
    world: &mut World,
    command: ShareGroupCommand,
) -> Result<(ShareGroupAnswer, Option<OpenJob>), ErrorCode> {
    let token = world.token();
    world.handle(ShardCommand::Share {
        token,
        image: Arc::clone(&world.image),
        group: GROUP.into(),
        command,
    });
    let Some(GroupReply::Share(reply)) = world.answer(token) else { panic!("no answer") };
    assert_eq!(world.replayed(|_| true).hard(), world.shard.hard());
    reply.map(|(answer, job)| (answer, job.map(|job| (token, job)))).map_err(|refusal| refusal.code)
}

fn beat(
    world: &mut World,
    member: &'static str,
    epoch: i32,
) -> Result<(ShareGroupHeartbeatResponse, Option<OpenJob>), ErrorCode> {
    let request = ShareGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member.into(),
        member_epoch: epoch,
        subscribed_topic_names: (epoch == 0).then(|| vec!["t".into()]),
        ..Default::default()
    };
    let beat = ShareHeartbeat {
        client_id: "c".into(),
        client_host: "/h".into(),
        times: ConsumerGroupTimes::default(),
        starts_at_beginning: false,
        request,
    };
    match ask(world, ShareGroupCommand::Heartbeat(Box::new(beat)))? {
        (ShareGroupAnswer::Heartbeat(response), job) => Ok((response, job)),
        other => panic!("{other:?}"),
    }
}

fn finish(world: &mut World, job: OpenJob) {
    try_finish(world, job).unwrap();
}

fn try_finish(world: &mut World, (token, job): OpenJob) -> Result<(), ErrorCode> {
    let initialized =
        job.initialize.iter().map(|(id, starts)| (*id, starts.keys().copied().collect())).collect();
    let outcome = StateJobOutcome {
        deleted: job.delete.into_keys().collect(),
        initialized,
        is_complete: true,
        fenced_by: None,
    };
    ask(world, ShareGroupCommand::Finish(token, outcome)).map(drop)
}

/// Member `a` has both partitions, in epoch 3.
fn stable() -> World {
    let mut world = world();
    let (_, job) = beat(&mut world, "a", 0).unwrap();
    finish(&mut world, job.unwrap());
    assert_eq!(told(&beat(&mut world, "a", 2).unwrap().0), (3, 5_000, Some(vec![0, 1])));
    world
}

fn told(response: &ShareGroupHeartbeatResponse) -> (i32, i32, Option<Vec<i32>>) {
    let partitions = response
        .assignment
        .as_ref()
        .map(|all| all.topic_partitions.iter().flat_map(|t| t.partitions.clone()).collect());
    (response.member_epoch, response.heartbeat_interval_ms, partitions)
}

fn starts(offsets: &[(i32, i64)]) -> StartOffsets {
    [(TOPIC, offsets.iter().copied().collect())].into()
}

fn group(world: &World) -> &ShareGroup {
    world.shard.hard().share_group(GROUP).unwrap()
}

fn delete_group(world: &mut World) -> ErrorCode {
    let token = world.token();
    world.handle(ShardCommand::DeleteGroups { token, groups: vec![GROUP.into()] });
    let Some(GroupReply::DeleteGroups(results)) = world.answer(token) else { panic!("no answer") };
    error(results[0].error_code)
}

#[test]
fn members_hurry_until_their_partitions_have_state() {
    let mut world = world();
    let (first, job) = beat(&mut world, "a", 0).unwrap();
    assert_eq!(told(&first), (2, 5, Some(vec![])));
    let job = job.unwrap();
    assert_eq!(
        job.1,
        StateJob { state_epoch: 2, initialize: starts(&[(0, -1), (1, -1)]), ..Default::default() }
    );
    world.advance(40);
    let (second, none) = beat(&mut world, "b", 0).unwrap();
    assert_eq!((told(&second), none), ((3, 40, Some(vec![])), None));
    finish(&mut world, job);
    assert_eq!(told(&beat(&mut world, "a", 2).unwrap().0), (4, 5_000, Some(vec![0])));
    assert_eq!(told(&beat(&mut world, "b", 3).unwrap().0), (4, 5_000, Some(vec![1])));
    let written = world.log.len();
    assert_eq!(told(&beat(&mut world, "b", 4).unwrap().0), (4, 5_000, None));
    assert_eq!(world.log.len(), written);
}

/// Regression test for KAFKA-19204.
#[test]
fn an_unfinished_initialization_is_repeated_and_only_the_last_one_counts() {
    let mut world = world();
    beat(&mut world, "a", 0).unwrap();
    world.restart();
    let slow = beat(&mut world, "a", 2).unwrap().1.unwrap();
    world.advance(30_000);
    let (failing, _) = beat(&mut world, "a", 2).unwrap().1.unwrap();
    assert_eq!(try_finish(&mut world, slow), Err(ErrorCode::CoordinatorLoadInProgress));
    assert!(group(&world).topics.initialized.is_empty());
    let fenced = StateJobOutcome { fenced_by: Some(9), ..Default::default() };
    ask(&mut world, ShareGroupCommand::Finish(failing, fenced)).unwrap();
    world.advance(1_000);
    let job = beat(&mut world, "a", 2).unwrap().1.unwrap();
    assert_eq!((job.1.state_epoch, &job.1.initialize), (10, &starts(&[(0, -1), (1, -1)])));
    finish(&mut world, job);
    assert_eq!(told(&beat(&mut world, "a", 10).unwrap().0), (11, 5_000, Some(vec![0, 1])));
}

/// Regression test for KAFKA-20742.
#[test]
fn an_added_partition_starts_at_its_first_record() {
    let mut world = stable();
    world.create_topic(7, "t", 3);
    assert_eq!(beat(&mut world, "a", 3).unwrap().1.unwrap().1.initialize, starts(&[(2, 0)]));
}

/// Regression test for KAFKA-20910.
#[test]
fn each_change_of_offsets_has_its_own_state_epoch() {
    let mut world = stable();
    let alter = || ShareGroupCommand::AlterOffsets(starts(&[(0, 5)]));
    assert_eq!(ask(&mut world, alter()).err(), Some(ErrorCode::NonEmptyGroup));
    beat(&mut world, "a", -1).unwrap();
    let first = ask(&mut world, alter()).unwrap().1.unwrap();
    assert_eq!(
        (first.1.state_epoch, ask(&mut world, alter())),
        (5, Ok((ShareGroupAnswer::Busy, None)))
    );
    finish(&mut world, first);
    assert_eq!(ask(&mut world, alter()).unwrap().1.unwrap().1.state_epoch, 6);
    // An offset change whose job never finishes must not make the next member skip to the latest record.
    world.restart();
    assert_eq!(beat(&mut world, "a", 0).unwrap().1, None);
}

#[test]
fn a_member_that_joins_finishes_a_deletion_before_it_gets_new_state() {
    let mut world = stable();
    beat(&mut world, "a", -1).unwrap();
    ask(&mut world, ShareGroupCommand::DeleteOffsets(None)).unwrap();
    assert_eq!(beat(&mut world, "a", 0).unwrap().1, None);
    world.restart();
    let job = beat(&mut world, "a", 0).unwrap().1.unwrap();
    assert_eq!(
        (&job.1.delete, &job.1.initialize),
        (&[(TOPIC, [0, 1].into())].into(), &starts(&[(0, -1), (1, -1)]))
    );
    finish(&mut world, job);
    assert!(group(&world).topics.deleting.is_empty());
}

#[test]
fn a_group_is_deleted_after_its_members_and_its_state_and_leaves_no_record() {
    let mut world = stable();
    assert_eq!(delete_group(&mut world), ErrorCode::NonEmptyGroup);
    world.restart();
    world.advance(45_000);
    assert_eq!(delete_group(&mut world), ErrorCode::CoordinatorLoadInProgress);
    let job = ask(&mut world, ShareGroupCommand::DeleteOffsets(None)).unwrap().1.unwrap();
    finish(&mut world, job);
    assert_eq!(delete_group(&mut world), ErrorCode::None);
    let last: BTreeMap<_, _> =
        world.log.iter().map(|record| (&record.key, &record.value)).collect();
    assert!(last.values().all(|value| value.is_none()) && world.shard.hard().groups().is_empty());
}

#[test]
fn a_compacted_log_gives_the_same_group_and_a_deleted_topic_leaves_it() {
    let mut world = stable();
    for (member, epoch) in [("b", 0), ("c", 0), ("a", 3), ("b", -1), ("c", 0)] {
        beat(&mut world, member, epoch).unwrap();
    }
    let is_last =
        |at: usize| world.log[at + 1..].iter().all(|later| later.key != world.log[at].key);
    assert_eq!(world.replayed(is_last).hard(), world.shard.hard());
    world.handle(ShardCommand::TopicsDeleted {
        topics: world.shard.hard().share_topics().collect(),
    });
    assert_eq!(*group(&world).topics, Default::default());
}

#[test]
fn wrong_members_and_other_kinds_of_group_are_refused() {
    let mut world = stable();
    let cases = [
        ("a", 4, ErrorCode::FencedMemberEpoch),
        ("a", 1, ErrorCode::FencedMemberEpoch),
        ("b", 3, ErrorCode::UnknownMemberId),
        ("b", -1, ErrorCode::UnknownMemberId),
        ("a", -2, ErrorCode::InvalidRequest),
        ("a-member-id-that-is-longer-than-a-uuid", 0, ErrorCode::InvalidRequest),
        ("", 0, ErrorCode::InvalidRequest),
    ];
    for (member, epoch, code) in cases {
        assert_eq!(beat(&mut world, member, epoch).err(), Some(code), "{member} {epoch}");
    }
    let classic = world.join(3, join_request("", None));
    assert_eq!(
        error(world.joined(classic).unwrap().error_code),
        ErrorCode::InconsistentGroupProtocol
    );

    world.settings.share.max_size = 1;
    world.restart();
    assert_eq!(beat(&mut world, "b", 0).err(), Some(ErrorCode::GroupMaxSizeReached));
    let mut world = World::new(settings());
    world.stable_group(1);
    assert_eq!(beat(&mut world, "a", 0).err(), Some(ErrorCode::GroupIdNotFound));
}

/// The stored state of each partition repeats the group id, so with a long id a small request would cause very large writes.
#[test]
fn a_new_group_with_a_long_id_is_refused() {
    for (bytes, refusal) in [(512, None), (513, Some(ErrorCode::InvalidRequest))] {
        let group = Str::from("g".repeat(bytes));
        let request = ShareGroupHeartbeatRequest {
            group_id: group.clone(),
            member_id: "a".into(),
            subscribed_topic_names: Some(vec!["t".into()]),
            ..Default::default()
        };
        let (client_id, client_host, times) = Default::default();
        let beat = Box::new(ShareHeartbeat {
            client_id,
            client_host,
            times,
            starts_at_beginning: false,
            request,
        });
        for command in
            [ShareGroupCommand::Heartbeat(beat), ShareGroupCommand::AlterOffsets(starts(&[(0, 5)]))]
        {
            let mut world = world();
            let token = world.token();
            let image = Arc::clone(&world.image);
            let group = group.clone();
            world.handle(ShardCommand::Share { token, image, group, command });
            let Some(GroupReply::Share(reply)) = world.answer(token) else { panic!("no answer") };
            assert_eq!(reply.err().map(|refusal| refusal.code), refusal);
            assert_eq!(world.log.is_empty(), refusal.is_some());
        }
    }
}

#[test]
fn the_assignor_shares_evenly_and_keeps_a_valid_assignment() {
    let mut random = SplitMix::new(1);
    let topics = Arc::new(BTreeSet::from([Uuid::ONE, TOPIC]));
    let mut former = Vec::<TopicPartitions>::new();
    for _ in 0..1_000 {
        let ready: TopicPartitions =
            topics.iter().map(|id| (*id, (0..=random.below(6) as i32).collect())).collect();
        former.sort_by_cached_key(|_| random.next_u64());
        former.resize(1 + random.below(30), TopicPartitions::new());
        let assign = |former: &[TopicPartitions]| {
            let candidate = |own: &TopicPartitions| Candidate {
                member_id: Str::default(),
                instance_id: None,
                topics: Arc::clone(&topics),
                current: Arc::new(own.clone()),
            };
            shared::assign(&former.iter().map(candidate).collect::<Vec<_>>(), &ready)
        };
        former = assign(&former);
        assert_eq!(assign(&former), former);
        let load = |share: &TopicPartitions| share.values().map(BTreeSet::len).sum::<usize>();
        let loads: BTreeSet<usize> = former.iter().map(load).collect();
        assert!(loads.first() > Some(&0) && loads.last().unwrap() - loads.first().unwrap() <= 1);
        for (id, index) in
            ready.iter().flat_map(|(id, all)| all.iter().map(move |index| (id, index)))
        {
            let holders =
                former.iter().filter(|share| share.get(id).is_some_and(|own| own.contains(index)));
            assert_eq!(holders.count(), former.len().div_ceil(load(&ready)));
        }
    }
}

#[test]
fn members_get_only_the_topics_that_they_named() {
    let member = |topics: &[Uuid]| Candidate {
        topics: Arc::new(topics.iter().copied().collect()),
        ..Default::default()
    };
    let ready: TopicPartitions = [(Uuid::ONE, [0, 1].into()), (TOPIC, [0].into())].into();
    let shares = shared::assign(
        &[member(&[Uuid::ONE]), member(&[Uuid::ONE, TOPIC]), member(&[Uuid::ZERO])],
        &ready,
    );
    let expected: [TopicPartitions; 3] = [
        [(Uuid::ONE, [0].into())].into(),
        [(Uuid::ONE, [1].into()), (TOPIC, [0].into())].into(),
        [].into(),
    ];
    assert_eq!(shares, expected);
}
