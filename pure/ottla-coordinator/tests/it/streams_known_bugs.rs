//! Regression tests for bugs that Apache Kafka's streams groups have had. Each test names its ticket.

use ottla_protocol::messages::streams_group_heartbeat_request::{Endpoint, KeyValue, TaskOffset};
use ottla_protocol::messages::streams_group_heartbeat_response::EndpointToPartitions;
use ottla_protocol::{ErrorCode, Str};

use crate::streams_world::{ACTIVE, STANDBY, StreamsThread, StreamsWorld, statuses, threads};
use crate::world::{GROUP, error};

/// Regression test for KAFKA-20254.
#[test]
fn offsets_may_come_before_their_group_in_a_compacted_log() {
    let mut streams = StreamsWorld::with_tasks(2);
    let (_, classic) = streams.world.stable_group(1);
    streams.world.leave(&[(&classic[0], None)]);
    assert_eq!(streams.commit(&Str::default(), -1, 0, None), ErrorCode::None);
    streams.settle(&mut threads(["a"]));
    streams.load_compacted(0);
    assert_eq!(streams.describe().group_state, "Stable");
    assert!(streams.world.shard.hard().offsets().committed().get(GROUP, "in", 0).is_some());
}

/// Regression test for KAFKA-19862.
#[test]
fn a_load_may_miss_a_revocation() {
    let mut streams = StreamsWorld::with_tasks(4);
    let mut all = threads(["a", "b", "c"]);
    for count in 1..=3 {
        streams.settle(&mut all[..count]);
    }
    for read in 0..streams.world.log.len() {
        streams.load_compacted(read);
    }
    streams.leave(&all[2], -1);
    streams.settle(&mut all[..2]);
    assert_eq!(all[0].running.len() + all[1].running.len(), 4);
}

/// Regression test for KAFKA-19661.
#[test]
fn a_load_does_not_change_the_description() {
    let mut streams = StreamsWorld::with_tasks(2);
    streams.settle(&mut threads(["a", "b"]));
    let before = streams.describe();
    streams.world.restart();
    assert_eq!(streams.describe(), before);
}

/// Regression test for KAFKA-19945, KAFKA-19978, KAFKA-19730.
#[test]
fn a_status_lasts_until_the_topics_exist_and_is_then_cleared() {
    let mut streams = StreamsWorld::bare();
    let [mut thread] = threads(["a"]);
    let described = |streams: &mut StreamsWorld| {
        let group = streams.describe();
        let parts = group.topology.unwrap().subtopologies.unwrap();
        (group.group_state, parts[0].state_changelog_topics[0].partitions)
    };
    assert_eq!(statuses(&streams.beat(&mut thread)), [1]);
    assert_eq!(described(&mut streams), (Str::from("NotReady"), 0));
    streams.world.create_topic(1, "in", 3);
    for _ in 0..2 {
        assert_eq!(statuses(&streams.beat(&mut thread)), [3]);
        assert_eq!((streams.missing.len(), thread.running.len()), (1, 0));
    }
    streams.world.create_topic(2, "log", 3);
    assert_eq!(streams.beat(&mut thread).status, Some(Vec::new()));
    assert_eq!(thread.partitions(ACTIVE), [0, 1, 2]);
    assert_eq!(described(&mut streams), (Str::from("Stable"), 3));
}

/// Regression test for KAFKA-19162.
#[test]
fn the_order_of_settings_makes_no_other_topology() {
    let mut streams = StreamsWorld::with_tasks(1);
    let [mut a, mut b, mut c] = threads(["a", "b", "c"]);
    let mut join = |thread: &mut StreamsThread, keys: [&'static str; 2]| {
        let configs = keys.map(|key| KeyValue { key: Str::from(key), ..Default::default() });
        streams.topology.subtopologies[0].state_changelog_topics[0].topic_configs = configs.into();
        error(streams.beat(thread).error_code)
    };
    assert_eq!(join(&mut a, ["x", "y"]), ErrorCode::None);
    assert_eq!(join(&mut b, ["y", "x"]), ErrorCode::None);
    assert_eq!(join(&mut c, ["y", "z"]), ErrorCode::InvalidRequest);
}

/// Regression test for KAFKA-19779.
#[test]
fn an_older_epoch_may_commit_for_tasks_that_the_member_had_then() {
    let mut streams = StreamsWorld::with_tasks(2);
    let mut all = threads(["a", "b"]);
    streams.settle(&mut all);
    let id = all[0].id.clone();
    let old = all[0].epoch;
    streams.leave(&all[1], -1);
    streams.settle(&mut all[..1]);
    assert_eq!(streams.commit(&id, old, 0, None), ErrorCode::None);
    assert_eq!(streams.commit(&id, old, 0, Some(7)), ErrorCode::None);
    assert_eq!(streams.commit(&id, old, 1, None), ErrorCode::StaleMemberEpoch);
    assert_eq!(streams.commit(&id, old, 1, Some(7)), ErrorCode::IllegalGeneration);
    assert_eq!(streams.commit(&id, all[0].epoch, 1, None), ErrorCode::None);
    assert_eq!(streams.commit(&id, all[0].epoch + 1, 1, None), ErrorCode::StaleMemberEpoch);
    assert_eq!(streams.commit(&all[1].id, old, 1, Some(8)), ErrorCode::UnknownMemberId);
}

/// Regression test for KAFKA-19190.
#[test]
fn a_member_that_leaves_can_shut_the_application_down() {
    let mut streams = StreamsWorld::with_tasks(2);
    let mut all = threads(["a", "b"]);
    streams.settle(&mut all);
    streams
        .beat_with(&mut all[1], |beat| (beat.member_epoch, beat.shutdown_application) = (-1, true));
    assert_eq!(statuses(&streams.beat(&mut all[0])), [4]);
    streams.leave(&all[0], -1);
    assert_eq!(statuses(&streams.beat(&mut StreamsThread::new("c", "c"))), [0; 0]);
}

/// Regression test for KAFKA-19372.
#[test]
fn offsets_expire_a_retention_after_the_last_member_has_left() {
    let mut streams = StreamsWorld::with_tasks(1);
    let mut all = threads(["a"]);
    let retention_ms = streams.world.settings.offsets_retention_ms;
    streams.options.session_timeout_ms = i32::MAX;
    streams.settle(&mut all);
    streams.commit(&all[0].id, all[0].epoch, 0, None);
    streams.world.advance(2 * retention_ms);
    streams.leave(&all[0], -1);
    streams.world.advance(retention_ms - 1);
    assert!(streams.world.shard.hard().offsets().committed().of_group(GROUP).is_some());
    streams.world.advance(streams.world.settings.offsets_retention_check_interval_ms);
    assert_eq!(*streams.world.shard.hard(), Default::default());
    streams.load_compacted(0);
}

/// Regression test for KAFKA-19829.
#[test]
fn the_first_assignment_waits_for_more_members() {
    let mut streams = StreamsWorld::with_tasks(10);
    streams.options.initial_rebalance_delay_ms = 3_000;
    let mut all = threads(["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"]);
    for thread in &mut all {
        assert_eq!((statuses(&streams.beat(thread)), thread.running.len()), (vec![5], 0));
        streams.world.advance(100);
    }
    streams.world.advance(2_000);
    assert_eq!(streams.describe().group_state, "Reconciling");
    for thread in &mut all {
        assert_eq!((statuses(&streams.beat(thread)), thread.running.len()), (vec![], 1));
    }
}

/// Regression test for KAFKA-19765.
#[test]
fn a_changed_number_of_standbys_starts_one_epoch() {
    let mut streams = StreamsWorld::with_tasks(2);
    let mut all = threads(["a", "b"]);
    streams.settle(&mut all);
    let before = streams.describe().group_epoch;
    streams.options.standby_replicas = 1;
    streams.settle(&mut all);
    streams.world.restart();
    streams.settle(&mut all);
    assert_eq!(streams.describe().group_epoch, before + 1);
    assert_eq!(all.map(|thread| thread.partitions(STANDBY)), [[1], [0]]);
}

/// Regression test for KAFKA-20719.
#[test]
fn tasks_go_where_their_state_is_after_a_restart_of_all() {
    let mut streams = StreamsWorld::with_tasks(4);
    let mut all = threads(["a", "b"]);
    streams.options.initial_rebalance_delay_ms = 3_000;
    // Each thread also has an older state of the other thread's tasks.
    for (thread, offsets) in all.iter_mut().zip([[5, 9, 9, 5], [9, 5, 5, 9]]) {
        let offsets = offsets.into_iter().zip(0..).map(|(offset, partition)| TaskOffset {
            subtopology_id: Str::from("0"),
            partition,
            offset,
            ..Default::default()
        });
        streams.beat_with(thread, |beat| beat.task_offsets = Some(offsets.collect()));
    }
    streams.world.advance(3_000);
    streams.settle(&mut all);
    assert_eq!(all.map(|thread| thread.partitions(ACTIVE)), [[1, 2], [0, 3]]);
}

/// Regression test for KAFKA-20885, KAFKA-20782.
#[test]
fn each_thread_has_an_endpoint_with_the_partitions_that_exist() {
    let mut streams = StreamsWorld::with_tasks(6);
    streams.world.create_topic(3, "small", 2);
    streams.topology.subtopologies[0].source_topics.push(Str::from("small"));
    let mut all = ["a", "b"].map(|id| StreamsThread::new(id, "one process"));
    for thread in &mut all {
        let endpoint = Endpoint { host: Str::from("host"), port: 80, ..Default::default() };
        streams.beat_with(thread, |beat| beat.user_endpoint = Some(endpoint));
    }
    streams.settle(&mut all);
    let answer = streams.beat(&mut all[1]);
    let shown = |entry: &EndpointToPartitions| {
        let topics = entry.active_partitions.iter();
        topics.map(|one| format!("{}{:?}", one.topic, one.partitions)).collect::<String>()
    };
    let entries: Vec<_> = answer.partitions_by_user_endpoint.iter().flatten().map(shown).collect();
    assert_eq!(entries, ["in[0, 1, 2]small[0, 1]", "in[3, 4, 5]"]);

    let known = answer.endpoint_information_epoch;
    let mut ask = |streams: &mut StreamsWorld| {
        let answer = streams.beat_with(&mut all[0], |beat| beat.endpoint_information_epoch = known);
        answer.partitions_by_user_endpoint.map(|entries| entries.len())
    };
    assert_eq!(ask(&mut streams), None);
    streams.world.restart();
    assert_eq!(ask(&mut streams), Some(2));
}

/// Regression test for KAFKA-20747.
#[test]
fn an_instance_id_is_free_when_its_member_has_taken_another() {
    let mut streams = StreamsWorld::with_tasks(2);
    let mut join = |id: &str, instance: &'static str| {
        let instance = Some(Str::from(instance));
        error(
            streams.beat(&mut StreamsThread { instance, ..StreamsThread::new(id, id) }).error_code,
        )
    };
    assert_eq!(join("a", "old"), ErrorCode::None);
    assert_eq!(join("b", "old"), ErrorCode::UnreleasedInstanceId);
    assert_eq!(join("a", "new"), ErrorCode::None);
    assert_eq!(join("b", "old"), ErrorCode::None);
    assert_eq!(join("c", "new"), ErrorCode::UnreleasedInstanceId);
}
