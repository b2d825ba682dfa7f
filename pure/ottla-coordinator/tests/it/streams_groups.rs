//! Streams groups: topologies and their topics, how a task moves between members, static members, and clashes with other kinds of
//! group.

use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_protocol::messages::streams_group_heartbeat_request::{
    CopartitionGroup, Subtopology, TaskIds, TopicInfo,
};
use ottla_protocol::{ErrorCode, Str};

use crate::consumer_groups;
use crate::streams_world::{
    ACTIVE, STANDBY, StreamsThread, StreamsWorld, internal, part, statuses, threads,
};
use crate::world::{GROUP, REBALANCE_MS, error, join_request};

/// A subtopology with sources, repartition topics that it reads, and those that it writes.
fn linked(
    id: &'static str,
    sources: &[&'static str],
    reads: &[(&'static str, i32)],
    writes: &[&'static str],
) -> Subtopology {
    let reads = reads.iter().map(|(name, size)| TopicInfo { partitions: *size, ..internal(name) });
    Subtopology {
        repartition_source_topics: reads.collect(),
        repartition_sink_topics: writes.iter().map(|name| Str::from(*name)).collect(),
        ..part(id, sources)
    }
}

/// Puts all inputs of the subtopology into one copartition group.
fn joined(mut part: Subtopology) -> Subtopology {
    part.copartition_groups.push(CopartitionGroup {
        source_topics: (0..part.source_topics.len() as i16).collect(),
        repartition_source_topics: (0..part.repartition_source_topics.len() as i16).collect(),
        ..Default::default()
    });
    part
}

/// The error, the status, or the topics to create for this topology. The topics `two` and `six` exist, with that many partitions.
fn outcome(parts: Vec<Subtopology>) -> String {
    let mut streams = StreamsWorld::bare();
    streams.world.create_topic(1, "two", 2);
    streams.world.create_topic(2, "six", 6);
    streams.topology.subtopologies = parts;
    let answer = streams.beat(&mut StreamsThread::new("a", "a"));
    if answer.error_code != 0 {
        assert_eq!(streams.world.log, [], "a refused join writes nothing");
        return format!("error {}", answer.error_code);
    }
    let missing = streams.missing.iter().map(|one| format!(" {}={}", one.name, one.num_partitions));
    format!("{:?}{}", statuses(&answer), missing.collect::<String>())
}

#[test]
fn internal_topics_get_their_sizes_from_the_topology() {
    let with_log =
        |name, part| Subtopology { state_changelog_topics: vec![internal(name)], ..part };
    let writer = |id, source, topic| linked(id, &[source], &[], &[topic]);
    let rows = [
        (vec![with_log("log", part("0", &["two", "six"]))], "[3] log=6"),
        (vec![with_log("two", part("0", &["six"]))], "[2]"),
        (vec![joined(part("0", &["two", "six"]))], "[2]"),
        (vec![part("0", &["two", "none"])], "[1]"),
        (
            vec![
                with_log("log", linked("0", &[], &[("s", 0)], &[])),
                linked("1", &[], &[("r", 0)], &["s"]),
                writer("2", "six", "r"),
            ],
            "[3] log=6 r=6 s=6",
        ),
        (vec![writer("0", "six", "r"), linked("1", &[], &[("r", 3)], &[])], "[3] r=3"),
        (vec![writer("0", "six", "r"), joined(linked("1", &["two"], &[("r", 0)], &[]))], "[3] r=2"),
        (vec![writer("0", "six", "r"), joined(linked("1", &["two"], &[("r", 3)], &[]))], "[2]"),
        (
            vec![
                writer("0", "six", "r"),
                writer("1", "two", "s"),
                joined(linked("2", &[], &[("r", 0), ("s", 0)], &[])),
            ],
            "[3] r=6 s=6",
        ),
        // A Java `HashMap` iterates over "2" before "10".
        (
            vec![
                writer("10", "six", "r"),
                writer("2", "two", "r"),
                linked("3", &[], &[("r", 0)], &[]),
            ],
            "[3] r=2",
        ),
    ];
    for (row, (parts, expected)) in rows.into_iter().enumerate() {
        assert_eq!(outcome(parts), expected, "row {row}");
    }
}

#[test]
fn a_topology_that_can_never_run_is_refused() {
    let mut beyond = joined(part("0", &["two"]));
    beyond.copartition_groups[0].source_topics.push(1);
    let mut repeated = joined(part("0", &["two"]));
    repeated.copartition_groups = vec![repeated.copartition_groups[0].clone(); 20_001];
    let rows = [
        vec![part("0", &["__consumer_offsets"])],
        vec![part("0", &["no spaces"])],
        vec![part("0", &[])],
        vec![part("0", &["two"]), part("0", &["six"])],
        vec![beyond],
        vec![linked("0", &[], &[("r", 0)], &[])],
        vec![linked("0", &[], &[("r", 0)], &["r"])],
        vec![linked("0", &[], &[("r", -1)], &[])],
        vec![linked("0", &[], &[("r", i32::MAX)], &[])],
        vec![part("0", &["two"; 20_001])],
        vec![repeated],
        vec![part("0", &["two"]), part("1", &["two"])],
        vec![Subtopology { subtopology_id: Str::from("0".repeat(256)), ..part("", &["two"]) }],
    ];
    for (row, parts) in rows.into_iter().enumerate() {
        assert_eq!(outcome(parts), "error 130", "row {row}");
    }
}

#[test]
fn a_task_and_its_standby_change_places_without_being_closed() {
    let mut streams = StreamsWorld::with_tasks(2);
    let mut all = threads(["a", "b"]);
    streams.options.standby_replicas = 1;
    streams.settle(&mut all[..1]);
    let [a, b] = &mut all;
    let tasks = |thread: &StreamsThread| (thread.partitions(ACTIVE), thread.partitions(STANDBY));
    streams.beat(b);
    assert_eq!(tasks(b), (vec![], vec![0]));
    streams.beat(a);
    assert_eq!(tasks(a), (vec![0], vec![1]));
    streams.beat(b);
    assert_eq!(tasks(b), (vec![], vec![0]), "the old owner has not confirmed yet");
    streams.beat(a);
    streams.beat(b);
    assert_eq!(tasks(b), (vec![1], vec![0]));
    streams.leave(a, -1);
    streams.beat(b);
    assert_eq!(tasks(b), (vec![0, 1], vec![]));
}

#[test]
fn a_member_that_missed_its_tasks_gets_them_again() {
    let mut streams = StreamsWorld::with_tasks(2);
    let [mut a, mut b] = threads(["a", "b"]);
    streams.beat(&mut a);
    streams.beat(&mut b);
    streams.beat(&mut a);
    streams.beat(&mut a);
    let lost = streams.send(streams.request(&b));
    assert_eq!((lost.member_epoch, lost.active_tasks.unwrap().len()), (b.epoch, 1));
    streams.beat(&mut b);
    assert_eq!(b.partitions(ACTIVE), [1]);
    assert_eq!(streams.beat(&mut b).active_tasks, None);
}

#[test]
fn a_member_that_keeps_a_task_too_long_is_removed() {
    let mut streams = StreamsWorld::with_tasks(2);
    let [mut a, mut b] = threads(["a", "b"]);
    streams.beat(&mut a);
    streams.beat(&mut b);
    for expected in [ErrorCode::None, ErrorCode::None, ErrorCode::UnknownMemberId] {
        assert_eq!(error(streams.send(streams.request(&a)).error_code), expected);
        streams.beat(&mut b);
        streams.world.advance(i64::from(REBALANCE_MS) / 2);
    }
    assert_eq!(b.partitions(ACTIVE), [0, 1]);
}

#[test]
fn a_static_member_comes_back_to_its_tasks() {
    let mut streams = StreamsWorld::with_tasks(4);
    let mut all = threads(["a", "b"]);
    all[1].instance = Some(Str::from("fixed"));
    streams.settle(&mut all);
    let epoch = streams.describe().group_epoch;
    assert_eq!(streams.leave(&all[1], -2), ErrorCode::None);
    let mut next =
        StreamsThread { instance: all[1].instance.clone(), ..StreamsThread::new("c", "b") };
    streams.beat(&mut next);
    assert_eq!((next.epoch, &next.running), (epoch, &all[1].running));
    assert_eq!(error(streams.beat(&mut all[1]).error_code), ErrorCode::FencedInstanceId);
    assert_eq!(streams.describe().group_epoch, epoch);
    assert_eq!(streams.world.soft.timers().len(), 3, "two sessions, and the expiry of offsets");
}

#[test]
fn an_earlier_topology_and_missing_tags_get_a_status() {
    let mut streams = StreamsWorld::with_tasks(1);
    let [mut a, mut b] = threads(["a", "b"]);
    streams.topology.epoch = 1;
    streams.beat(&mut a);
    streams.topology.epoch = 0;
    streams.options.rack_aware_tags = vec!["zone".to_owned()];
    assert_eq!(statuses(&streams.beat(&mut b)), [0, 6]);
    streams.version = 0;
    assert_eq!(statuses(&streams.beat(&mut b)), [0]);
}

#[test]
fn a_group_changes_its_kind_only_while_it_is_empty() {
    let mut streams = StreamsWorld::with_tasks(1);
    let [mut a] = threads(["a"]);
    let (_, classic) = streams.world.stable_group(1);
    assert_eq!(error(streams.beat(&mut a).error_code), ErrorCode::GroupIdNotFound);
    streams.world.leave(&[(&classic[0], None)]);
    assert_eq!(error(streams.beat(&mut a).error_code), ErrorCode::None);

    let listed = streams.world.shard.groups(&streams.world.soft).remove(0);
    assert_eq!([listed.group_type, listed.group_state], ["streams", "Stable"]);
    let token = streams.world.join(3, join_request("", None));
    let refused = streams.world.joined(token).unwrap().error_code;
    assert_eq!(error(refused), ErrorCode::InconsistentGroupProtocol);
    let refused = streams.world.beat(consumer_groups::join("m")).error_code;
    assert_eq!(error(refused), ErrorCode::GroupIdNotFound);

    streams.leave(&a, -1);
    streams.world.stable_group(1);
    streams.load_compacted(0);
    assert_eq!(error(streams.describe().error_code), ErrorCode::GroupIdNotFound);
}

#[test]
fn a_deleted_group_can_begin_with_another_topology() {
    let mut streams = StreamsWorld::with_tasks(1);
    let [mut a, mut b] = threads(["a", "b"]);
    let delete = |streams: &mut StreamsWorld| {
        let token = streams.world.token();
        streams.world.handle(ShardCommand::DeleteGroups { token, groups: vec![Str::from(GROUP)] });
        let Some(GroupReply::DeleteGroups(results)) = streams.world.answer(token) else { panic!() };
        error(results[0].error_code)
    };
    streams.beat(&mut a);
    streams.commit(&a.id, a.epoch, 0, None);
    assert_eq!(delete(&mut streams), ErrorCode::NonEmptyGroup);
    streams.leave(&a, -1);
    streams.topology.subtopologies = vec![part("0", &["other"])];
    assert_eq!(error(streams.beat(&mut b).error_code), ErrorCode::InvalidRequest);
    assert_eq!(delete(&mut streams), ErrorCode::None);
    assert_eq!(*streams.world.shard.hard(), Default::default());
    assert_eq!(statuses(&streams.beat(&mut b)), [1]);
}

#[test]
fn tasks_that_no_topology_can_have_are_refused_before_the_group_is_looked_up() {
    let rows = [
        (255, 1, ErrorCode::GroupIdNotFound),
        (256, 1, ErrorCode::InvalidRequest),
        (1, 200_001, ErrorCode::InvalidRequest),
    ];
    for (id_bytes, count, expected) in rows {
        let subtopology_id = Str::from("0".repeat(id_bytes));
        let partitions = (0..count).collect();
        let tasks = vec![TaskIds { subtopology_id, partitions, ..Default::default() }];
        let mut thread = StreamsThread { epoch: 1, ..StreamsThread::new("a", "a") };
        let answer =
            StreamsWorld::bare().beat_with(&mut thread, |beat| beat.standby_tasks = Some(tasks));
        assert_eq!(error(answer.error_code), expected, "{id_bytes} bytes, {count} tasks");
    }
}

#[test]
fn the_longest_member_id_fits_into_every_answer() {
    let mut streams = StreamsWorld::with_tasks(1);
    let mut thread = StreamsThread::new(&"m".repeat(Str::BYTES_MAX), "p");
    let answer = streams.beat_with(&mut thread, |beat| beat.shutdown_application = true);
    assert!(answer.status.unwrap()[0].status_detail.len() <= Str::BYTES_MAX);
    streams.leave(&thread, -1);
    assert!(streams.beat(&mut thread).error_message.unwrap().len() <= Str::BYTES_MAX);
}
