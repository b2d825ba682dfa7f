//! Tests that paused (SIGSTOP) or dead brokers do not delay work that does not need them.

use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_protocol::messages::{
    EndTxnRequest, FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, ProduceRequest,
};
use ottla_protocol::records::BatchOptions;

use super::*;
use crate::world::{batch, produce_request};

const ID: &str = "copier";
/// Shorter than the timeout for connecting to a paused broker.
const SOON: Duration = Duration::from_secs(1);

/// Starts three nodes. The transaction log has a single replica, so a transaction depends on no node but its coordinator.
async fn start(cluster: &Cluster) -> Vec<Node<SimEnv>> {
    let alone = [
        ("transaction.state.log.num.partitions", "1"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
    ];
    let nodes = cluster.start_with(&alone).await;
    for node in &nodes {
        cluster.until_live(node, &[1, 2, 3]).await;
    }
    nodes
}

fn new_producer(transactional_id: Option<Str>) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id,
        transaction_timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    }
}

/// Begins a transaction with a record in each of these partitions of topic `t`.
async fn begin(
    cluster: &Cluster,
    coordinator: &Node<SimEnv>,
    partitions: &[(i32, &Node<SimEnv>)],
) -> EndTxnRequest {
    let mut client = cluster.connect(coordinator).await;
    let producer = client.call(4, &new_producer(Some(Str::from(ID)))).await;
    assert_eq!(producer.error_code, 0);
    let options = BatchOptions {
        transactional: true,
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        base_sequence: 0,
        ..BatchOptions::default()
    };
    let request = produce_request("t", batch(options, &["a"]));
    let mut request = ProduceRequest { transactional_id: Some(Str::from(ID)), ..request };
    for (index, leader) in partitions {
        request.topic_data[0].partition_data[0].index = *index;
        let answer = cluster.connect(leader).await.call(12, &request).await;
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    }
    EndTxnRequest {
        transactional_id: Str::from(ID),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        committed: true,
        ..Default::default()
    }
}

fn place_of(id: i32) -> usize {
    usize::try_from(id).unwrap() - 1
}

/// Whether a `read_committed` consumer gets the partition's records.
async fn is_readable(client: &mut Client<SimEnv>, partition: i32) -> bool {
    let partition =
        FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic =
        FetchTopic { topic: Str::from("t"), partitions: vec![partition], ..Default::default() };
    let request = FetchRequest {
        max_bytes: 1 << 20,
        isolation_level: 1,
        topics: vec![topic],
        ..Default::default()
    };
    let answer = client.call(11, &request).await;
    let answer = &answer.responses[0].partitions[0];
    assert_eq!(answer.error_code, 0);
    answer.records.as_ref().is_some_and(|records| !records.is_empty())
}

/// Goal: a paused broker does not hold back the markers of a transaction for other brokers.
#[test]
fn a_frozen_broker_delays_no_markers_of_others() {
    Cluster::combined(51).run(async |cluster| {
        let nodes = start(cluster).await;
        let mut client = cluster.connect(&nodes[0]).await;
        assert_eq!(create(&mut client, "t", 3, 1).await.topics[0].error_code, 0);
        let topic = metadata(&mut client, &["t"]).await.topics.remove(0);
        let led = |at: usize| {
            let leads = |found: &&MetadataResponsePartition| place_of(found.leader_id) == at;
            topic.partitions.iter().find(leads).expect("each node leads one").partition_index
        };
        let keys = vec![Str::from(ID)];
        let find =
            FindCoordinatorRequest { key_type: 1, coordinator_keys: keys, ..Default::default() };
        let found = client.call(4, &find).await.coordinators.remove(0);
        assert_eq!(found.error_code, 0);
        let coordinator = place_of(found.node_id);
        let others: Vec<usize> = (0..3).filter(|at| *at != coordinator).collect();
        let frozen = others[0];
        let healthy = others[1];
        let partitions = [frozen, healthy].map(|at| (led(at), &nodes[at]));
        let end = begin(cluster, &nodes[coordinator], &partitions).await;

        let mut consumer = cluster.connect(&nodes[healthy]).await;
        assert!(!is_readable(&mut consumer, led(healthy)).await, "the transaction is open");
        cluster.sim.pause(cluster.machines[frozen].name());
        let begun = cluster.client.now();
        let ended = cluster.connect(&nodes[coordinator]).await.call(5, &end).await;
        assert_eq!(ended.error_code, 0);
        while !is_readable(&mut consumer, led(healthy)).await {
            cluster.client.sleep(Duration::from_millis(20)).await;
        }
        assert!(cluster.client.now() - begun < SOON, "it waited for the frozen broker");
    });
}

/// Goal: without a controller, producers that ask for an id at the same time all get an error soon, and retry after it.
#[test]
fn producers_without_a_controller_retry() {
    Cluster::combined(52).run(async |cluster| {
        let nodes = start(cluster).await;
        cluster.kill(1);
        cluster.kill(2);
        let request = new_producer(None);
        let mut clients = Vec::new();
        for _ in 0..5 {
            let mut client = cluster.connect(&nodes[0]).await;
            let id = client.post(4, &request).await;
            clients.push((client, id));
        }
        let begun = cluster.client.now();
        for (mut client, id) in clients {
            let answer = client.answer::<InitProducerIdRequest>(4, id).await;
            assert_eq!(answer.error_code, ErrorCode::CoordinatorLoadInProgress.code());
        }
        assert!(cluster.client.now() - begun < Duration::from_secs(15), "they waited in turn");
    });
}
