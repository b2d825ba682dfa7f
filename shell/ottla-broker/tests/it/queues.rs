//! Tests share-partitions ("queues") on their leader: sessions, waiting fetches, stored state, dead letters, and extensions.

use std::time::Duration;

use ottla_coordinator::share_state::wire::ShareStateRequest;
use ottla_coordinator::{ShareStateKey, StateOperation};
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_metadata::image::ResourceType;
use ottla_protocol::findings::NodeFinding;
use ottla_protocol::messages::incremental_alter_configs_request::*;
use ottla_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use ottla_protocol::messages::share_fetch_response::PartitionData;
use ottla_protocol::messages::*;
use ottla_protocol::records::{BatchBuilder, BatchOptions, Record, batches, records};
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_queue::QueueCounts;

use crate::cluster::{Cluster, create_request, metadata};
use crate::world::{Client, Node, on_sim};

const GROUP: &str = "work:ers";
pub(crate) const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
pub(crate) const REJECT: i8 = 3;
pub(crate) const EARLIEST: (&str, &str) = ("share.auto.offset.reset", "earliest");

/// A share session for partition 0 of `jobs`.
pub(crate) struct QueueWorker {
    client: Client<SimEnv>,
    request: ShareFetchRequest,
    topic_id: Uuid,
}

impl QueueWorker {
    pub(crate) async fn new(node: &Node<SimEnv>, member: &str) -> Self {
        let mut client = node.connect().await;
        let topic_id = metadata(&mut client, &["jobs"]).await.topics[0].topic_id;
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(Str::copy_from(member)),
            max_wait_ms: 1000,
            min_bytes: 1,
            max_records: 100,
            batch_size: 100,
            ..Default::default()
        };
        Self { client, request, topic_id }
    }

    /// Sends a fetch with acknowledgements of first offset, last offset and type.
    pub(crate) async fn post(&mut self, acks: &[(i64, i64, i8)]) -> i32 {
        let batch = |&(first_offset, last_offset, kind)| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![kind],
            ..Default::default()
        };
        let acknowledgement_batches = acks.iter().map(batch).collect();
        let partitions = vec![FetchPartition { acknowledgement_batches, ..Default::default() }];
        self.request.topics =
            vec![FetchTopic { topic_id: self.topic_id, partitions, ..Default::default() }];
        let posted = self.client.post(2, &self.request).await;
        self.request.share_session_epoch += 1;
        posted
    }

    pub(crate) async fn answer(&mut self, posted: i32) -> PartitionData {
        let mut response = self.client.answer::<ShareFetchRequest>(2, posted).await;
        assert_eq!(response.error_code, 0);
        response.responses.pop().and_then(|mut topic| topic.partitions.pop()).unwrap_or_default()
    }

    pub(crate) async fn fetch(&mut self, acks: &[(i64, i64, i8)]) -> Vec<(i64, i64, i16)> {
        let posted = self.post(acks).await;
        acquired(&self.answer(posted).await)
    }
}

fn acquired(answer: &PartitionData) -> Vec<(i64, i64, i16)> {
    assert_eq!((answer.error_code, answer.acknowledge_error_code), (0, 0), "{answer:?}");
    let ranges = answer.acquired_records.iter();
    ranges.map(|one| (one.first_offset, one.last_offset, one.delivery_count)).collect()
}

pub(crate) async fn configure(node: &Node<SimEnv>, settings: &[(&str, &str)]) {
    let config = |(name, value): &(&str, &str)| AlterableConfig {
        name: Str::copy_from(name),
        value: Some(Str::copy_from(value)),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: ResourceType::Group.code(),
        resource_name: GROUP.into(),
        configs: settings.iter().map(config).collect(),
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let answer = node.connect().await.call(1, &request).await;
    assert_eq!(answer.responses[0].error_code, 0, "{answer:?}");
}

/// Lets a member join until it has a partition. The group then has state for `jobs`.
pub(crate) async fn join(nodes: &[Node<SimEnv>]) {
    let find = FindCoordinatorRequest { key: GROUP.into(), ..Default::default() };
    let request = ShareGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "first".into(),
        subscribed_topic_names: Some(vec!["jobs".into()]),
        ..Default::default()
    };
    for node in nodes.iter().cycle().take(100) {
        let mut client = node.connect().await;
        client.call(3, &find).await;
        let assignment = client.call(1, &request).await.assignment;
        if assignment.is_some_and(|assignment| !assignment.topic_partitions.is_empty()) {
            return;
        }
        node.env.sleep(Duration::from_millis(200)).await;
    }
    panic!("the member gets no partition");
}

async fn prepare(node: &Node<SimEnv>, settings: &[(&str, &str)]) {
    node.create_topic("jobs", &[]).await;
    configure(node, settings).await;
    join(std::slice::from_ref(node)).await;
}

/// Writes one batch. Each record has a key, and perhaps a header `at` with a time in milliseconds from now.
async fn produce(node: &Node<SimEnv>, jobs: &[(&str, Option<i64>)]) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    let now_ms = node.env.wall_ms();
    for (key, after_ms) in jobs {
        let at = after_ms.map(|after_ms| (now_ms + after_ms).to_string());
        let headers: Vec<_> = at.iter().map(|at| ("at", Some(at.as_bytes()))).collect();
        batch.push(now_ms, Some(key.as_bytes()), Some(b"job"), &headers);
    }
    assert_eq!(node.connect().await.produce(9, "jobs", batch.build()).await.error_code, 0);
}

async fn counts(node: &Node<SimEnv>) -> Vec<QueueCounts> {
    let request = DescribeGroupsRequest {
        groups: vec![GROUP.into()],
        unknown_tagged_fields: vec![QueueCounts::field(&[])],
        ..Default::default()
    };
    QueueCounts::among(&node.connect().await.call(5, &request).await.unknown_tagged_fields).unwrap()
}

/// Waits for the first records of `dlq.jobs`.
pub(crate) async fn dead_letters(node: &Node<SimEnv>) -> Vec<Record> {
    let partition =
        fetch_request::FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = fetch_request::FetchTopic {
        topic: "dlq.jobs".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request =
        FetchRequest { max_wait_ms: 5000, min_bytes: 1, topics: vec![topic], ..Default::default() };
    let response = node.connect().await.call(12, &request).await;
    let found =
        batches(response.responses[0].partitions[0].records.as_ref().unwrap()).map(Result::unwrap);
    found
        .flat_map(|(header, batch)| records(&header, &batch, 0).unwrap())
        .map(Result::unwrap)
        .collect()
}

#[test]
fn accepted_records_and_counts_of_deliveries_outlast_a_restart() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        prepare(&node, &[EARLIEST]).await;
        produce(&node, &[("k", None); 6]).await;
        let mut ann = QueueWorker::new(&node, "ann").await;
        assert_eq!(ann.fetch(&[]).await, [(0, 5, 1)]);
        assert_eq!(
            ann.fetch(&[(0, 1, ACCEPT), (2, 2, RELEASE), (4, 4, REJECT)]).await,
            [(2, 2, 2)]
        );
        assert_eq!(ann.fetch(&[(3, 3, ACCEPT), (5, 5, ACCEPT)]).await, []);
        drop(ann);
        node.env.sleep(Duration::from_secs(1)).await;
        assert_eq!(counts(&node).await, [], "the queue ends with the group's last session");
        node.broker.shutdown().await;

        let node = place.start(&[]).await;
        let mut bob = QueueWorker::new(&node, "bob").await;
        bob.request.max_wait_ms = 5000;
        assert_eq!(bob.fetch(&[]).await, [(2, 2, 3)]);
        node.broker.shutdown().await;
    });
}

#[test]
fn the_latest_offset_is_stored_before_any_record_is_delivered() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        prepare(&node, &[]).await;
        produce(&node, &[("old", None)]).await;
        assert_eq!(QueueWorker::new(&node, "ann").await.fetch(&[]).await, []);
        node.env.sleep(Duration::from_secs(1)).await;
        produce(&node, &[("new", None)]).await;
        assert_eq!(QueueWorker::new(&node, "bob").await.fetch(&[]).await, [(1, 1, 1)]);
        node.broker.shutdown().await;
    });
}

#[test]
fn a_refusal_names_no_leader_and_the_count_of_given_up_records_outlasts_a_restart() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        prepare(&node, &[EARLIEST]).await;
        produce(&node, &[("k", None); 3]).await;
        let mut ann = QueueWorker::new(&node, "ann").await;
        ann.fetch(&[]).await;
        ann.fetch(&[(1, 2, REJECT)]).await;
        let posted = ann.post(&[(1, 1, ACCEPT)]).await;
        let PartitionData { acknowledge_error_code, current_leader: leader, .. } =
            ann.answer(posted).await;
        assert_eq!((acknowledge_error_code, leader.leader_id, leader.leader_epoch), (121, -1, -1));
        drop(ann);
        node.broker.shutdown().await;

        let node = place.start(&[]).await;
        let mut bob = QueueWorker::new(&node, "bob").await;
        bob.request.max_wait_ms = 5000;
        bob.fetch(&[]).await;
        assert_eq!(counts(&node).await[0].dead, 2);
        node.broker.shutdown().await;
    });
}

#[test]
fn health_reports_a_delay_that_retention_cuts() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        prepare(&node, &[EARLIEST, ("ottla.share.delay.header", "at")]).await;
        produce(&node, &[("next month", Some(30 * 86_400_000))]).await;
        let mut ann = QueueWorker::new(&node, "ann").await;
        assert_eq!(ann.fetch(&[]).await, []);
        let unknown_tagged_fields = vec![NodeFinding::field(&[])];
        let health = DescribeLogDirsRequest { unknown_tagged_fields, ..Default::default() };
        let health = node.connect().await.call(4, &health).await.unknown_tagged_fields;
        let [finding] = &NodeFinding::among(&health).unwrap()[..] else { panic!("{health:?}") };
        assert_eq!(
            (finding.problem.contains("retention.ms"), &*finding.place),
            (true, "jobs-0 of work:ers")
        );
        node.broker.shutdown().await;
    });
}

/// Tests KAFKA-19476. Method: a read with a later leader epoch makes the share coordinator reject this leader's writes.
#[test]
fn an_acknowledgement_fails_if_it_cannot_be_stored() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        prepare(&node, &[EARLIEST]).await;
        produce(&node, &[("k", None)]).await;
        let mut ann = QueueWorker::new(&node, "ann").await;
        assert_eq!(ann.fetch(&[]).await, [(0, 0, 1)]);
        let key = ShareStateKey { group: GROUP.into(), topic_id: ann.topic_id, partition: 0 };
        let read =
            ReadShareGroupStateRequest::asking(&[(key, StateOperation::Read { leader_epoch: 9 })]);
        let answer = node.connect().await.call(0, &read).await;
        assert_eq!(answer.results[0].partitions[0].error_code, 0);
        let posted = ann.post(&[(0, 0, ACCEPT)]).await;
        let code = ann.answer(posted).await.acknowledge_error_code;
        assert_eq!(ErrorCode::from_code_or_unknown(code), ErrorCode::NotLeaderOrFollower);
        node.broker.shutdown().await;
    });
}

/// Regression test for KAFKA-19389 and KAFKA-20505.
#[test]
fn a_record_wakes_one_worker_and_passes_to_the_next_when_that_one_leaves_or_stalls() {
    on_sim(async |place| {
        let node = place.start(&[("group.share.min.record.lock.duration.ms", "1000")]).await;
        prepare(&node, &[EARLIEST, ("share.record.lock.duration.ms", "2000")]).await;
        let mut waiting = Vec::new();
        for member in ["gone", "ann", "bob", "cat"] {
            let mut worker = QueueWorker::new(&node, member).await;
            worker.request.max_wait_ms = 20_000;
            waiting.push((worker.post(&[]).await, worker));
            node.env.sleep(Duration::from_millis(100)).await;
        }
        waiting.remove(0);
        node.env.sleep(Duration::from_millis(100)).await;
        let began = node.env.now();
        let mut stalled = Vec::new();
        produce(&node, &[("k", None)]).await;
        for ((posted, mut worker), (count, seconds)) in
            waiting.into_iter().zip([(1, 0), (2, 0), (3, 2)])
        {
            assert_eq!(acquired(&worker.answer(posted).await), [(0, 0, count)]);
            assert_eq!((node.env.now() - began).as_secs(), seconds);
            stalled.extend((count > 1).then_some(worker));
        }
        node.broker.shutdown().await;
    });
}

#[test]
fn a_fetch_waits_for_its_bytes_and_gets_one_batch_of_any_size() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        prepare(&node, &[EARLIEST]).await;
        produce(&node, &[("k", None)]).await;
        let mut ann = QueueWorker::new(&node, "ann").await;
        (ann.request.min_bytes, ann.request.max_wait_ms) = (100, 20_000);
        let posted = ann.post(&[]).await;
        node.env.sleep(Duration::from_secs(1)).await;
        produce(&node, &[("k", None)]).await;
        assert_eq!(acquired(&ann.answer(posted).await), [(0, 1, 1)]);
        ann.request.max_bytes = 1;
        assert_eq!(ann.fetch(&[(0, 1, RELEASE)]).await, [(0, 0, 2)]);
        node.broker.shutdown().await;
    });
}

/// Regression test for KAFKA-20672, and for the bug of Kafka's pull request 22849.
#[test]
fn a_dead_letter_waits_for_its_topic_over_a_restart_and_keeps_its_headers() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        let letters = ("errors.deadletterqueue.topic.name", "dlq.jobs");
        prepare(&node, &[EARLIEST, letters, ("ottla.share.dead.letters.keep.headers", "true")])
            .await;
        produce(&node, &[("good", None), ("bad", Some(0))]).await;
        let mut ann = QueueWorker::new(&node, "ann").await;
        ann.fetch(&[]).await;
        assert_eq!(ann.fetch(&[(0, 0, ACCEPT), (1, 1, REJECT)]).await, []);
        node.env.sleep(Duration::from_secs(60)).await;
        assert_eq!(counts(&node).await[0].dead_unwritten, 1);
        let unknown_tagged_fields = vec![NodeFinding::field(&[])];
        let health = DescribeLogDirsRequest { unknown_tagged_fields, ..Default::default() };
        let health = node.connect().await.call(4, &health).await.unknown_tagged_fields;
        assert!(NodeFinding::among(&health).unwrap()[0].place.contains("the topic does not exist"));
        node.broker.shutdown().await;

        let node = place.start(&[]).await;
        let mut bob = QueueWorker::new(&node, "bob").await;
        assert_eq!(bob.fetch(&[]).await, []);
        let created_ms = node.env.wall_ms();
        node.create_topic("dlq.jobs", &[("errors.deadletterqueue.group.enable", "true")]).await;
        let [letter] = &dead_letters(&node).await[..] else { panic!("there is one letter") };
        assert_eq!((letter.key.clone(), &*letter.headers[0].0), (Some("bad".into()), "at"));
        assert!(letter.timestamp >= created_ms);
        bob.fetch(&[]).await;
        assert_eq!(counts(&node).await[0].start_offset, 2);
        node.broker.shutdown().await;
    });
}

#[test]
fn a_node_creates_the_dead_letter_topic_if_it_may() {
    on_sim(async |place| {
        let creates = ("errors.deadletterqueue.auto.create.topics.enable", "true");
        let node = place.start(&[creates]).await;
        prepare(&node, &[EARLIEST, ("errors.deadletterqueue.topic.name", "dlq.jobs")]).await;
        produce(&node, &[("bad", None)]).await;
        let mut ann = QueueWorker::new(&node, "ann").await;
        ann.fetch(&[]).await;
        ann.fetch(&[(0, 0, REJECT)]).await;
        assert_eq!(dead_letters(&node).await.len(), 1);
        node.broker.shutdown().await;
    });
}

#[test]
fn waiting_workers_get_records_when_their_delay_or_back_off_is_over() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        let backoff = ("ottla.share.retry.backoff.ms", "3000");
        prepare(
            &node,
            &[
                EARLIEST,
                backoff,
                ("ottla.share.delay.header", "at"),
                ("ottla.share.ttl.ms", "7000"),
            ],
        )
        .await;
        let mut ann = QueueWorker::new(&node, "ann").await;
        ann.request.max_wait_ms = 20_000;
        let began = node.env.now();
        produce(&node, &[("late", Some(5000)), ("now", None)]).await;
        assert_eq!(ann.fetch(&[]).await, [(1, 1, 1)]);
        assert_eq!(ann.fetch(&[(1, 1, RELEASE)]).await, [(1, 1, 2)]);
        assert_eq!((node.env.now() - began).as_secs(), 3);
        assert_eq!(ann.fetch(&[(1, 1, RELEASE)]).await, [(0, 0, 1)]);
        assert_eq!((node.env.now() - began).as_millis() / 50, 100);
        assert_eq!(ann.fetch(&[(0, 0, ACCEPT)]).await, [], "the other record has expired");
        let QueueCounts { start_offset, dead, .. } = counts(&node).await[0];
        assert_eq!((start_offset, dead), (2, 1));
        node.broker.shutdown().await;
    });
}

#[test]
fn a_back_off_ends_although_no_worker_lives_as_long() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        prepare(&node, &[EARLIEST, ("ottla.share.retry.backoff.ms", "4500")]).await;
        produce(&node, &[("k", None)]).await;
        let mut deliveries = Vec::new();
        for _ in 0..4 {
            deliveries.push(QueueWorker::new(&node, "ann").await.fetch(&[]).await);
            node.env.sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(deliveries, [vec![(0, 0, 1)], vec![], vec![], vec![(0, 0, 2)]]);
        node.broker.shutdown().await;
    });
}

#[test]
fn a_new_leader_keeps_keys_in_order_and_a_follower_names_it() {
    Cluster::combined(30).run(async |cluster| {
        let mut nodes = cluster.start().await;
        nodes[0].connect().await.call(7, &create_request("jobs", 1, 3)).await;
        configure(&nodes[0], &[EARLIEST, ("ottla.share.order.by.key", "true")]).await;
        join(&nodes).await;
        let described = metadata(&mut nodes[0].connect().await, &["jobs"]).await;
        let leader_id = described.topics[0].partitions[0].leader_id;
        let old = nodes.remove(leader_id as usize - 1);
        produce(&old, &[("a", None), ("a", None), ("b", None), ("b", None)]).await;
        let mut ann = QueueWorker::new(&old, "ann").await;
        ann.request.max_wait_ms = 5000;
        assert_eq!(ann.fetch(&[]).await, [(0, 0, 1), (2, 2, 1)]);
        assert_eq!(ann.fetch(&[(2, 2, ACCEPT)]).await, [(3, 3, 1)]);
        cluster.kill(leader_id as usize - 1);
        nodes[0].env.sleep(Duration::from_secs(30)).await;

        let mut answers = Vec::new();
        for node in &nodes {
            let mut bob = QueueWorker::new(node, "bob").await;
            bob.request.max_wait_ms = 5000;
            let posted = bob.post(&[]).await;
            answers.push(bob.answer(posted).await);
        }
        answers.sort_by_key(|answer| answer.error_code);
        assert_eq!(acquired(&answers[0]), [(0, 0, 1), (3, 3, 1)]);
        assert_eq!(answers[1].error_code, ErrorCode::NotLeaderOrFollower.code());
        assert!(![0, leader_id].contains(&answers[1].current_leader.leader_id));
    });
}

/// Gives partition 0 of `jobs` a start offset. The group has no members, and is created if it is missing.
async fn reset(node: &Node<SimEnv>, start_offset: i64) {
    use alter_share_group_offsets_request::*;
    let partition = AlterShareGroupOffsetsRequestPartition { start_offset, ..Default::default() };
    let mut topic = AlterShareGroupOffsetsRequestTopic::default();
    topic.partitions.push(partition);
    topic.topic_name = "jobs".into();
    let group_id = Str::from(GROUP);
    let mut client = node.connect().await;
    client.call(3, &FindCoordinatorRequest { key: GROUP.into(), ..Default::default() }).await;
    let request =
        AlterShareGroupOffsetsRequest { group_id, topics: vec![topic], ..Default::default() };
    assert_eq!(client.call(0, &request).await.responses[0].partitions[0].error_code, 0);
}

/// A stalled worker is no longer a member, but its share session keeps the share partition loaded on the leader.
#[test]
fn changed_offsets_hold_at_once_although_an_old_session_lives() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        node.create_topic("jobs", &[]).await;
        reset(&node, 0).await;
        produce(&node, &[("k", None); 4]).await;
        let mut ann = QueueWorker::new(&node, "ann").await;
        assert_eq!(ann.fetch(&[]).await, [(0, 3, 1)]);
        assert_eq!(ann.fetch(&[(0, 3, ACCEPT)]).await, []);

        // Delete the group and create it again. It then has the same epoch and the same start offset as before.
        let delete = DeleteGroupsRequest { groups_names: vec![GROUP.into()], ..Default::default() };
        assert_eq!(node.connect().await.call(2, &delete).await.results[0].error_code, 0);
        reset(&node, 0).await;
        let mut bob = QueueWorker::new(&node, "bob").await;
        assert_eq!(bob.fetch(&[]).await, [(0, 3, 1)]);
        assert_eq!(bob.fetch(&[(0, 3, ACCEPT)]).await, []);

        produce(&node, &[("k", None); 4]).await;
        reset(&node, 6).await;
        let mut cat = QueueWorker::new(&node, "cat").await;
        assert_eq!(cat.fetch(&[]).await, [(6, 7, 1)]);
        assert_eq!(cat.fetch(&[(6, 7, ACCEPT)]).await, []);

        // The stalled worker itself comes back, with its old session.
        node.env.sleep(Duration::from_secs(45)).await;
        reset(&node, 2).await;
        assert_eq!(ann.fetch(&[]).await, [(2, 7, 1)]);
        node.broker.shutdown().await;
    });
}

/// Goal: the leader delivers nothing while it cannot confirm its state with the share coordinator, whose node is paused.
#[test]
fn a_queue_that_cannot_be_confirmed_delivers_nothing() {
    Cluster::combined(31).run(async |cluster| {
        let nodes =
            cluster.start_with(&[("share.coordinator.state.topic.num.partitions", "1")]).await;
        let mut client = nodes[0].connect().await;
        let key = Str::from(format!("{GROUP}:{}:0", Uuid::ONE));
        let find = FindCoordinatorRequest {
            key_type: 2,
            coordinator_keys: vec![key],
            ..Default::default()
        };
        let keeper_id = client.call(6, &find).await.coordinators[0].node_id;
        let leader_id = keeper_id % 3 + 1;
        let mut create = create_request("jobs", -1, -1);
        create.topics[0].assignments = vec![create_topics_request::CreatableReplicaAssignment {
            broker_ids: vec![leader_id],
            ..Default::default()
        }];
        assert_eq!(client.call(7, &create).await.topics[0].error_code, 0);
        let find = FindCoordinatorRequest { key: GROUP.into(), ..Default::default() };
        let coordinator = &nodes[client.call(3, &find).await.node_id as usize - 1];
        let leader = &nodes[leader_id as usize - 1];
        reset(coordinator, 0).await;
        produce(leader, &[("k", None); 4]).await;
        let mut ann = QueueWorker::new(leader, "ann").await;
        assert_eq!(ann.fetch(&[]).await, [(0, 3, 1)]);
        produce(leader, &[("k", None); 4]).await;
        reset(coordinator, 6).await;

        let mut bob = QueueWorker::new(leader, "bob").await;
        cluster.set_paused(keeper_id as usize - 1, true);
        assert_eq!(bob.fetch(&[]).await, []);
        cluster.set_paused(keeper_id as usize - 1, false);
        leader.env.sleep(Duration::from_secs(5)).await;
        assert_eq!(bob.fetch(&[]).await, [(6, 7, 1)]);
    });
}

/// Goal: a new group does not start at the stale high watermark that a restarted leader has until its follower is back.
#[test]
fn a_new_group_does_not_begin_at_a_high_watermark_that_lags() {
    Cluster::new(32, &["broker,controller", "broker", "broker"]).run(async |cluster| {
        // Only this node has the internal topics.
        let keeper = cluster.start_one(0).await;
        let mut client = keeper.connect().await;
        for (key_type, key) in [(0, GROUP.to_owned()), (2, format!("{GROUP}:{}:0", Uuid::ONE))] {
            let coordinator_keys = vec![key.into()];
            client
                .call(
                    6,
                    &FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() },
                )
                .await;
        }
        let before = [cluster.start_one(1).await, cluster.start_one(2).await];
        let mut create = create_request("jobs", -1, -1);
        create.topics[0].assignments = vec![create_topics_request::CreatableReplicaAssignment {
            broker_ids: vec![2, 3],
            ..Default::default()
        }];
        assert_eq!(client.call(7, &create).await.topics[0].error_code, 0);
        client.call(1, &crate::metadata::set(2, "jobs", "min.insync.replicas", "2")).await;
        join(std::slice::from_ref(&keeper)).await;
        produce(&before[0], &[("old", None); 3]).await;
        for at in [2, 1] {
            cluster.kill(at);
            cluster.revive(at);
        }
        cluster.until_live(&keeper, &[1]).await;

        let leader = cluster.start_one(1).await;
        cluster.until_live(&leader, &[1, 2]).await;
        // The controller waits for the other replica before it elects this one.
        let mut asker = leader.connect().await;
        while metadata(&mut asker, &["jobs"]).await.topics[0].partitions[0].leader_id != 2 {
            leader.env.sleep(Duration::from_millis(50)).await;
        }
        let mut early = QueueWorker::new(&leader, "early").await;
        let posted = early.post(&[]).await;
        let refusal = early.answer(posted).await;
        let retry = ErrorCode::NotLeaderOrFollower.code();
        assert_eq!((refusal.error_code, refusal.current_leader.leader_id), (retry, 2));
        let _follower = cluster.start_one(2).await;
        let mut worker = QueueWorker::new(&leader, "late").await;
        while metadata(&mut worker.client, &["jobs"]).await.topics[0].partitions[0].isr_nodes.len()
            < 2
        {
            leader.env.sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(worker.fetch(&[]).await, []);
        produce(&leader, &[("new", None)]).await;
        assert_eq!(worker.fetch(&[]).await, [(3, 3, 1)]);
    });
}
