//! Tests Fetch and ListOffsets: returned records, waiting for new records, and fetch sessions.

use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{FetchRequest, FetchResponse, ListOffsetsRequest, MetadataRequest};
use ottla_protocol::records::{BatchOptions, batches, records};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::world::{Client, Node, Place, TIME_LIMIT, batch, on_os, on_sim, produce_request};

/// A request for partition 0 from an offset on. It has no session and does not wait.
pub(crate) fn request(topic: &str, offset: i64) -> FetchRequest {
    let partition = FetchPartition {
        partition: 0,
        fetch_offset: offset,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic: Str::copy_from(topic),
        partitions: vec![partition],
        ..FetchTopic::default()
    };
    FetchRequest {
        replica_id: -1,
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_id: 0,
        session_epoch: -1,
        topics: vec![topic],
        ..FetchRequest::default()
    }
}

fn values(records_of: &Bytes) -> Vec<String> {
    let mut found = Vec::new();
    for one in batches(records_of) {
        let (header, bytes) = one.unwrap();
        for record in records(&header, &bytes, 1 << 20).unwrap() {
            let value = record.unwrap().value.unwrap();
            found.push(String::from_utf8(value.to_vec()).unwrap());
        }
    }
    found
}

/// Fetches all values of partition 0.
pub(crate) async fn fetch_all<E: Env>(node: &Node<E>, topic: &str) -> Vec<String> {
    let mut client = node.connect().await;
    let mut found = Vec::new();
    loop {
        let response = client.call(12, &request(topic, found.len() as i64)).await;
        let partition = one(&response);
        assert_eq!(partition.error_code, 0);
        let more = values(partition.records.as_ref().unwrap());
        if more.is_empty() {
            return found;
        }
        found.extend(more);
    }
}

fn one(response: &FetchResponse) -> &PartitionData {
    &response.responses[0].partitions[0]
}

async fn append<E: Env>(node: &Node<E>, values: &[&str]) {
    let records = batch(BatchOptions::default(), values);
    assert_eq!(node.connect().await.produce(9, "t", records).await.error_code, 0);
}

async fn every_version<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    append(&node, &["a", "b"]).await;
    append(&node, &["c"]).await;
    let mut client = node.connect().await;
    for version in 4..=12 {
        let response = client.call(version, &request("t", 0)).await;
        let partition = one(&response);
        assert_eq!((partition.error_code, partition.high_watermark), (0, 3), "v{version}");
        assert_eq!(values(partition.records.as_ref().unwrap()), ["a", "b", "c"]);
    }
    let topic_id = topic_id(&mut client).await;
    for version in 13..=18 {
        let mut by_id = request("t", 2);
        by_id.topics[0].topic = Str::default();
        by_id.topics[0].topic_id = topic_id;
        let response = client.call(version, &by_id).await;
        assert_eq!(values(one(&response).records.as_ref().unwrap()), ["c"], "v{version}");
        by_id.topics[0].topic_id = Uuid([7; 16]);
        let response = client.call(version, &by_id).await;
        assert_eq!(one(&response).error_code, ErrorCode::UnknownTopicId.code());
    }
    node.broker.shutdown().await;
}

async fn topic_id<E: Env>(client: &mut Client<E>) -> Uuid {
    let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
    client.call(12, &all).await.topics[0].topic_id
}

#[test]
fn every_version_reads() {
    everywhere!(every_version);
}

async fn errors<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    append(&node, &["a", "b"]).await;
    let mut client = node.connect().await;
    let mut error_of = async |change: fn(&mut FetchRequest)| {
        let mut changed = request("t", 0);
        change(&mut changed);
        let response = client.call(12, &changed).await;
        ErrorCode::from_code(one(&response).error_code).unwrap()
    };
    assert_eq!(error_of(|_| {}).await, ErrorCode::None);
    let past = error_of(|r| r.topics[0].partitions[0].fetch_offset = 3).await;
    assert_eq!(past, ErrorCode::OffsetOutOfRange);
    let before = error_of(|r| r.topics[0].partitions[0].fetch_offset = -1).await;
    assert_eq!(before, ErrorCode::OffsetOutOfRange);
    let unknown = error_of(|r| r.topics[0].partitions[0].partition = 1).await;
    assert_eq!(unknown, ErrorCode::UnknownTopicOrPartition);
    let unknown = error_of(|r| r.topics[0].topic = Str::from_static("none")).await;
    assert_eq!(unknown, ErrorCode::UnknownTopicOrPartition);
    let newer = error_of(|r| r.topics[0].partitions[0].current_leader_epoch = 99).await;
    assert_eq!(newer, ErrorCode::UnknownLeaderEpoch);
    let follower = error_of(|r| r.replica_id = 2).await;
    assert_eq!(follower, ErrorCode::NotLeaderOrFollower);
    node.broker.shutdown().await;
}

#[test]
fn errors_match_kafka() {
    everywhere!(errors);
}

async fn at_least_one_batch<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    for value in ["a", "b", "c"] {
        append(&node, &[value]).await;
    }
    let mut client = node.connect().await;
    let mut small = request("t", 1);
    small.max_bytes = 1;
    let response = client.call(12, &small).await;
    assert_eq!(values(one(&response).records.as_ref().unwrap()), ["b"]);
    node.broker.shutdown().await;
}

#[test]
fn one_batch_is_returned_with_any_limit() {
    everywhere!(at_least_one_batch);
}

async fn long_poll<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    let mut client = node.connect().await;
    let waiting = FetchRequest { max_wait_ms: 20_000, ..request("t", 0) };
    let started = place.env.now();
    let posted = client.post(12, &waiting).await;
    place.env.sleep(Duration::from_millis(200)).await;
    append(&node, &["woken"]).await;
    let response = client.answer::<FetchRequest>(12, posted).await;
    assert_eq!(values(one(&response).records.as_ref().unwrap()), ["woken"]);
    assert!(
        place.env.now().since(started) < Duration::from_secs(15),
        "the fetch returned when the record was appended"
    );
    // With fewer than `min.bytes`, the fetch waits until `max.wait.ms` has passed.
    let greedy = FetchRequest { max_wait_ms: 400, min_bytes: 1 << 20, ..request("t", 0) };
    let started = place.env.now();
    let response = client.call(12, &greedy).await;
    assert_eq!(values(one(&response).records.as_ref().unwrap()), ["woken"]);
    assert!(place.env.now().since(started) >= Duration::from_millis(400));
    node.broker.shutdown().await;
}

#[test]
fn a_fetch_waits_for_records() {
    everywhere!(long_poll);
}

async fn shutdown_while_waiting<E: Env>(place: Place<E>, limit: Duration) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    let mut client = node.connect().await;
    let waiting = FetchRequest { max_wait_ms: 600_000, ..request("t", 0) };
    let posted = client.post(12, &waiting).await;
    place.env.sleep(Duration::from_millis(100)).await;
    let started = place.env.now();
    node.broker.shutdown().await;
    assert!(place.env.now().since(started) < limit);
    let response = client.answer::<FetchRequest>(12, posted).await;
    assert_eq!(one(&response).error_code, 0);
    assert!(client.is_closed().await);
}

#[test]
fn a_shutdown_answers_waiting_fetches() {
    // Allow more time on the operating system, because a real disk may take seconds for the last flushes.
    on_os(|place| shutdown_while_waiting(place, TIME_LIMIT));
    on_sim(|place| shutdown_while_waiting(place, Duration::from_secs(4)));
}

async fn session<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    append(&node, &["a"]).await;
    let mut client = node.connect().await;
    let first = client.call(12, &FetchRequest { session_epoch: 0, ..request("t", 0) }).await;
    let id = first.session_id;
    assert_ne!(id, 0);
    assert_eq!(values(one(&first).records.as_ref().unwrap()), ["a"]);
    // The client continues at offset 1. There are no new records, so the response has no partitions.
    let next = FetchRequest { session_id: id, session_epoch: 1, ..request("t", 1) };
    let second = client.call(12, &next).await;
    assert_eq!((second.error_code, second.session_id, second.responses.len()), (0, id, 0));
    append(&node, &["b"]).await;
    let silent = FetchRequest { topics: vec![], session_id: id, ..request("t", 0) };
    let third = client.call(12, &FetchRequest { session_epoch: 2, ..silent.clone() }).await;
    assert_eq!(values(one(&third).records.as_ref().unwrap()), ["b"]);
    let wrong = client.call(12, &FetchRequest { session_epoch: 9, ..silent.clone() }).await;
    assert_eq!(wrong.error_code, ErrorCode::InvalidFetchSessionEpoch.code());
    let other = FetchRequest { session_id: id ^ 1, session_epoch: 3, ..silent.clone() };
    let unknown = client.call(12, &other).await;
    assert_eq!(unknown.error_code, ErrorCode::FetchSessionIdNotFound.code());
    let forgotten = ForgottenTopic {
        topic: Str::from_static("t"),
        partitions: vec![0],
        ..ForgottenTopic::default()
    };
    let last = FetchRequest { session_epoch: 3, forgotten_topics_data: vec![forgotten], ..silent };
    let emptied = client.call(12, &last).await;
    assert_eq!((emptied.error_code, emptied.responses.len()), (0, 0));
    node.broker.shutdown().await;
}

#[test]
fn a_session_returns_only_changed_partitions() {
    everywhere!(session);
}

/// Goal: a fetch that skips an idle partition misses none of its changes, whether they come between two fetches or during one.
#[test]
fn a_session_notices_each_change_of_an_idle_partition() {
    on_sim(async |place: Place<SimEnv>| {
        let node = place.start(&[]).await;
        let topics = ["t", "u", "v"];
        for topic in topics {
            node.create_topic(topic, &[]).await;
        }
        let mut producer = node.connect().await;
        let mut client = node.connect().await;
        let mut next = FetchRequest {
            session_epoch: 0,
            max_wait_ms: 600_000,
            topics: topics.iter().flat_map(|topic| request(topic, 0).topics).collect(),
            ..request("t", 0)
        };
        let mut ends = [0; 3];
        for (round, at) in [0, 0, 1, 2, 2, 0, 1, 1, 0, 2].into_iter().enumerate() {
            let produce = produce_request(topics[at], batch(BatchOptions::default(), &["a"]));
            let response = if round % 2 == 0 {
                tokio::join!(biased; client.call(12, &next), producer.call(9, &produce)).0
            } else {
                producer.call(9, &produce).await;
                client.call(12, &next).await
            };
            ends[at] += 1;
            let found = Vec::from_iter(response.responses.iter().map(|topic| {
                let partition = &topic.partitions[0];
                let count = values(partition.records.as_ref().unwrap()).len();
                (&*topic.topic, partition.high_watermark, count)
            }));
            match round {
                0 => assert_eq!(found, [("t", 1, 1), ("u", 0, 0), ("v", 0, 0)]),
                _ => assert_eq!(found, [(topics[at], ends[at], 1)], "round {round}"),
            }
            next.session_id = response.session_id;
            next.session_epoch += 1;
            next.topics = request(topics[at], ends[at]).topics;
        }
        node.broker.shutdown().await;
    });
}

#[test]
fn a_fetch_that_times_out_has_the_records_that_came_during_its_wait() {
    on_sim(async |place: Place<SimEnv>| {
        let node = place.start(&[]).await;
        node.create_topic("t", &[]).await;
        let mut client = node.connect().await;
        let greedy = FetchRequest { max_wait_ms: 2_000, min_bytes: 10_000, ..request("t", 0) };
        let posted = client.post(12, &greedy).await;
        place.env.sleep(Duration::from_millis(200)).await;
        append(&node, &["a"]).await;
        let response = client.answer::<FetchRequest>(12, posted).await;
        assert_eq!(values(one(&response).records.as_ref().unwrap()), ["a"]);
        node.broker.shutdown().await;
    });
}

async fn offsets<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    let mut client = node.connect().await;
    let records = batch(BatchOptions::default(), &["a", "b", "c"]);
    client.call(9, &produce_request("t", records)).await;
    for version in 0..=11 {
        for (timestamp, expected) in
            [(-1, 3), (-2, 0), (1_700_000_000_001, 1), (1_800_000_000_000, -1), (-3, 2)]
        {
            let partition = ListOffsetsPartition {
                partition_index: 0,
                current_leader_epoch: -1,
                timestamp,
                max_num_offsets: 1,
                ..ListOffsetsPartition::default()
            };
            let topic = ListOffsetsTopic {
                name: Str::from_static("t"),
                partitions: vec![partition],
                ..ListOffsetsTopic::default()
            };
            let request =
                ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
            let response = client.call(version, &request).await;
            let found = &response.topics[0].partitions[0];
            if timestamp == -3 && version < 7 {
                assert_eq!(found.error_code, ErrorCode::UnsupportedVersion.code());
                continue;
            }
            assert_eq!(found.error_code, 0);
            let offset = match version {
                0 => found.old_style_offsets.first().copied().unwrap_or(-1),
                _ => found.offset,
            };
            assert_eq!(offset, expected, "v{version} {timestamp}");
        }
    }
    node.broker.shutdown().await;
}

#[test]
fn offsets_are_found_by_position_and_timestamp() {
    everywhere!(offsets);
}

/// Goal: if there are more records than the response can hold, it is sent at once, even if it has less than `min.bytes`.
/// Otherwise the fetch would wait longer than the test.
async fn backlog<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    for value in ["a", "b", "c"] {
        append(&node, &[value]).await;
    }
    let mut client = node.connect().await;
    let greedy = FetchRequest { max_wait_ms: 600_000, min_bytes: 1 << 20, ..request("t", 0) };
    let mut found = async |change: fn(&mut FetchRequest)| {
        let mut changed = greedy.clone();
        change(&mut changed);
        let response = client.call(12, &changed).await;
        values(one(&response).records.as_ref().unwrap())
    };
    let of_partition = found(|r| r.topics[0].partitions[0].partition_max_bytes = 150).await;
    assert_eq!(of_partition, ["a", "b"], "limited by partition.max.bytes");
    assert_eq!(found(|r| r.max_bytes = 150).await, ["a", "b"], "limited by max.bytes");
    assert_eq!(found(|r| r.max_bytes = 1).await, ["a"], "at least one batch");
    node.broker.shutdown().await;
}

#[test]
fn a_consumer_that_lags_does_not_wait() {
    everywhere!(backlog);
}

/// Goal: a consumer that leaves out a partition while it still holds records of it does not wait long for the next ones.
/// The Java consumer works like this before 4.0.
async fn left_out<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    node.create_topic("idle", &[]).await;
    append(&node, &["a"]).await;
    let mut client = node.connect().await;
    let busy = request("t", 0);
    let idle = request("idle", 0);
    let both = [busy.topics.clone(), idle.topics.clone()].concat();
    let first = client.call(12, &FetchRequest { session_epoch: 0, topics: both, ..busy }).await;
    assert_eq!(values(one(&first).records.as_ref().unwrap()), ["a"]);

    let held = ForgottenTopic {
        topic: Str::from_static("t"),
        partitions: vec![0],
        ..ForgottenTopic::default()
    };
    let of_session = |session_epoch, topics| FetchRequest {
        session_id: first.session_id,
        session_epoch,
        topics,
        max_wait_ms: 20_000,
        ..idle.clone()
    };
    let without = FetchRequest { forgotten_topics_data: vec![held], ..of_session(1, Vec::new()) };
    let started = place.env.now();
    let posted = client.post(12, &without).await;
    place.env.sleep(Duration::from_millis(100)).await;
    append(&node, &["b"]).await;
    let early = client.answer::<FetchRequest>(12, posted).await;
    assert_eq!((early.error_code, early.session_id), (0, first.session_id));
    assert!(early.responses.is_empty(), "the client did not ask for the partition");
    assert!(place.env.now().since(started) < Duration::from_secs(15), "new records end the wait");

    let again = client.call(12, &of_session(2, request("t", 1).topics)).await;
    assert_eq!(values(one(&again).records.as_ref().unwrap()), ["b"]);
    node.broker.shutdown().await;
}

#[test]
fn a_consumer_does_not_wait_for_a_partition_that_it_left_out() {
    everywhere!(left_out);
}

/// The first response fills the connection's send queue after all other requests have arrived. The connection must resume
/// reading by itself, because no further bytes wake it.
async fn pipelined_after_a_large_response<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    let mut client = node.connect().await;
    let records = batch(BatchOptions::default(), &[&"v".repeat(300_000)]);
    client.call(9, &produce_request("t", records)).await;
    let mut asked = Vec::new();
    for _ in 0..20 {
        asked.push(client.post(12, &request("t", 0)).await);
    }
    let answers = async {
        for id in asked {
            assert_eq!(one(&client.answer::<FetchRequest>(12, id).await).error_code, 0);
        }
    };
    place.env.timeout(TIME_LIMIT, answers).await.unwrap();
    node.broker.shutdown().await;
}

#[test]
fn requests_after_a_large_response_are_served() {
    everywhere!(pipelined_after_a_large_response);
}

/// Goal: the node keeps no session that mostly has partitions that do not exist, whether it is new or has grown.
#[test]
fn a_session_of_unknown_partitions_is_not_kept() {
    on_sim(async |place: Place<SimEnv>| {
        let node = place.start(&[]).await;
        node.create_topic("t", &[]).await;
        let mut client = node.connect().await;
        let mut unknown = FetchRequest { session_epoch: 0, ..request("none", 0) };
        let first = unknown.topics[0].partitions[0].clone();
        let partitions = (0..200).map(|partition| FetchPartition { partition, ..first.clone() });
        unknown.topics[0].partitions = partitions.collect();
        assert_eq!(client.call(12, &unknown).await.session_id, 0);

        let known = FetchRequest { session_epoch: 0, ..request("t", 0) };
        let session_id = client.call(12, &known).await.session_id;
        let grown =
            client.call(12, &FetchRequest { session_id, session_epoch: 1, ..unknown }).await;
        assert_eq!((grown.error_code, grown.responses[0].partitions.len()), (0, 200));
        let next = client.call(12, &FetchRequest { session_id, session_epoch: 2, ..known }).await;
        assert_eq!(next.error_code, ErrorCode::FetchSessionIdNotFound.code());
        node.broker.shutdown().await;
    });
}

/// Goal: a client whose many topics were deleted at once gets their errors, and the records of its other partitions.
#[test]
fn a_fetch_of_far_more_partitions_than_exist_gets_errors_and_records() {
    on_sim(async |place: Place<SimEnv>| {
        let node = place.start(&[]).await;
        node.create_topic("t", &[]).await;
        let mut client = node.connect().await;
        client.call(9, &produce_request("t", batch(BatchOptions::default(), &["v"]))).await;
        let known = FetchRequest { session_epoch: 0, ..request("t", 0) };
        let first = &known.topics[0].partitions[0];
        let mut wide = known.clone();
        let partitions = (0..20_000).map(|partition| FetchPartition { partition, ..first.clone() });
        wide.topics[0].partitions = partitions.collect();

        let answer = client.call(12, &wide).await;
        assert_eq!((answer.error_code, answer.session_id), (0, 0));
        let all = Vec::from_iter(answer.responses.iter().flat_map(|topic| &topic.partitions));
        assert_eq!(values(all[0].records.as_ref().unwrap()), ["v"]);
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        let errors = all[1..].iter().map(|one| (one.partition_index, one.error_code));
        assert!(errors.eq((1..20_000).map(|index| (index, unknown))));

        let session_id = client.call(12, &known).await.session_id;
        let grown = client.call(12, &FetchRequest { session_id, session_epoch: 1, ..wide }).await;
        assert_eq!(grown.error_code, ErrorCode::FetchSessionIdNotFound.code());
        node.broker.shutdown().await;
    });
}
