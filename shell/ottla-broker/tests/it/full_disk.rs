//! Tests full disks: when there is room again, the nodes recover without a restart.

use std::time::Duration;

use ottla_env::Env;
use ottla_env::sim::Sim;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    DeleteTopicsRequest, DescribeLogDirsRequest, FindCoordinatorRequest, OffsetCommitRequest,
};
use ottla_protocol::records::BatchOptions;
use ottla_protocol::{ErrorCode, Str};

use crate::replication::{Cluster, NODES, name};
use crate::world::{TIME_LIMIT, batch, on_sim};

/// Room for a few hundred records.
const DISK_BYTES: u64 = 48 << 20;
const RECORD_BYTES: usize = 100_000;
/// Enough room for all records in these tests.
const ROOM: u64 = 1 << 40;

/// Goal: producers get a retriable error while the disk is full. Deleting a topic still works, and makes room for
/// them.
#[test]
fn producers_are_rejected_while_the_disk_is_full() {
    on_sim(async |place| {
        place.env.disk().set_capacity(DISK_BYTES);
        let node = place.start(&[]).await;
        node.create_topic("old", &[]).await;
        node.create_topic("new", &[]).await;
        let mut client = node.connect().await;
        let value = "x".repeat(RECORD_BYTES);
        let mut send = async |topic| {
            let records = batch(BatchOptions::default(), &[&value]);
            ErrorCode::from_code_or_unknown(client.produce(9, topic, records).await.error_code)
        };
        for _ in 0..100 {
            assert_eq!(send("old").await, ErrorCode::None);
        }
        let mut taken = 0;
        let refusal = loop {
            match send("new").await {
                ErrorCode::None => taken += 1,
                refusal => break refusal,
            }
        };
        assert_eq!(refusal, ErrorCode::KafkaStorageError, "clients retry after this error");
        assert!((100..400).contains(&taken), "{taken} records on a disk for some 400");
        let described = node.connect().await.call(4, &DescribeLogDirsRequest::default()).await;
        let dir = &described.results[0];
        assert_eq!((dir.usable_bytes, dir.total_bytes), (0, 48 << 20), "no space for records");
        let topic_names = vec![Str::from("old")];
        let request = DeleteTopicsRequest { topic_names, timeout_ms: 5000, ..Default::default() };
        let deleted = node.connect().await.call(4, &request).await;
        assert_eq!(deleted.responses[0].error_code, 0);
        let deadline = place.env.now() + TIME_LIMIT;
        while send("new").await != ErrorCode::None {
            assert!(place.env.now() < deadline, "the deletion must make room");
            place.env.sleep(Duration::from_millis(100)).await;
        }
        node.broker.shutdown().await;
    });
}

/// Goal: a leader with a full disk is replaced, and the other replicas do not wait for it. When its disk has room, it
/// is in sync again.
#[test]
fn a_node_with_a_full_disk_is_replaced_until_it_has_room() {
    let sim = Sim::new(41);
    sim.block_on(async {
        let cluster = Cluster::start(&sim).await;
        cluster.create_topic(3, &[("min.insync.replicas", "2")]).await;
        cluster.produce("before").await;
        let full = cluster.leader().await;
        let id = i32::try_from(full + 1).unwrap();
        let disk = sim.disk(&name(full));
        disk.set_capacity(disk.used_bytes());
        cluster.partition(|now| now.leader_id != id && !now.isr_nodes.contains(&id)).await;
        cluster.produce("without").await;
        disk.set_capacity(ROOM);
        cluster.partition(|now| now.isr_nodes.len() == NODES).await;
        cluster.produce("after").await;
        assert_eq!(cluster.values(full, 3).await, ["before", "without", "after"]);
    });
}

/// Goal: a node whose coordinator waits for room on a full disk can be stopped.
#[test]
fn a_node_with_a_full_disk_stops() {
    on_sim(async |place| {
        let node = place.start(&[("offset.metadata.max.bytes", "30000")]).await;
        node.create_topic("t", &[]).await;
        let find =
            FindCoordinatorRequest { coordinator_keys: vec![Str::from("g")], ..Default::default() };
        assert_eq!(node.connect().await.call(4, &find).await.coordinators[0].error_code, 0);
        let partition = OffsetCommitRequestPartition {
            committed_metadata: Some(Str::from("x".repeat(30_000))),
            ..Default::default()
        };
        let topic = OffsetCommitRequestTopic {
            name: Str::from("t"),
            partitions: vec![partition; 30],
            ..Default::default()
        };
        let commit = OffsetCommitRequest {
            group_id: Str::from("g"),
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };
        let disk = place.env.disk();
        disk.set_capacity(disk.used_bytes());
        // Each response waits for the disk, so each request needs a connection of its own.
        let mut clients = Vec::new();
        for _ in 0..200 {
            let mut client = node.connect().await;
            client.post(8, &commit).await;
            clients.push(client);
        }
        place.env.sleep(Duration::from_secs(1)).await;
        let stopped = place.env.timeout(TIME_LIMIT, node.broker.shutdown()).await;
        assert!(stopped.is_ok(), "the node does not stop");
    });
}
