//! Tests consumer groups in a cluster: FindCoordinator names a coordinator only when it can serve, and another broker takes
//! over if it dies.

use ottla_client::{Admin, ClientOptions};
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    FindCoordinatorRequest, JoinGroupRequest, OffsetCommitRequest, OffsetFetchRequest,
};

use super::*;
use crate::metadata::set;

const GROUP: &str = "readers";
/// Few partitions for the offsets topic, so that it is created quickly.
const FEW: (&str, &str) = ("offsets.topic.num.partitions", "3");

/// The index of the group's coordinator, according to `node`.
async fn find(cluster: &Cluster, node: &Node<SimEnv>) -> Result<usize, ErrorCode> {
    let request =
        FindCoordinatorRequest { coordinator_keys: vec![Str::from(GROUP)], ..Default::default() };
    let response = cluster.connect(node).await.call(6, &request).await;
    let found = &response.coordinators[0];
    match ErrorCode::from_code(found.error_code).unwrap() {
        ErrorCode::None => Ok(usize::try_from(found.node_id).unwrap() - 1),
        error => Err(error),
    }
}

/// Like [`find`], but retries while the coordinator moves.
async fn until_found(cluster: &Cluster, node: &Node<SimEnv>) -> usize {
    let deadline = cluster.client.now() + FORMING_MAX;
    loop {
        match find(cluster, node).await {
            Ok(index) => return index,
            Err(error) => assert!(cluster.client.now() < deadline, "{error}"),
        }
    }
}

async fn commit(cluster: &Cluster, node: &Node<SimEnv>, offset: i64) -> ErrorCode {
    let request = OffsetCommitRequest {
        group_id: Str::from(GROUP),
        generation_id_or_member_epoch: -1,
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
    let response = cluster.connect(node).await.call(8, &request).await;
    ErrorCode::from_code(response.topics[0].partitions[0].error_code).unwrap()
}

async fn committed(cluster: &Cluster, node: &Node<SimEnv>) -> i64 {
    let request =
        OffsetFetchRequest { group_id: Str::from(GROUP), topics: None, ..Default::default() };
    let response = cluster.connect(node).await.call(7, &request).await;
    assert_eq!(response.error_code, 0);
    response.topics[0].partitions[0].committed_offset
}

/// The ids of the three nodes, without the one at this index.
fn all_but(at: usize) -> Vec<i32> {
    (0..3).zip(1..).filter(|(index, _)| *index != at).map(|(_, id)| id).collect()
}

/// Starts three nodes, waits until they know each other, and creates topic `t`.
async fn start(cluster: &Cluster) -> Vec<Node<SimEnv>> {
    let nodes = cluster.start_with(&[FEW]).await;
    for node in &nodes {
        cluster.until_live(node, &[1, 2, 3]).await;
    }
    let mut client = cluster.connect(&nodes[0]).await;
    assert_eq!(create(&mut client, "t", 1, 3).await.topics[0].error_code, 0);
    nodes
}

/// Goal: FindCoordinator for the first group of a cluster succeeds at once on every node, and the coordinator can
/// serve the next request.
#[test]
fn the_first_group_has_a_working_coordinator_at_once() {
    Cluster::combined(41).run(async |cluster| {
        let nodes = start(cluster).await;
        for node in &nodes {
            let coordinator = find(cluster, node).await.unwrap();
            assert_eq!(commit(cluster, &nodes[coordinator], 7).await, ErrorCode::None);
            assert_eq!(committed(cluster, &nodes[coordinator]).await, 7);
            for other in (0..3).filter(|other| *other != coordinator) {
                let refused = commit(cluster, &nodes[other], 8).await;
                assert_eq!(refused, ErrorCode::NotCoordinator);
            }
        }
    });
}

/// Goal: acknowledged offsets survive the death of their coordinator, and of its successor. They would be lost if a coordinator
/// answered before the offsets were replicated.
#[test]
fn committed_offsets_outlive_two_coordinators() {
    Cluster::combined(42).run(async |cluster| {
        let nodes = start(cluster).await;
        let first = find(cluster, &nodes[0]).await.unwrap();
        assert_eq!(commit(cluster, &nodes[first], 7).await, ErrorCode::None);
        cluster.kill(first);
        let survivor = &nodes[(first + 1) % 3];
        cluster.until_live(survivor, &all_but(first)).await;
        let second = until_found(cluster, survivor).await;
        assert_ne!(second, first);
        assert_eq!(committed(cluster, &nodes[second]).await, 7);
        assert_eq!(commit(cluster, &nodes[second], 8).await, ErrorCode::None);

        cluster.revive(first);
        let back = cluster.try_start(first, &[FEW]).await.unwrap_or_else(|e| panic!("{e}"));
        cluster.until_live(survivor, &[1, 2, 3]).await;
        cluster.kill(second);
        cluster.until_live(&back, &all_but(second)).await;
        let third = until_found(cluster, &back).await;
        assert_ne!(third, second);
        let serving = if third == first { &back } else { &nodes[third] };
        assert_eq!(committed(cluster, serving).await, 8);
        assert_eq!(commit(cluster, serving, 9).await, ErrorCode::None);
    });
}

/// Goal: the offsets topic is not created before there are enough brokers for its replicas. With a single replica on
/// the first broker, it would be lost with that broker.
#[test]
fn the_offsets_topic_waits_for_its_brokers() {
    Cluster::combined(43).run(async |cluster| {
        let without = [FEW, ("ottla.begin.without", "3")];
        let starting: Vec<_> = (0..2).map(|at| cluster.begin(at, &without)).collect();
        let mut nodes = Vec::new();
        for started in starting {
            let started = cluster.client.timeout(FORMING_MAX, started).await;
            nodes.push(started.expect("in time").expect("it is up").expect("a start"));
        }
        let refused = find(cluster, &nodes[0]).await;
        assert_eq!(refused, Err(ErrorCode::CoordinatorNotAvailable));
        // A request for many groups is answered just as quickly.
        let coordinator_keys = (0..30).map(|at| Str::from(format!("{GROUP}-{at}"))).collect();
        let request = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
        let response = cluster.connect(&nodes[0]).await.call(6, &request).await;
        let codes = response.coordinators.iter().map(|found| found.error_code);
        let expected = ErrorCode::CoordinatorNotAvailable.code();
        assert_eq!(codes.collect::<Vec<_>>(), vec![expected; 30]);
        let third = cluster.try_start(2, &[FEW]).await.unwrap_or_else(|e| panic!("{e}"));
        cluster.until_live(&third, &[1, 2, 3]).await;
        until_found(cluster, &nodes[0]).await;
        let mut client = cluster.connect(&nodes[0]).await;
        let answer = metadata(&mut client, &["__consumer_offsets"]).await;
        let replicas = answer.topics[0].partitions.iter().map(|found| found.replica_nodes.len());
        assert!(replicas.into_iter().all(|count| count == 3), "{answer:?}");
    });
}

/// Goal: while fewer replicas are in sync than `min.insync.replicas`, the coordinator rejects commits at once, and still
/// answers OffsetFetch.
#[test]
fn offsets_can_be_read_while_too_few_replicas_are_in_sync() {
    Cluster::combined(44).run(async |cluster| {
        let nodes = start(cluster).await;
        let at = find(cluster, &nodes[0]).await.unwrap();
        assert_eq!(commit(cluster, &nodes[at], 7).await, ErrorCode::None);
        let mut client = cluster.connect(&nodes[at]).await;
        let request = set(2, "__consumer_offsets", "min.insync.replicas", "3");
        assert_eq!(client.call(1, &request).await.responses[0].error_code, 0);
        let gone = (at + 1) % 3;
        cluster.kill(gone);
        let deadline = cluster.client.now() + FORMING_MAX;
        let is_short = async |client: &mut Client<SimEnv>| {
            let answer = metadata(client, &["__consumer_offsets"]).await;
            answer.topics[0].partitions.iter().all(|partition| partition.isr_nodes.len() == 2)
        };
        while !is_short(&mut client).await {
            assert!(cluster.client.now() < deadline);
            cluster.client.sleep(Duration::from_millis(100)).await;
        }
        let begun = cluster.client.now();
        assert_eq!(commit(cluster, &nodes[at], 8).await, ErrorCode::CoordinatorNotAvailable);
        assert_eq!(committed(cluster, &nodes[at]).await, 7);
        assert!(cluster.client.now() - begun < Duration::from_secs(1), "no answer waits");

        cluster.revive(gone);
        let _back = cluster.try_start(gone, &[FEW]).await.unwrap_or_else(|e| panic!("{e}"));
        while commit(cluster, &nodes[at], 9).await != ErrorCode::None {
            assert!(cluster.client.now() < deadline + FORMING_MAX);
            cluster.client.sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(committed(cluster, &nodes[at]).await, 9);
    });
}

/// Goal: FindCoordinator for a coordinator partition without a leader does not delay the other requests of its connection.
#[test]
fn a_coordinator_without_a_leader_is_not_waited_for() {
    Cluster::combined(45).run(async |cluster| {
        let nodes = cluster.start_with(&[FEW, ("offsets.topic.replication.factor", "1")]).await;
        let gone = until_found(cluster, &nodes[0]).await;
        cluster.kill(gone);
        let others = Vec::from_iter((1..=3).filter(|id| usize::try_from(*id) != Ok(gone + 1)));
        let asked = &nodes[(gone + 1) % 3];
        cluster.until_live(asked, &others).await;
        let began = cluster.client.now();
        assert_eq!(find(cluster, asked).await, Err(ErrorCode::CoordinatorNotAvailable));
        assert!(cluster.client.now() - began < Duration::from_millis(500));
    });
}

/// Goal: the group's event log shows each member whose session timed out and each rejected join, with the reason.
#[test]
fn a_group_says_why_it_rebalances() {
    Cluster::new(590, &["broker,controller"]).run(async |cluster| {
        let node = cluster.start_with(&[FEW]).await.remove(0);
        until_found(cluster, &node).await;
        for session_timeout_ms in [6_000, 6_000, 6_000, 1] {
            let protocol = JoinGroupRequestProtocol { name: "range".into(), ..Default::default() };
            let request = JoinGroupRequest {
                group_id: GROUP.into(),
                session_timeout_ms,
                rebalance_timeout_ms: 60_000,
                protocol_type: "test".into(),
                protocols: vec![protocol],
                ..Default::default()
            };
            cluster.connect(&node).await.call(3, &request).await;
            cluster.client.sleep(Duration::from_secs(10)).await;
        }
        let options = ClientOptions::new(&node.address.to_string());
        let admin = Admin::new(ottla_client::Client::new(cluster.client.clone(), options));
        let events = admin.group_events(&GROUP.into()).await.unwrap();
        let kinds = Vec::from_iter(events.iter().map(|event| event.kind.as_str()));
        assert_eq!(
            kinds,
            [&["joined", "session_timeout"].repeat(3)[..], &["join_refused"]].concat()
        );
        assert_eq!(events[1].member_id, events[0].member_id);
        assert_eq!(events[1].host, cluster.client.ip().to_string());
        assert!(events[1].reason.contains("6000 ms") && events[1].fix.contains("heartbeat()"));
        let notes = admin.cluster_status().await.unwrap().notes();
        assert_eq!(notes, ["groups keep rebalancing: `ottla group describe` says why (1:readers)"]);
    });
}
