//! Tests that the committed offsets of large groups are deleted: by request, by expiration, and with their topic. The groups
//! are so large that the tombstones do not fit into one batch.

use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    CreateTopicsRequest, DeleteGroupsRequest, DeleteTopicsRequest, FindCoordinatorRequest,
    JoinGroupRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use ottla_protocol::{ErrorCode, Str};

use crate::world::{Client, Node, Place, on_sim};

const TOPIC: &str = "wide";
const PARTITIONS: i32 = 400;
/// Number of partitions in one commit. Their offsets fit into a batch.
const PARTITIONS_PER_COMMIT: i32 = 40;
/// Small batches for all topics, also for `__consumer_offsets`. All groups are in one partition.
const SETTINGS: [(&str, &str); 5] = [
    ("message.max.bytes", "8000"),
    ("offsets.topic.num.partitions", "1"),
    ("offsets.retention.minutes", "1"),
    ("offsets.retention.check.interval.ms", "10000"),
    ("group.initial.rebalance.delay.ms", "0"),
];

async fn start(place: &Place<SimEnv>) -> (Node<SimEnv>, Client<SimEnv>) {
    let node = place.start(&SETTINGS).await;
    let mut client = node.connect().await;
    let topic = CreatableTopic {
        name: Str::from(TOPIC),
        num_partitions: PARTITIONS,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    let create =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, ..Default::default() };
    assert_eq!(client.call(7, &create).await.topics[0].error_code, 0);
    let find = FindCoordinatorRequest { key: Str::from("any"), ..Default::default() };
    assert_eq!(client.call(3, &find).await.error_code, 0);
    (node, client)
}

async fn commit(
    client: &mut Client<SimEnv>,
    group: &'static str,
    partitions: std::ops::Range<i32>,
) -> ErrorCode {
    let partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: 7,
        ..OffsetCommitRequestPartition::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: Str::from(TOPIC),
        partitions: partitions.map(partition).collect(),
        ..OffsetCommitRequestTopic::default()
    };
    let request = OffsetCommitRequest {
        group_id: Str::from(group),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    };
    let answer = client.call(8, &request).await;
    let codes = answer.topics[0].partitions.iter().map(|partition| partition.error_code);
    let mut codes: Vec<i16> = codes.collect();
    codes.dedup();
    assert_eq!(codes.len(), 1, "all partitions have the same error");
    ErrorCode::from_code(codes[0]).unwrap()
}

async fn commit_all(client: &mut Client<SimEnv>, group: &'static str) {
    for first in (0..PARTITIONS).step_by(PARTITIONS_PER_COMMIT as usize) {
        let partitions = first..first + PARTITIONS_PER_COMMIT;
        assert_eq!(commit(client, group, partitions).await, ErrorCode::None);
    }
    assert_eq!(offsets(client, group).await, PARTITIONS as usize);
}

/// Number of committed offsets of a group.
async fn offsets(client: &mut Client<SimEnv>, group: &'static str) -> usize {
    let all = OffsetFetchRequest { group_id: Str::from(group), topics: None, ..Default::default() };
    let answer = client.call(7, &all).await;
    assert_eq!(answer.error_code, 0);
    answer.topics.iter().map(|topic| topic.partitions.len()).sum()
}

async fn wait_until_deleted(node: &Node<SimEnv>, client: &mut Client<SimEnv>, group: &'static str) {
    let deadline = node.env.now() + Duration::from_secs(120);
    while offsets(client, group).await > 0 {
        assert!(node.env.now() < deadline, "the offsets were not deleted in time");
        node.env.sleep(Duration::from_millis(500)).await;
    }
}

fn join(group: &'static str, member_id: &Str) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: Str::from(group),
        session_timeout_ms: 300_000,
        rebalance_timeout_ms: 300_000,
        member_id: member_id.clone(),
        protocol_type: Str::from("consumer"),
        protocols: vec![JoinGroupRequestProtocol {
            name: Str::from("range"),
            metadata: Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\0\0\0\0"),
            ..Default::default()
        }],
        ..JoinGroupRequest::default()
    }
}

async fn deleted(place: Place<SimEnv>) {
    let (node, mut client) = start(&place).await;
    let too_many = commit(&mut client, "large", 0..PARTITIONS).await;
    assert_eq!(too_many, ErrorCode::InvalidCommitOffsetSize);
    commit_all(&mut client, "large").await;
    let delete = DeleteGroupsRequest {
        groups_names: vec![Str::from("large")],
        ..DeleteGroupsRequest::default()
    };
    assert_eq!(client.call(2, &delete).await.results[0].error_code, 0);
    assert_eq!(offsets(&mut client, "large").await, 0);
    let again = client.call(2, &delete).await.results[0].error_code;
    assert_eq!(ErrorCode::from_code(again), Some(ErrorCode::GroupIdNotFound));
    node.broker.shutdown().await;
}

#[test]
fn a_group_with_many_offsets_can_be_deleted() {
    on_sim(deleted);
}

async fn expired(place: Place<SimEnv>) {
    let (node, mut client) = start(&place).await;
    commit_all(&mut client, "large").await;
    wait_until_deleted(&node, &mut client, "large").await;
    node.broker.shutdown().await;
}

#[test]
fn many_offsets_expire() {
    on_sim(expired);
}

/// Goal: deleting a topic with many partitions deletes its committed offsets. A member that waits for a rebalance in
/// one of these groups continues to wait, even if another commit fails meanwhile.
async fn deleted_with_topic(place: Place<SimEnv>) {
    let (node, mut client) = start(&place).await;
    commit_all(&mut client, "large").await;
    let first = client.call(3, &join("large", &Str::default())).await;
    assert_eq!(first.error_code, 0);
    let mut other = node.connect().await;
    let delayed = other.post(3, &join("large", &Str::default())).await;
    node.env.sleep(Duration::from_secs(1)).await;
    assert_eq!(
        commit(&mut client, "else", 0..PARTITIONS).await,
        ErrorCode::InvalidCommitOffsetSize
    );
    let topic = DeleteTopicState { name: Some(Str::from(TOPIC)), ..Default::default() };
    let delete =
        DeleteTopicsRequest { topics: vec![topic], timeout_ms: 5_000, ..Default::default() };
    assert_eq!(client.call(6, &delete).await.responses[0].error_code, 0);
    wait_until_deleted(&node, &mut client, "large").await;
    let first = client.call(3, &join("large", &first.member_id)).await;
    let second = other.answer::<JoinGroupRequest>(3, delayed).await;
    assert_eq!((first.error_code, second.error_code), (0, 0));
    assert_eq!((first.generation_id, second.generation_id), (2, 2));
    node.broker.shutdown().await;
}

#[test]
fn deleting_a_topic_deletes_its_offsets_and_keeps_waiting_members() {
    on_sim(deleted_with_topic);
}
