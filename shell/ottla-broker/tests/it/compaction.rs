//! Tests that a node compacts logs by itself, including `__consumer_offsets`, and that clients and the next start find the
//! remaining records.

use std::time::Duration;

use bytes::Bytes;
use ottla_env::sim::SimEnv;
use ottla_env::{Disk, Env};
use ottla_protocol::Str;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest};
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use crate::world::{Client, Node, Place, on_sim};

const SETTINGS: [(&str, &str); 4] = [
    ("log.cleaner.backoff.ms", "1000"),
    ("log.cleaner.min.cleanable.ratio", "0.1"),
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.segment.bytes", "1048576"),
];

/// Size of the `.log` files of a partition.
fn size(node: &Node<SimEnv>, partition: &str) -> u64 {
    let folder = std::path::Path::new("/data").join(partition);
    let files = node.env.disk().read_dir(&folder).unwrap_or_default().into_iter();
    let logs = files.filter(|file| file.name.ends_with(".log"));
    logs.map(|file| node.env.disk().metadata(&folder.join(file.name)).map_or(0, |one| one.len))
        .sum()
}

async fn wait_until_smaller(node: &Node<SimEnv>, partition: &str, than: u64) {
    for _ in 0..120 {
        if (1..than).contains(&size(node, partition)) {
            return;
        }
        node.env.sleep(Duration::from_secs(1)).await;
    }
    panic!("{partition} still has {} bytes", size(node, partition));
}

async fn commit(client: &mut Client<SimEnv>, offset: i64) {
    let partition = OffsetCommitRequestPartition {
        partition_index: 0,
        committed_offset: offset,
        committed_metadata: Some(Str::from("x".repeat(4000))),
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: Str::from("t"),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: Str::from("g"),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    assert_eq!(client.call(8, &request).await.topics[0].partitions[0].error_code, 0);
}

async fn committed(client: &mut Client<SimEnv>) -> i64 {
    let all = OffsetFetchRequest { group_id: Str::from("g"), topics: None, ..Default::default() };
    client.call(7, &all).await.topics[0].partitions[0].committed_offset
}

async fn find_coordinator(client: &mut Client<SimEnv>) {
    let find = FindCoordinatorRequest { key: Str::from("g"), ..Default::default() };
    assert_eq!(client.call(3, &find).await.error_code, 0);
}

fn batch(key: u8, timestamp: i64) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(timestamp, Some(&[key]), Some(&[key; 1000]), &[]);
    builder.build()
}

async fn compacts(place: Place<SimEnv>) {
    let node = place.start(&SETTINGS).await;
    let mut client = node.connect().await;
    node.create_topic("t", &[("cleanup.policy", "compact"), ("segment.ms", "1000")]).await;
    // Each record begins a new segment, because its timestamp is so much later.
    for number in 0..60u8 {
        let timestamp = 1_700_000_000_000 + i64::from(number) * 10_000;
        let answer = client.produce(9, "t", batch(number % 3, timestamp)).await;
        assert_eq!(answer.error_code, 0);
    }
    find_coordinator(&mut client).await;
    for offset in 0..600 {
        commit(&mut client, offset).await;
    }
    wait_until_smaller(&node, "t-0", 10_000).await;
    wait_until_smaller(&node, "__consumer_offsets-0", 1_500_000).await;
    commit(&mut client, 600).await;
    assert_eq!(committed(&mut client).await, 600);
    node.broker.shutdown().await;

    let node = place.start(&SETTINGS).await;
    let mut client = node.connect().await;
    find_coordinator(&mut client).await;
    assert_eq!(committed(&mut client).await, 600);
    node.broker.shutdown().await;
}

#[test]
fn a_node_compacts_topics_and_groups() {
    on_sim(compacts);
}
