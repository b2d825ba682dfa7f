//! Tests consumer groups: the first group of a cluster, rebalances, restarts, expired members, and committed offsets.

use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_metadata::image::ResourceType;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    AlterReplicaLogDirsRequest, ConsumerGroupHeartbeatRequest, DeleteTopicsRequest,
    DescribeGroupsRequest, DescribeLogDirsRequest, FindCoordinatorRequest, HeartbeatRequest,
    IncrementalAlterConfigsRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    ListGroupsRequest, OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
    leave_group_request,
};
use ottla_protocol::{ErrorCode, Str};

use crate::world::{Client, Node, Place, on_sim};

const GROUP: &str = "readers";
const SESSION_MS: i32 = 6_000;

async fn find<E: Env>(node: &Node<E>, version: i16) -> (i16, String, i32) {
    let key = Str::from(GROUP);
    let request = if version < 4 {
        FindCoordinatorRequest { key, ..Default::default() }
    } else {
        FindCoordinatorRequest { coordinator_keys: vec![key], ..Default::default() }
    };
    let response = node.connect().await.call(version, &request).await;
    match response.coordinators.first() {
        Some(found) => (found.error_code, found.host.to_string(), found.port),
        None => (response.error_code, response.host.to_string(), response.port),
    }
}

fn join_request(member_id: &str, instance: Option<&'static str>) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: Str::from(GROUP),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: 30_000,
        member_id: Str::copy_from(member_id),
        group_instance_id: instance.map(Str::from),
        protocol_type: Str::from("consumer"),
        protocols: vec![JoinGroupRequestProtocol {
            name: Str::from("range"),
            metadata: Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\0\0\0\0"),
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn sync_request(joined: &JoinGroupResponse, shares: &[(&Str, &'static str)]) -> SyncGroupRequest {
    let assignments = shares.iter().map(|(member_id, share)| SyncGroupRequestAssignment {
        member_id: (*member_id).clone(),
        assignment: Bytes::from_static(share.as_bytes()),
        ..Default::default()
    });
    SyncGroupRequest {
        group_id: Str::from(GROUP),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        protocol_type: Some(Str::from("consumer")),
        protocol_name: Some(Str::from("range")),
        assignments: assignments.collect(),
        ..Default::default()
    }
}

async fn heartbeat<E: Env>(client: &mut Client<E>, joined: &JoinGroupResponse) -> ErrorCode {
    let request = HeartbeatRequest {
        group_id: Str::from(GROUP),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        ..Default::default()
    };
    ErrorCode::from_code(client.call(4, &request).await.error_code).unwrap()
}

async fn commit<E: Env>(
    client: &mut Client<E>,
    joined: Option<&JoinGroupResponse>,
    offset: i64,
) -> ErrorCode {
    let request = OffsetCommitRequest {
        group_id: Str::from(GROUP),
        generation_id_or_member_epoch: joined.map_or(-1, |joined| joined.generation_id),
        member_id: joined.map(|joined| joined.member_id.clone()).unwrap_or_default(),
        topics: vec![OffsetCommitRequestTopic {
            name: Str::from("t"),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: offset,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let response = client.call(8, &request).await;
    ErrorCode::from_code(response.topics[0].partitions[0].error_code).unwrap()
}

/// All committed offsets of the group.
async fn committed<E: Env>(client: &mut Client<E>) -> Vec<(String, i64)> {
    let request =
        OffsetFetchRequest { group_id: Str::from(GROUP), topics: None, ..Default::default() };
    let response = client.call(7, &request).await;
    assert_eq!(response.error_code, 0);
    let topics = response.topics.iter();
    topics.map(|t| (t.name.to_string(), t.partitions[0].committed_offset)).collect()
}

/// Joins as the only member, and gets all partitions.
async fn lone_member<E: Env>(client: &mut Client<E>) -> JoinGroupResponse {
    let joined = client.call(3, &join_request("", None)).await;
    assert_eq!((joined.error_code, joined.leader.clone()), (0, joined.member_id.clone()));
    let synced = client.call(5, &sync_request(&joined, &[(&joined.member_id, "all")])).await;
    assert_eq!(&synced.assignment[..], b"all");
    joined
}

/// Goal: clients of a cluster's first group get no errors, and the group survives a restart.
async fn first_group<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    for version in 0..=6 {
        let found = find(&node, version).await;
        let here = (0, node.address.ip().to_string(), i32::from(node.address.port()));
        assert_eq!(found, here, "v{version}");
    }
    let mut client = node.connect().await;
    let joined = lone_member(&mut client).await;
    assert_eq!(commit(&mut client, Some(&joined), 42).await, ErrorCode::None);
    assert_eq!(commit(&mut client, None, 43).await, ErrorCode::UnknownMemberId);
    let expected = [("t".to_owned(), 42)];
    assert_eq!(committed(&mut client).await, expected);
    node.broker.shutdown().await;

    let node = place.start(&[]).await;
    let mut client = node.connect().await;
    assert_eq!(heartbeat(&mut client, &joined).await, ErrorCode::None);
    let synced = client.call(5, &sync_request(&joined, &[])).await;
    assert_eq!(&synced.assignment[..], b"all");
    assert_eq!(committed(&mut client).await, expected);
    let listed = client.call(4, &ListGroupsRequest::default()).await;
    assert_eq!(listed.groups.len(), 1);
    assert_eq!(listed.groups[0].group_state, "Stable");
    node.broker.shutdown().await;
}

#[test]
fn the_first_group_gets_no_errors_and_survives_a_restart() {
    everywhere!(first_group);
}

/// Goal: a new member waits until the other member rejoins. A member that leaves is answered at once.
async fn rebalance<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    find(&node, 3).await;
    let mut one = node.connect().await;
    let mut two = node.connect().await;
    let first = lone_member(&mut one).await;
    let asked = two.post(5, &join_request("", Some("two"))).await;
    while heartbeat(&mut one, &first).await != ErrorCode::RebalanceInProgress {
        // The node has not yet read the request of the other connection.
        node.env.sleep(Duration::from_millis(1)).await;
    }
    let first = one.call(3, &join_request(&first.member_id, None)).await;
    let second = two.answer::<JoinGroupRequest>(5, asked).await;
    assert_eq!((first.generation_id, second.generation_id), (2, 2));
    let asked = two.post(5, &sync_request(&second, &[])).await;
    let shares = [(&first.member_id, "left"), (&second.member_id, "right")];
    let synced = one.call(5, &sync_request(&first, &shares)).await;
    assert_eq!(&synced.assignment[..], b"left");
    let synced = two.answer::<SyncGroupRequest>(5, asked).await;
    assert_eq!(&synced.assignment[..], b"right");
    let described = DescribeGroupsRequest { groups: vec![Str::from(GROUP)], ..Default::default() };
    let described = one.call(6, &described).await;
    assert_eq!((described.groups[0].members.len(), described.groups[0].error_code), (2, 0));
    let identity = leave_group_request::MemberIdentity {
        group_instance_id: Some(Str::from("two")),
        ..Default::default()
    };
    let leave = LeaveGroupRequest {
        group_id: Str::from(GROUP),
        members: vec![identity],
        ..Default::default()
    };
    assert_eq!(one.call(5, &leave).await.members[0].error_code, 0);
    assert_eq!(heartbeat(&mut one, &first).await, ErrorCode::RebalanceInProgress);
    node.broker.shutdown().await;
}

#[test]
fn a_rebalance_includes_all_members() {
    everywhere!(rebalance);
}

/// Goal: a node that shuts down does not wait for a rebalance.
async fn shutdown_during_join<E: Env>(place: Place<E>) {
    let node = place.start(&[("group.initial.rebalance.delay.ms", "20000")]).await;
    find(&node, 3).await;
    let mut client = node.connect().await;
    let asked = client.post(3, &join_request("", None)).await;
    let list = ListGroupsRequest::default();
    while node.connect().await.call(4, &list).await.groups.is_empty() {
        node.env.sleep(Duration::from_millis(1)).await;
    }
    let before = node.env.now();
    let env = node.env.clone();
    let answer = client.answer::<JoinGroupRequest>(3, asked);
    let (answer, ()) = tokio::join!(answer, node.broker.shutdown());
    assert_eq!(ErrorCode::from_code(answer.error_code), Some(ErrorCode::NotCoordinator));
    assert!(env.now() - before < Duration::from_secs(10));
}

#[test]
fn a_shutdown_answers_delayed_joins() {
    everywhere!(shutdown_during_join);
}

/// Goal: a member without heartbeats expires after its session timeout. A restart of the node begins a new timeout.
async fn silent_member(place: Place<SimEnv>) {
    let node = place.start(&[]).await;
    find(&node, 3).await;
    let mut client = node.connect().await;
    let joined = lone_member(&mut client).await;
    node.env.sleep(Duration::from_millis(5_900)).await;
    assert_eq!(heartbeat(&mut client, &joined).await, ErrorCode::None);
    node.broker.shutdown().await;
    let node = place.start(&[]).await;
    let mut client = node.connect().await;
    node.env.sleep(Duration::from_millis(5_900)).await;
    assert_eq!(heartbeat(&mut client, &joined).await, ErrorCode::None);
    node.env.sleep(Duration::from_millis(6_100)).await;
    assert_eq!(heartbeat(&mut client, &joined).await, ErrorCode::UnknownMemberId);
    let listed = client.call(4, &ListGroupsRequest::default()).await;
    assert_eq!(listed.groups[0].group_state, "Empty");
    node.broker.shutdown().await;
}

#[test]
fn a_member_without_heartbeats_expires() {
    on_sim(silent_member);
}

/// Goal: committed offsets are deleted with their topic. A new topic with the same name has none.
async fn deleted_topic<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    find(&node, 3).await;
    let mut client = node.connect().await;
    assert_eq!(commit(&mut client, None, 7).await, ErrorCode::None);
    let topic = DeleteTopicState { name: Some(Str::from("t")), ..Default::default() };
    let delete =
        DeleteTopicsRequest { topics: vec![topic], timeout_ms: 5_000, ..Default::default() };
    assert_eq!(client.call(6, &delete).await.responses[0].error_code, 0);
    assert_eq!(commit(&mut client, None, 8).await, ErrorCode::UnknownTopicOrPartition);
    node.create_topic("t", &[]).await;
    let deadline = node.env.now() + Duration::from_secs(20);
    while !committed(&mut client).await.is_empty() {
        assert!(node.env.now() < deadline, "the committed offset was not deleted with its topic");
        node.env.sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(commit(&mut client, None, 1).await, ErrorCode::None);
    node.env.sleep(Duration::from_secs(2)).await;
    assert_eq!(committed(&mut client).await, [("t".to_owned(), 1)]);
    node.broker.shutdown().await;
}

#[test]
fn committed_offsets_are_deleted_with_their_topic() {
    on_sim(deleted_topic::<SimEnv>);
}

/// Moves all partitions of `__consumer_offsets` to one directory, and waits until they are there.
async fn move_offsets(node: &Node<SimEnv>, client: &mut Client<SimEnv>, path: &str) {
    let name = Str::from("__consumer_offsets");
    let topic = AlterReplicaLogDirTopic {
        name: name.clone(),
        partitions: (0..50).collect(),
        ..Default::default()
    };
    let dir = AlterReplicaLogDir {
        path: Str::copy_from(path),
        topics: vec![topic],
        ..Default::default()
    };
    let request = AlterReplicaLogDirsRequest { dirs: vec![dir], ..Default::default() };
    let response = client.call(2, &request).await;
    assert!(response.results[0].partitions.iter().all(|one| one.error_code == 0), "{response:?}");
    let deadline = node.env.now() + Duration::from_secs(60);
    loop {
        let all = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let found = client.call(4, &all).await;
        let there = found.results.iter().find(|result| &*result.log_dir == path).unwrap();
        let there = there.topics.iter().find(|topic| topic.name == name);
        let partitions = there.map_or(&[][..], |topic| &topic.partitions);
        if partitions.iter().filter(|one| !one.is_future_key).count() == 50 {
            return;
        }
        assert!(node.env.now() < deadline, "{there:?}");
        node.env.sleep(Duration::from_millis(100)).await;
    }
}

/// Goal: a group keeps its members and committed offsets when its partition of `__consumer_offsets` moves to another
/// directory.
async fn moved_offsets(place: Place<SimEnv>) {
    let node = Place { folder: "/a,/b".into(), ..place }.start(&[]).await;
    node.create_topic("t", &[]).await;
    assert_eq!(find(&node, 6).await.0, 0);
    let mut client = node.connect().await;
    let joined = lone_member(&mut client).await;
    assert_eq!(commit(&mut client, Some(&joined), 1).await, ErrorCode::None);
    for (path, offset) in [("/a", 2), ("/b", 3), ("/a", 4)] {
        move_offsets(&node, &mut client, path).await;
        let deadline = node.env.now() + Duration::from_secs(10);
        loop {
            match heartbeat(&mut client, &joined).await {
                ErrorCode::None => break,
                ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress => {}
                other => panic!("{other}"),
            }
            assert!(node.env.now() < deadline, "the coordinator was not available in time");
            node.env.sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(committed(&mut client).await, [("t".to_owned(), offset - 1)]);
        assert_eq!(commit(&mut client, Some(&joined), offset).await, ErrorCode::None);
        assert_eq!(committed(&mut client).await, [("t".to_owned(), offset)]);
    }
}

#[test]
fn a_group_survives_a_move_to_another_directory() {
    on_sim(moved_offsets);
}

/// Goal: a group whose record exceeds `max.message.bytes` gets an error, unless `offsets.topic.compression.codec` makes
/// it fit. The next coordinator reads the compressed record.
#[test]
fn a_codec_makes_a_large_group_fit() {
    for (codec, expected) in
        [("0", ErrorCode::UnknownServerError), ("1", ErrorCode::None), ("4", ErrorCode::None)]
    {
        on_sim(async |place: Place<SimEnv>| {
            let settings =
                [("offsets.topic.compression.codec", codec), ("message.max.bytes", "8000")];
            let node = place.start(&settings).await;
            find(&node, 3).await;
            let mut client = node.connect().await;
            let mut request = join_request("", None);
            request.protocols[0].metadata = Bytes::from(vec![0; 20_000]);
            let joined = client.call(3, &request).await;
            assert_eq!(
                client.call(5, &sync_request(&joined, &[])).await.error_code,
                expected.code()
            );
            let is_stored = expected == ErrorCode::None;
            let live = if is_stored { expected } else { ErrorCode::RebalanceInProgress };
            assert_eq!(heartbeat(&mut client, &joined).await, live);
            node.broker.shutdown().await;

            let node = place.start(&settings).await;
            let loaded = if is_stored { expected } else { ErrorCode::UnknownMemberId };
            assert_eq!(heartbeat(&mut node.connect().await, &joined).await, loaded);
            node.broker.shutdown().await;
        });
    }
}

fn consumer_beat(member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: Str::from(GROUP),
        member_id: Str::from("m"),
        member_epoch,
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some(Str::from("t.*")),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

/// Goal: a member's heartbeat gets no error even if the record with the resolved topics of its regular expression is too large
/// to write.
#[test]
fn a_write_that_a_heartbeat_does_not_need_may_fail() {
    on_sim(async |place: Place<SimEnv>| {
        let node = place.start(&[("message.max.bytes", "2000")]).await;
        find(&node, 3).await;
        let mut client = node.connect().await;
        let epoch = client.call(1, &consumer_beat(0)).await.member_epoch;
        for number in 0..10 {
            node.create_topic(&format!("t{number:0240}"), &[]).await;
        }
        for _ in 0..3 {
            node.env.sleep(Duration::from_secs(11)).await;
            let answer = client.call(1, &consumer_beat(epoch)).await;
            assert_eq!((answer.error_code, answer.member_epoch), (0, epoch));
        }
        node.broker.shutdown().await;
    });
}

#[test]
fn a_group_keeps_its_own_session_timeout_in_a_restart() {
    on_sim(async |place: Place<SimEnv>| {
        let node = place.start(&[]).await;
        find(&node, 3).await;
        let mut client = node.connect().await;
        let name = Str::from("consumer.session.timeout.ms");
        let value = Some(Str::from("60000"));
        let resource = AlterConfigsResource {
            resource_type: ResourceType::Group.code(),
            resource_name: Str::from(GROUP),
            configs: vec![AlterableConfig { name, value, ..Default::default() }],
            ..Default::default()
        };
        let alter =
            IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        assert_eq!(client.call(1, &alter).await.responses[0].error_code, 0);
        let epoch = client.call(1, &consumer_beat(0)).await.member_epoch;
        node.broker.shutdown().await;

        let node = place.start(&[]).await;
        node.env.sleep(Duration::from_secs(55)).await;
        assert_eq!(node.connect().await.call(1, &consumer_beat(epoch)).await.error_code, 0);
        node.broker.shutdown().await;
    });
}
