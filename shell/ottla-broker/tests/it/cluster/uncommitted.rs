//! Tests records and transaction markers that a partition cannot commit yet, and markers that arrive late.

use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest,
    ListOffsetsRequest, ProduceRequest, WriteTxnMarkersRequest,
};
use ottla_protocol::records::BatchOptions;

use super::*;
use crate::world::{batch, produce_request};

/// The controller is a separate node, so cutting the link between two brokers fences neither. Both stay in the ISR for
/// `replica.lag.time.max.ms`.
const ROLES: [&str; 4] = ["controller", "broker", "broker", "broker"];
const SETTINGS: [(&str, &str); 2] =
    [("transaction.state.log.num.partitions", "1"), ("ottla.replica.delay.max.ms", "0")];
const ID: &str = "copier";
/// Longer than a coordinator waits for a commit, and shorter than a follower may lag.
const HELD_UP: Duration = Duration::from_secs(20);

/// A cluster with a transactional producer.
struct Stage<'a> {
    cluster: &'a Cluster,
    nodes: Vec<Node<SimEnv>>,
    /// The indexes of the producer's coordinator and of another broker.
    coordinator: usize,
    other: usize,
    producer_id: i64,
    epoch: i16,
}

impl<'a> Stage<'a> {
    async fn start(cluster: &'a Cluster) -> Self {
        let nodes = cluster.start_with(&SETTINGS).await;
        for node in &nodes[1..] {
            cluster.until_live(node, &[2, 3, 4]).await;
        }
        let find = FindCoordinatorRequest { key_type: 1, key: ID.into(), ..Default::default() };
        let found = cluster.connect(&nodes[1]).await.call(3, &find).await;
        let coordinator = usize::try_from(found.node_id - 1).unwrap();
        let init = InitProducerIdRequest {
            transactional_id: Some(ID.into()),
            transaction_timeout_ms: 600_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let answer = cluster.connect(&nodes[coordinator]).await.call(4, &init).await;
        assert_eq!(answer.error_code, 0);
        let producer_id = answer.producer_id;
        let epoch = answer.producer_epoch;
        Self { cluster, nodes, coordinator, other: coordinator % 3 + 1, producer_id, epoch }
    }

    async fn client(&self, at: usize) -> Client<SimEnv> {
        self.cluster.connect(&self.nodes[at]).await
    }

    /// Creates the topic `t`, and waits until its first replica leads.
    async fn create_on(&self, replicas: &[usize]) {
        let broker_ids = replicas.iter().map(|at| self.cluster.machines[*at].id).collect();
        let mut request = create_request("t", -1, -1);
        request.topics[0].assignments =
            vec![CreatableReplicaAssignment { broker_ids, ..Default::default() }];
        let answer = self.client(self.coordinator).await.call(7, &request).await;
        assert_eq!(answer.topics[0].error_code, 0);
        self.until_latest(replicas[0], 0).await;
    }

    /// The latest offset for a consumer that reads uncommitted transactions; -1 after an error.
    async fn latest(&self, leader: usize) -> i64 {
        let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: "t".into(), partitions, ..Default::default() }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        self.client(leader).await.call(7, &request).await.topics[0].partitions[0].offset
    }

    async fn until_latest(&self, leader: usize, offset: i64) {
        let deadline = self.cluster.client.now() + FORMING_MAX;
        while self.latest(leader).await != offset {
            assert!(self.cluster.client.now() < deadline, "the log does not reach {offset}");
            self.cluster.client.sleep(Duration::from_millis(100)).await;
        }
    }

    /// Keeps the other broker from fetching from the coordinator's node.
    fn cut(&self) {
        self.cluster.sim.cut(NAMES[self.coordinator], NAMES[self.other]);
    }

    fn heal(&self) {
        self.cluster.sim.heal(NAMES[self.coordinator], NAMES[self.other]);
    }

    async fn add_partition(&self) {
        let topic =
            AddPartitionsToTxnTopic { name: "t".into(), partitions: vec![0], ..Default::default() };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: ID.into(),
            v3_and_below_producer_id: self.producer_id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let answer = self.client(self.coordinator).await.call(3, &request).await;
        let answer = &answer.results_by_topic_v3_and_below[0].results_by_partition[0];
        assert_eq!(answer.partition_error_code, 0);
    }

    fn commit_request(&self) -> EndTxnRequest {
        EndTxnRequest {
            transactional_id: ID.into(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            committed: true,
            ..Default::default()
        }
    }

    /// Writes an abort marker of transaction version 2 (KIP-890) to `t` on the coordinator's node.
    async fn write_marker(&self, producer_epoch: i16) -> ErrorCode {
        let topic = WritableTxnMarkerTopic {
            name: "t".into(),
            partition_indexes: vec![0],
            ..Default::default()
        };
        let marker = WritableTxnMarker {
            producer_id: self.producer_id,
            producer_epoch,
            topics: vec![topic],
            transaction_version: 2,
            ..Default::default()
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
        let answer = self.client(self.coordinator).await.call(2, &request).await;
        ErrorCode::from_code_or_unknown(answer.markers[0].topics[0].partitions[0].error_code)
    }
}

#[test]
fn the_latest_offset_leaves_out_uncommitted_records() {
    Cluster::new(1, &ROLES).run(async |cluster| {
        let stage = Stage::start(cluster).await;
        let leader = stage.coordinator;
        stage.create_on(&[leader, stage.other]).await;
        stage.cut();
        let records = batch(BatchOptions::default(), &["a"]);
        let request = ProduceRequest { acks: 1, ..produce_request("t", records) };
        let answer = stage.client(leader).await.call(9, &request).await;
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
        assert_eq!(stage.latest(leader).await, 0);
        stage.heal();
        stage.until_latest(leader, 1).await;
    });
}

/// Regression test for KAFKA-17507.
#[test]
fn a_marker_is_acknowledged_only_when_it_is_committed() {
    Cluster::new(2, &ROLES).run(async |cluster| {
        let stage = Stage::start(cluster).await;
        stage.create_on(&[stage.coordinator, stage.other]).await;
        stage.cut();
        assert_eq!(stage.write_marker(stage.epoch).await, ErrorCode::RequestTimedOut);
        stage.heal();
        assert_eq!(stage.write_marker(stage.epoch).await, ErrorCode::None);
    });
}

/// Goal: no marker is written before the decision to commit or abort is replicated, because the next coordinator might not know
/// it.
#[test]
fn markers_wait_until_the_decision_is_committed() {
    Cluster::new(3, &ROLES).run(async |cluster| {
        let stage = Stage::start(cluster).await;
        stage.create_on(&[stage.coordinator]).await;
        stage.add_partition().await;
        stage.cut();
        let mut client = stage.client(stage.coordinator).await;
        client.post(4, &stage.commit_request()).await;
        cluster.client.sleep(HELD_UP).await;
        assert_eq!(stage.latest(stage.coordinator).await, 0);
        stage.heal();
        stage.until_latest(stage.coordinator, 1).await;
    });
}

#[test]
fn a_partition_without_a_leader_gets_its_marker_later() {
    Cluster::new(4, &ROLES).run(async |cluster| {
        let mut stage = Stage::start(cluster).await;
        let coordinator = stage.coordinator;
        let other = stage.other;
        stage.create_on(&[other]).await;
        stage.add_partition().await;
        cluster.kill(other);
        let live: Vec<i32> = (2..=4).filter(|id| *id != cluster.machines[other].id).collect();
        cluster.until_live(&stage.nodes[coordinator], &live).await;
        let answer = stage.client(coordinator).await.call(4, &stage.commit_request()).await;
        assert_eq!(answer.error_code, 0);
        cluster.revive(other);
        stage.nodes[other] = cluster.start_one(other).await;
        stage.until_latest(other, 1).await;
    });
}

/// Goal: a marker with the producer epoch of the open transaction belongs to the previous transaction, and is rejected
/// (KIP-890).
#[test]
fn a_late_marker_ends_no_later_transaction() {
    Cluster::new(5, &ROLES).run(async |cluster| {
        let stage = Stage::start(cluster).await;
        stage.create_on(&[stage.coordinator]).await;
        let options = BatchOptions {
            transactional: true,
            producer_id: stage.producer_id,
            producer_epoch: stage.epoch,
            base_sequence: 0,
            ..BatchOptions::default()
        };
        let request = produce_request("t", batch(options, &["a"]));
        let request = ProduceRequest { transactional_id: Some(ID.into()), ..request };
        let answer = stage.client(stage.coordinator).await.call(12, &request).await;
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
        assert_eq!(stage.write_marker(stage.epoch).await, ErrorCode::InvalidProducerEpoch);
        assert_eq!(stage.write_marker(stage.epoch + 1).await, ErrorCode::None);
    });
}
