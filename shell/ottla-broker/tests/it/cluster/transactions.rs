//! Tests transactions whose coordinator, group and records are on different nodes.

use ottla_metadata::image::ResourceType;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AlterReplicaLogDirsRequest, DescribeTransactionsRequest, EndTxnRequest,
    FindCoordinatorRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest,
    OffsetFetchRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse, WriteTxnMarkersRequest,
    offset_fetch_request,
};

use super::*;

const GROUP: &str = "readers";
/// Few partitions for the coordinators' topics, so that they are created quickly.
const FEW: [(&str, &str); 2] =
    [("offsets.topic.num.partitions", "3"), ("transaction.state.log.num.partitions", "3")];
const TRANSACTIONS: i8 = 1;
const GROUPS: i8 = 0;

/// The index of the node that coordinates a group or transactional id.
async fn coordinator(client: &mut Client<SimEnv>, kind: i8, key: &str) -> usize {
    let keys = vec![Str::copy_from(key)];
    let request =
        FindCoordinatorRequest { key_type: kind, coordinator_keys: keys, ..Default::default() };
    let found = client.call(6, &request).await.coordinators.swap_remove(0);
    assert_eq!(found.error_code, 0);
    usize::try_from(found.node_id).unwrap() - 1
}

/// A transactional producer with the protocol from before KIP-890, which keeps its epoch between transactions.
struct Committer {
    id: Str,
    producer_id: i64,
    epoch: i16,
    /// Connections to the coordinators of the transaction and of the group.
    transactions: Client<SimEnv>,
    groups: Client<SimEnv>,
    /// Another connection to the group's node, for markers.
    markers: Client<SimEnv>,
}

impl Committer {
    async fn open(cluster: &Cluster, nodes: &[Node<SimEnv>]) -> Committer {
        let mut client = cluster.connect(&nodes[0]).await;
        let group_node = coordinator(&mut client, GROUPS, GROUP).await;
        let mut number = 0;
        // Pick an id whose coordinator is not on the group's node. The verification then takes time, in which the transaction
        // may end.
        let (id, node) = loop {
            let id = format!("copier-{number}");
            let node = coordinator(&mut client, TRANSACTIONS, &id).await;
            if node != group_node {
                break (Str::from(id), node);
            }
            number += 1;
        };
        let mut transactions = cluster.connect(&nodes[node]).await;
        let request = InitProducerIdRequest {
            transactional_id: Some(id.clone()),
            transaction_timeout_ms: 60_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let answer = transactions.call(4, &request).await;
        assert_eq!(answer.error_code, 0);
        let groups = cluster.connect(&nodes[group_node]).await;
        let markers = cluster.connect(&nodes[group_node]).await;
        let producer_id = answer.producer_id;
        let epoch = answer.producer_epoch;
        Committer { id, producer_id, epoch, transactions, groups, markers }
    }

    async fn add_offsets(&mut self) {
        let request = AddOffsetsToTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            group_id: Str::from(GROUP),
            ..Default::default()
        };
        assert_eq!(self.transactions.call(3, &request).await.error_code, 0);
    }

    fn commit_request(&self, offset: i64) -> TxnOffsetCommitRequest {
        let partition =
            TxnOffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
        let topic = TxnOffsetCommitRequestTopic {
            name: Str::from("t"),
            partitions: vec![partition],
            ..Default::default()
        };
        TxnOffsetCommitRequest {
            transactional_id: self.id.clone(),
            group_id: Str::from(GROUP),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        }
    }

    /// Writes a marker of the last transaction once more, as its coordinator does if it misses the response.
    async fn repeat_marker(&mut self) {
        let topic = WritableTxnMarkerTopic {
            name: Str::from("__consumer_offsets"),
            partition_indexes: vec![0, 1, 2],
            ..Default::default()
        };
        let marker = WritableTxnMarker {
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            transaction_result: true,
            topics: vec![topic],
            ..Default::default()
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
        let answer = self.markers.call(1, &request).await;
        let partitions = &answer.markers[0].topics[0].partitions;
        assert!(partitions.iter().any(|partition| partition.error_code == 0), "{answer:?}");
    }

    fn end_request(&self, committed: bool) -> EndTxnRequest {
        EndTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            committed,
            ..Default::default()
        }
    }

    /// Waits until the markers of the last transaction are written.
    async fn until_complete(&mut self, cluster: &Cluster) {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![self.id.clone()],
            ..Default::default()
        };
        let deadline = cluster.client.now() + FORMING_MAX;
        loop {
            let answer = self.transactions.call(0, &request).await;
            let state = &answer.transaction_states[0].transaction_state;
            if state.starts_with("Complete") {
                return;
            }
            assert!(cluster.client.now() < deadline, "{state}");
            cluster.client.sleep(Duration::from_millis(1)).await;
        }
    }

    /// The committed offset, or the error while a transaction may replace it.
    async fn stable_offset(&mut self) -> Result<i64, ErrorCode> {
        let topic = offset_fetch_request::OffsetFetchRequestTopics {
            name: Str::from("t"),
            partition_indexes: vec![0],
            ..Default::default()
        };
        let group = offset_fetch_request::OffsetFetchRequestGroup {
            group_id: Str::from(GROUP),
            topics: Some(vec![topic]),
            member_epoch: -1,
            ..Default::default()
        };
        let request =
            OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
        let answer = self.groups.call(8, &request).await;
        let found = &answer.groups[0].topics[0].partitions[0];
        match ErrorCode::from_code_or_unknown(found.error_code) {
            ErrorCode::None => Ok(found.committed_offset),
            error => Err(error),
        }
    }
}

/// Starts three nodes with topic `t`, and a producer whose coordinator is not on the group's node.
async fn start(cluster: &Cluster) -> (Vec<Node<SimEnv>>, Committer) {
    let nodes = cluster.start_with(&FEW).await;
    for node in &nodes {
        cluster.until_live(node, &[1, 2, 3]).await;
    }
    let mut client = cluster.connect(&nodes[0]).await;
    assert_eq!(create(&mut client, "t", 1, 3).await.topics[0].error_code, 0);
    let committer = Committer::open(cluster, &nodes).await;
    (nodes, committer)
}

fn commit_error(answer: &TxnOffsetCommitResponse) -> ErrorCode {
    ErrorCode::from_code_or_unknown(answer.topics[0].partitions[0].error_code)
}

/// Goal: offsets that are committed while their transaction ends are either part of it, or rejected. They never open a
/// transaction that nobody ends, because the group's consumers could then no longer fetch their offsets.
#[test]
fn late_offsets_do_not_stay_open() {
    Cluster::combined(44).run(async |cluster| {
        let (_nodes, mut committer) = start(cluster).await;
        let mut accepted = 0;
        let mut refused = 0;
        let mut expected = -1;
        for round in 0..ROUNDS {
            committer.add_offsets().await;
            let offsets = committer.commit_request(round);
            let end = committer.end_request(true);
            let asked = committer.groups.post(3, &offsets).await;
            // End the transaction a little later in each round, so that the end races with every step of the offset commit.
            cluster.client.sleep(STEP * u32::try_from(round).unwrap()).await;
            assert_eq!(committer.transactions.call(4, &end).await.error_code, 0);
            let answer = committer.groups.answer::<TxnOffsetCommitRequest>(3, asked).await;
            match commit_error(&answer) {
                ErrorCode::None => {
                    accepted += 1;
                    expected = round;
                }
                ErrorCode::InvalidTxnState | ErrorCode::CoordinatorNotAvailable => refused += 1,
                error => panic!("round {round}: {error:?}"),
            }
            committer.until_complete(cluster).await;
            assert_eq!(committer.stable_offset().await, Ok(expected), "round {round}");
        }
        assert!(accepted > 0 && refused > 0, "{accepted} accepted, {refused} refused");
    });
}

/// Goal: if a marker arrives between the verification of a transaction and the append, the verification may be outdated. The
/// client gets a retriable error, and its offsets are committed with the transaction.
#[test]
fn a_marker_during_verification_causes_a_retry() {
    Cluster::combined(45).run(async |cluster| {
        let (_nodes, mut committer) = start(cluster).await;
        let mut retried = 0;
        for round in 0..ROUNDS {
            committer.add_offsets().await;
            let offsets = committer.commit_request(round);
            let asked = committer.groups.post(3, &offsets).await;
            cluster.client.sleep(STEP * u32::try_from(round).unwrap()).await;
            committer.repeat_marker().await;
            let answer = committer.groups.answer::<TxnOffsetCommitRequest>(3, asked).await;
            if commit_error(&answer) == ErrorCode::CoordinatorNotAvailable {
                retried += 1;
                let answer = committer.groups.call(3, &offsets).await;
                assert_eq!(commit_error(&answer), ErrorCode::None, "round {round}");
            } else {
                assert_eq!(commit_error(&answer), ErrorCode::None, "round {round}");
            }
            let end = committer.end_request(true);
            assert_eq!(committer.transactions.call(4, &end).await.error_code, 0);
            committer.until_complete(cluster).await;
            assert_eq!(committer.stable_offset().await, Ok(round));
        }
        assert!(retried > 0, "no marker came between the question and the append");
    });
}

/// Sets how many replicas of `__consumer_offsets` must be in sync for a marker.
async fn require_replicas(client: &mut Client<SimEnv>, count: &'static str) {
    let name = Str::from("min.insync.replicas");
    let value = Some(Str::from(count));
    let resource = AlterConfigsResource {
        resource_type: ResourceType::Topic.code(),
        resource_name: Str::from("__consumer_offsets"),
        configs: vec![AlterableConfig { name, value, ..Default::default() }],
        ..Default::default()
    };
    let alter = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    assert_eq!(client.call(1, &alter).await.responses[0].error_code, 0);
}

/// Goal: a coordinator shard whose log has moved to another data directory sends no more markers. The shard that replaces it
/// has the same coordinator epoch, so a late marker would commit the next transaction. Method: the markers of a commit are
/// rejected until the move is over. The next transaction stays open for longer than the pause between two attempts.
#[test]
fn a_moved_coordinator_ends_no_later_transaction() {
    Cluster::combined(46).run(async |cluster| {
        let nodes = cluster.start_with(&[FEW[0], FEW[1], ("log.dirs", "/a,/b")]).await;
        for node in &nodes {
            cluster.until_live(node, &[1, 2, 3]).await;
        }
        let mut client = cluster.connect(&nodes[0]).await;
        assert_eq!(create(&mut client, "t", 1, 3).await.topics[0].error_code, 0);
        let mut committer = Committer::open(cluster, &nodes).await;
        let own = coordinator(&mut client, TRANSACTIONS, &committer.id).await;
        let group = coordinator(&mut client, GROUPS, GROUP).await;
        cluster.kill(3 - own - group);
        cluster.client.sleep(FORMING_MAX).await;
        // The shard is in one of the two directories, so at least one round moves it.
        for (offset, path) in [(10, "/a"), (20, "/b")] {
            committer.add_offsets().await;
            let offsets = committer.commit_request(offset);
            assert_eq!(commit_error(&committer.groups.call(3, &offsets).await), ErrorCode::None);
            require_replicas(&mut committer.markers, "3").await;
            let end = committer.end_request(true);
            assert_eq!(committer.transactions.call(4, &end).await.error_code, 0);
            // Wait until the old shard has just retried and backs off for a second. The new shard begins with short backoffs.
            cluster.client.sleep(Duration::from_millis(2_300)).await;
            let topic = AlterReplicaLogDirTopic {
                name: Str::from("__transaction_state"),
                partitions: vec![0, 1, 2],
                ..Default::default()
            };
            let path = Str::from(path);
            let topics = vec![topic];
            let dirs = vec![AlterReplicaLogDir { path, topics, ..Default::default() }];
            let request = AlterReplicaLogDirsRequest { dirs, ..Default::default() };
            committer.transactions.call(2, &request).await;
            cluster.client.sleep(Duration::from_millis(250)).await;
            assert!(committer.stable_offset().await.is_err(), "the marker must wait");
            require_replicas(&mut committer.markers, "1").await;
            // The new shard must send the markers by itself, without any request from a client.
            let deadline = cluster.client.now() + Duration::from_secs(5);
            while committer.stable_offset().await != Ok(offset) {
                assert!(cluster.client.now() < deadline, "no shard writes the marker");
                cluster.client.sleep(Duration::from_millis(1)).await;
            }

            committer.add_offsets().await;
            let offsets = committer.commit_request(offset + 1);
            assert_eq!(commit_error(&committer.groups.call(3, &offsets).await), ErrorCode::None);
            cluster.client.sleep(Duration::from_secs(3)).await;
            let end = committer.end_request(false);
            assert_eq!(committer.transactions.call(4, &end).await.error_code, 0);
            committer.until_complete(cluster).await;
            assert_eq!(committer.stable_offset().await, Ok(offset));
        }
    });
}

/// Number of transactions in each test, and the extra delay of the racing request in each further round.
const ROUNDS: i64 = 60;
const STEP: Duration = Duration::from_micros(50);
