//! Tests share groups in a cluster: the group's coordinator and the share coordinators are on different nodes, and move.

use ottla_coordinator::share_state::wire::ShareStateRequest;
use ottla_coordinator::{ShareProgress, ShareStateKey, StateAnswer, StateOperation};
use ottla_env::sim::{Call, DiskFault, Errno};
use ottla_protocol::Uuid;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterShareGroupOffsetsRequest, DeleteGroupsRequest,
    DeleteTopicsRequest, DescribeShareGroupOffsetsRequest, ElectLeadersRequest,
    FindCoordinatorRequest, ListOffsetsRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    WriteShareGroupStateRequest,
};

use super::*;
use crate::world::{batch, produce_request};

const GROUP: &str = "work:ers";
const STATE: &str = "__share_group_state";
const PARTITIONS: i32 = 6;
const SETTINGS: [(&str, &str); 4] = [
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "3"),
    ("share.coordinator.cold.partition.snapshot.interval.ms", "1000"),
    ("share.coordinator.state.topic.prune.interval.ms", "1000"),
];

/// Three nodes with the topic `t`, and the index of one that stays alive.
struct ShareGroupCluster<'a> {
    cluster: &'a Cluster,
    nodes: Vec<Node<SimEnv>>,
    alive: usize,
    topic_id: Uuid,
}

impl<'a> ShareGroupCluster<'a> {
    async fn start(cluster: &'a Cluster) -> Self {
        let nodes = cluster.start_with(&SETTINGS).await;
        for node in &nodes {
            cluster.until_live(node, &[1, 2, 3]).await;
        }
        let created =
            cluster.connect(&nodes[0]).await.call(7, &create_request("t", PARTITIONS, 3)).await;
        Self { cluster, nodes, alive: 0, topic_id: created.topics[0].topic_id }
    }

    async fn find(&self, key_type: i8, key: &str) -> usize {
        let request = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec![Str::copy_from(key)],
            ..Default::default()
        };
        let found = self.cluster.connect(&self.nodes[self.alive]).await.call(6, &request).await;
        usize::try_from(found.coordinators[0].node_id - 1).unwrap()
    }

    async fn coordinator(&self) -> Client<SimEnv> {
        self.cluster.connect(&self.nodes[self.find(0, GROUP).await]).await
    }

    async fn beat(&self, member_epoch: i32) -> ShareGroupHeartbeatResponse {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: "m".into(),
            member_epoch,
            subscribed_topic_names: Some(vec!["t".into()]),
            ..Default::default()
        };
        self.coordinator().await.call(1, &request).await
    }

    /// Joins, and gets all partitions with the second heartbeat.
    async fn join(&self) {
        let first = self.beat(0).await;
        let second = self.beat(first.member_epoch).await;
        assert_eq!((first.heartbeat_interval_ms, second.heartbeat_interval_ms), (5, 5_000));
        assert_eq!(
            second.assignment.unwrap().topic_partitions[0].partitions.len(),
            PARTITIONS as usize
        );
    }

    fn key(&self, partition: i32) -> ShareStateKey {
        ShareStateKey { group: GROUP.into(), topic_id: self.topic_id, partition }
    }

    async fn state<R: ShareStateRequest>(
        &self,
        version: i16,
        partition: i32,
        operation: StateOperation,
    ) -> StateAnswer {
        let key = self.key(partition);
        let mut client =
            self.cluster.connect(&self.nodes[self.find(2, &key.to_string()).await]).await;
        R::answers(client.call(version, &R::asking(&[(key, operation)])).await)
            .pop_first()
            .unwrap()
            .1
    }

    async fn write(&self, partition: i32, start_offset: i64) -> Result<(), ErrorCode> {
        let write = StateOperation::Write {
            follows_read: false,
            state_epoch: 2,
            leader_epoch: 0,
            progress: ShareProgress::at(start_offset),
        };
        let answer = self.state::<WriteShareGroupStateRequest>(1, partition, write).await;
        answer.map(drop).map_err(|refusal| refusal.code)
    }

    /// The start offset and the lag of each partition.
    async fn offsets(&self) -> Vec<(i64, i64)> {
        let group = DescribeShareGroupOffsetsRequestGroup {
            group_id: GROUP.into(),
            topics: None,
            ..Default::default()
        };
        let request =
            DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() };
        let described = self.coordinator().await.call(1, &request).await;
        let partitions = described.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| (partition.start_offset, partition.lag)).collect()
    }

    /// The number of records in `__share_group_state`.
    async fn records(&self) -> i64 {
        let known =
            metadata(&mut self.cluster.connect(&self.nodes[self.alive]).await, &[STATE]).await;
        let mut records = 0;
        for shard in &known.topics[0].partitions {
            let mut leader = self.cluster.connect(&self.nodes[shard.leader_id as usize - 1]).await;
            for (timestamp, sign) in [(-1, 1), (-2, -1)] {
                let asked = ListOffsetsPartition {
                    partition_index: shard.partition_index,
                    timestamp,
                    ..Default::default()
                };
                let topics = vec![ListOffsetsTopic {
                    name: STATE.into(),
                    partitions: vec![asked],
                    ..Default::default()
                }];
                let found = leader
                    .call(7, &ListOffsetsRequest { replica_id: -1, topics, ..Default::default() })
                    .await;
                records += sign * found.topics[0].partitions[0].offset;
            }
        }
        records
    }

    /// Makes a node the leader of all partitions of `__share_group_state`, once it is in sync.
    async fn move_shards(&self, to: usize) {
        let replicas: Vec<i32> = (to..to + 3).map(|at| at as i32 % 3 + 1).collect();
        let shard = |partition_index| ReassignablePartition {
            partition_index,
            replicas: Some(replicas.clone()),
            ..Default::default()
        };
        let topics = vec![ReassignableTopic {
            name: STATE.into(),
            partitions: (0..3).map(shard).collect(),
            ..Default::default()
        }];
        let mut client = self.cluster.connect(&self.nodes[to]).await;
        client.call(0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() }).await;
        let deadline = self.cluster.client.now() + FORMING_MAX;
        while metadata(&mut client, &[STATE]).await.topics[0]
            .partitions
            .iter()
            .any(|one| one.leader_id != replicas[0])
        {
            assert!(self.cluster.client.now() < deadline, "the shards do not move");
            client
                .call(2, &ElectLeadersRequest { topic_partitions: None, ..Default::default() })
                .await;
            self.cluster.client.sleep(Duration::from_millis(10)).await;
        }
    }

    async fn until_records(&self, most: i64) {
        let deadline = self.cluster.client.now() + FORMING_MAX;
        while self.records().await > most {
            assert!(self.cluster.client.now() < deadline, "the log is not pruned");
            self.cluster.client.sleep(Duration::from_millis(500)).await;
        }
    }
}

#[test]
fn offsets_are_altered_described_and_deleted_across_nodes() {
    Cluster::combined(1).run(async |cluster| {
        let place = ShareGroupCluster::start(cluster).await;
        place.join().await;
        assert_eq!(place.offsets().await, [(-1, -1); 6]);
        place.beat(-1).await;
        let known = metadata(&mut cluster.connect(&place.nodes[0]).await, &["t"]).await;
        let mut partitions = Vec::new();
        for one in &known.topics[0].partitions {
            let mut request = produce_request("t", batch(Default::default(), &["a", "b", "c"]));
            request.topic_data[0].partition_data[0].index = one.partition_index;
            cluster.connect(&place.nodes[one.leader_id as usize - 1]).await.call(9, &request).await;
            let partition_index = one.partition_index;
            partitions.push(AlterShareGroupOffsetsRequestPartition {
                partition_index,
                start_offset: 1,
                ..Default::default()
            });
        }
        let topics = vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: "t".into(),
            partitions,
            ..Default::default()
        }];
        let alter =
            AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics, ..Default::default() };
        place.coordinator().await.call(0, &alter).await;
        assert_eq!(place.write(0, 3).await, Err(ErrorCode::FencedStateEpoch));
        assert_eq!(place.offsets().await, [(1, 2); 6]);

        let delete = DeleteGroupsRequest { groups_names: vec![GROUP.into()], ..Default::default() };
        assert_eq!(place.coordinator().await.call(2, &delete).await.results[0].error_code, 0);
        assert_eq!(place.write(0, 3).await, Err(ErrorCode::InvalidRequest));
        place.join().await;
    });
}

/// In Kafka, a deleted topic stopped the removal of old records from `__share_group_state` (KAFKA-19695).
#[test]
fn a_pruned_state_survives_its_coordinator_and_goes_with_its_topic() {
    Cluster::combined(2).run(async |cluster| {
        let mut place = ShareGroupCluster::start(cluster).await;
        place.join().await;
        for start in 0..30 {
            place.write(0, start).await.unwrap();
        }
        place
            .state::<ReadShareGroupStateRequest>(0, 0, StateOperation::Read { leader_epoch: 4 })
            .await
            .unwrap();
        place.until_records(2 * i64::from(PARTITIONS)).await;

        let dead = place.find(2, &place.key(0).to_string()).await;
        cluster.kill(dead);
        place.alive = (dead + 1) % 3;
        let others: Vec<i32> = (1..=3).filter(|id| *id != dead as i32 + 1).collect();
        cluster.until_live(&place.nodes[place.alive], &others).await;
        let stored = place
            .state::<ReadShareGroupStateSummaryRequest>(1, 0, StateOperation::Summarize)
            .await
            .unwrap();
        assert_eq!((stored.leader_epoch, stored.progress.start_offset), (4, 29));
        assert_eq!(place.write(0, 30).await, Err(ErrorCode::FencedLeaderEpoch));
        assert_eq!(place.beat(3).await.member_epoch, 3);

        let delete = DeleteTopicsRequest {
            topic_names: vec!["t".into()],
            timeout_ms: 10_000,
            ..Default::default()
        };
        place.coordinator().await.call(5, &delete).await;
        place.until_records(0).await;
        assert_eq!(place.offsets().await, []);
    });
}

/// Regression test for a bug in Kafka 4.4.0: an old load finished during a newer load and activated the coordinator shard,
/// whose groups then stalled.
#[test]
fn a_slow_load_belongs_to_its_leader_epoch() {
    Cluster::combined(3).run(async |cluster| {
        let mut place = ShareGroupCluster::start(cluster).await;
        place.join().await;
        place.write(0, 5).await.unwrap();
        // After a restart the coordinator loads its records from the disk, and retries reads that fail. So disk errors can hold
        // up a load.
        place.nodes.pop().unwrap().broker.shutdown().await;
        place
            .nodes
            .push(cluster.try_start(2, &SETTINGS).await.unwrap_or_else(|error| panic!("{error}")));
        place.move_shards(0).await;
        let disk = cluster.sim.disk(cluster.machines[2].name());
        disk.plan(DiskFault::new(Errno::NoMemory).on(&[Call::Read]).at(STATE).times(u64::MAX));
        place.move_shards(2).await;
        place.move_shards(0).await;
        place.write(0, 9).await.unwrap();
        place.move_shards(2).await;
        assert!(disk.struck_calls() > 0, "no load was held up");
        disk.clear_faults();
        place.write(1, 7).await.unwrap();
        let starts: Vec<i64> = place.offsets().await.into_iter().map(|(start, _)| start).collect();
        assert_eq!(starts, [9, 7, -1, -1, -1, -1]);
    });
}

/// Goal: a group coordinator that is paused during a deletion cannot delete the state of a later group with the same id.
/// Method: the share coordinator cannot load, so the group coordinator is still retrying its request when it is paused.
#[test]
fn a_frozen_coordinator_deletes_nothing_of_a_new_group() {
    Cluster::combined(4).run(async |cluster| {
        let mut place = ShareGroupCluster::start(cluster).await;
        place.join().await;
        place.beat(-1).await;
        let frozen = place.find(0, GROUP).await;
        let slow = (frozen + 1) % 3;
        place.nodes.remove(slow).broker.shutdown().await;
        let restarted = cluster.try_start(slow, &SETTINGS).await;
        place.nodes.insert(slow, restarted.unwrap_or_else(|error| panic!("{error}")));
        place.move_shards(frozen).await;
        let disk = cluster.sim.disk(cluster.machines[slow].name());
        disk.plan(DiskFault::new(Errno::NoMemory).on(&[Call::Read]).at(STATE).times(u64::MAX));
        place.move_shards(slow).await;
        // After this time, requests fail at once instead of waiting for the load.
        cluster.client.sleep(Duration::from_secs(11)).await;

        let delete = DeleteGroupsRequest { groups_names: vec![GROUP.into()], ..Default::default() };
        let mut client = cluster.connect(&place.nodes[frozen]).await;
        let posted = client.post(2, &delete).await;
        cluster.client.sleep(Duration::from_secs(1)).await;
        cluster.sim.pause(cluster.machines[frozen].name());
        disk.clear_faults();
        place.alive = slow;
        let others: Vec<i32> = (1..=3).filter(|id| *id != frozen as i32 + 1).collect();
        cluster.until_live(&place.nodes[slow], &others).await;
        assert_eq!(place.coordinator().await.call(2, &delete).await.results[0].error_code, 0);
        place.join().await;
        place.write(0, 5).await.unwrap();

        cluster.sim.resume(cluster.machines[frozen].name());
        assert_ne!(client.answer::<DeleteGroupsRequest>(2, posted).await.results[0].error_code, 0);
        let stored =
            place.state::<ReadShareGroupStateSummaryRequest>(1, 0, StateOperation::Summarize).await;
        assert_eq!(stored.unwrap().progress.start_offset, 5);
    });
}
