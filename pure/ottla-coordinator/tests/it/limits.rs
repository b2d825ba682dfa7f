//! Tests that a small request cannot cause many records or a large response.

use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_protocol::messages::OffsetDeleteRequest;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::{ErrorCode, Str};

use crate::consumer_groups::{beat, join, static_join};
use crate::offsets::{commit, commit_request};
use crate::world::{GROUP, World, error, join_request, settings};

#[test]
fn a_commit_does_not_repeat_a_long_group_id_without_limit() {
    let mut world = World::new(settings());
    let mut request = commit_request("", -1, 1);
    request.group_id = Str::from("g".repeat(32_000));
    request.topics[0].partitions = vec![request.topics[0].partitions[0].clone(); 1_000];
    let answer = commit(&mut world, 8, request);
    assert_eq!(
        error(answer.topics[0].partitions[0].error_code),
        ErrorCode::InvalidCommitOffsetSize
    );
    assert_eq!(world.log, []);
}

#[test]
fn a_name_that_is_repeated_gets_its_tombstones_once() {
    let mut world = World::new(settings());
    commit(&mut world, 8, commit_request("", -1, 1));
    let partitions = vec![OffsetDeleteRequestPartition { partition_index: 0 }; 100];
    let topics = vec![OffsetDeleteRequestTopic { name: Str::from("t"), partitions }];
    let token = world.token();
    let request = OffsetDeleteRequest { group_id: Str::from(GROUP), topics };
    world.handle(ShardCommand::OffsetDelete { token, request });
    assert_eq!(world.log.len(), 2);

    commit(&mut world, 8, commit_request("", -1, 1));
    let token = world.token();
    world.handle(ShardCommand::DeleteGroups { token, groups: vec![Str::from(GROUP); 100] });
    assert_eq!(world.log.len(), 5);
}

#[test]
fn long_metadata_is_sent_once() {
    let mut world = World::new(settings());
    let mut request = commit_request("", -1, 1);
    request.topics[0].partitions[0].committed_metadata = Some(Str::from("m".repeat(4_000)));
    commit(&mut world, 8, request);
    let topic = OffsetFetchRequestTopics {
        name: Str::from("t"),
        partition_indexes: vec![0, 0],
        ..Default::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: Str::from(GROUP),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    let token = world.token();
    let image = world.image.clone();
    world.handle(ShardCommand::OffsetFetch { token, image, require_stable: false, group });
    let Some(GroupReply::OffsetFetch(answer)) = world.answer(token) else { panic!() };
    let errors: Vec<_> = answer.topics[0].partitions.iter().map(|p| error(p.error_code)).collect();
    assert_eq!(errors, [ErrorCode::None, ErrorCode::InvalidRequest]);
}

#[test]
fn a_member_has_few_protocols() {
    let mut world = World::new(settings());
    let mut request = join_request("", None);
    request.protocols = vec![request.protocols[0].clone(); 101];
    let token = world.join(3, request);
    assert_eq!(
        error(world.joined(token).unwrap().error_code),
        ErrorCode::InconsistentGroupProtocol
    );
}

#[test]
fn a_group_has_few_regular_expressions() {
    let mut world = World::new(settings());
    let mut subscribe = |member: usize, pattern: usize| {
        let mut request = join(&format!("m{member}"));
        request.subscribed_topic_regex = Some(Str::from(format!("t|{pattern}")));
        error(world.beat(request).error_code)
    };
    (0..100).for_each(|number| assert_eq!(subscribe(number, number), ErrorCode::None));
    assert_eq!(subscribe(100, 100), ErrorCode::GroupMaxSizeReached);
    assert_eq!(subscribe(100, 0), ErrorCode::None, "the expression is shared");
    assert_eq!(subscribe(1, 100), ErrorCode::None, "the member gives up its own");
}

#[test]
fn a_static_member_does_not_write_its_former_subscription_again() {
    let mut world = World::new(settings());
    let mut large = static_join("former");
    let names = (0..100).map(|number| Str::from(format!("{number:0200}")));
    large.subscribed_topic_names = Some(names.collect());
    assert_eq!(world.beat(large).error_code, 0);
    let mut away = beat("former", -2, None);
    away.instance_id = Some(Str::from("one"));
    assert_eq!(world.beat(away).error_code, 0);
    let before = world.log.len();
    assert_eq!(world.beat(static_join("next")).error_code, 0);
    let values = world.log[before..].iter().filter_map(|record| record.value.as_ref());
    assert!(values.map(|value| value.len()).sum::<usize>() < 1_000);
}
