//! Tests how long writes stall after a node's process has died, and that a broken connection alone causes no failover.

use ottla_client::{ClientOptions, Producer, ProducerOptions, ProducerRecord};
use ottla_protocol::messages::DescribeQuorumRequest;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};

use super::*;

/// Each node leads a partition.
const PARTITIONS: i32 = 3;
/// The longest tolerated stall of writes if the dead node led the metadata quorum. `FOLLOWER_GAP_MAX` applies if it did not.
const QUORUM_LEADER_GAP_MAX: Duration = Duration::from_millis(500);
const FOLLOWER_GAP_MAX: Duration = Duration::from_millis(200);

async fn producer(cluster: &Cluster, nodes: &[Node<SimEnv>]) -> Producer<SimEnv> {
    let mut client = cluster.connect(&nodes[0]).await;
    assert_eq!(create(&mut client, "t", PARTITIONS, 3).await.topics[0].error_code, 0);
    let bootstrap: Vec<String> = nodes.iter().map(|node| node.address.to_string()).collect();
    let options = ClientOptions::new(&bootstrap.join(","));
    let client = ottla_client::Client::connect(cluster.client.clone(), options).await.unwrap();
    Producer::new(client, ProducerOptions::default()).unwrap()
}

/// Time until a record is acknowledged in every partition.
async fn time_to_write(cluster: &Cluster, producer: &Producer<SimEnv>) -> Duration {
    let began = cluster.client.now();
    let mut sent = Vec::new();
    for partition in 0..PARTITIONS {
        let record = ProducerRecord { partition: Some(partition), ..ProducerRecord::new("t", "v") };
        sent.push(producer.send(record).await.unwrap());
    }
    for delivery in sent {
        delivery.await.unwrap();
    }
    cluster.client.now() - began
}

/// Goal: a producer waits for less than half a second if a node dies, whichever node led the metadata quorum.
#[test]
fn writes_go_on_soon_after_a_process_died() {
    for seed in 0..8 {
        Cluster::combined(200 + seed).run(async |cluster| {
            let nodes = cluster.start().await;
            let producer = producer(cluster, &nodes).await;
            time_to_write(cluster, &producer).await;
            let active = cluster.active_controller(0).await;
            let (victim, limit) = match seed % 4 {
                0 => ((active + 1) % 3, FOLLOWER_GAP_MAX),
                _ => (active, QUORUM_LEADER_GAP_MAX),
            };
            cluster.kill(victim);
            // The machine stays up without a process, so it refuses connections.
            cluster.revive(victim);
            let took = time_to_write(cluster, &producer).await;
            assert!(took < limit, "seed {seed}: writes stopped for {took:?}");
        });
    }
}

/// Goal: a client that requests metadata just after its leader died gets the new leader.
#[test]
fn metadata_does_not_name_a_leader_that_has_just_died() {
    for victim in 0..3 {
        Cluster::combined(220).run(async |cluster| {
            let nodes = cluster.start().await;
            time_to_write(cluster, &producer(cluster, &nodes).await).await;
            let mut client = cluster.connect(&nodes[(victim + 1) % 3]).await;
            cluster.kill(victim);
            cluster.revive(victim);
            // The other nodes need a network delay to learn that their connections were closed.
            cluster.client.sleep(Duration::from_millis(2)).await;
            let answer = metadata(&mut client, &["t"]).await;
            for partition in &answer.topics[0].partitions {
                assert!(![-1, victim as i32 + 1].contains(&partition.leader_id), "{partition:?}");
            }
        });
    }
}

/// Goal: for a moment, the Metadata response with the new leaders still lists the dead broker, because librdkafka needs that. A
/// request from an admin tool (no auto-creation of topics) gets only the live brokers, and so do all later requests.
#[test]
fn a_leader_that_has_just_died_stays_among_the_brokers_for_a_moment() {
    Cluster::combined(221).run(async |cluster| {
        let nodes = cluster.start().await;
        time_to_write(cluster, &producer(cluster, &nodes).await).await;
        let mut client = cluster.connect(&nodes[0]).await;
        let mut listed = async |allow_auto_topic_creation: bool| -> Vec<i32> {
            let topic = MetadataRequestTopic { name: Some("t".into()), ..Default::default() };
            let request = MetadataRequest {
                topics: Some(vec![topic]),
                allow_auto_topic_creation,
                ..Default::default()
            };
            let answer = client.call(12, &request).await;
            answer.brokers.iter().map(|broker| broker.node_id).collect()
        };
        cluster.kill(2);
        cluster.revive(2);
        cluster.until_live(&nodes[0], &[1, 2]).await;
        assert_eq!((listed(true).await, listed(false).await), (vec![1, 2, 3], vec![1, 2]));
        cluster.client.sleep(Duration::from_secs(3)).await;
        assert_eq!(listed(true).await, [1, 2]);
    });
}

/// The epoch of the metadata quorum, which `at` must lead.
async fn quorum_epoch(cluster: &Cluster, at: usize) -> i32 {
    let partition = PartitionData { partition_index: 0, ..Default::default() };
    let topic_name = Str::from_static("__cluster_metadata");
    let topic = TopicData { topic_name, partitions: vec![partition], ..Default::default() };
    let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
    let mut client = Client::open(&cluster.client, cluster.controller_address(at)).await;
    let answer = client.call(2, &request).await;
    assert_eq!(answer.error_code, 0, "node {at} leads the quorum: {answer:?}");
    answer.topics[0].partitions[0].leader_epoch
}

/// Goal: the network may reset connections as often as it likes. The leader's process still answers, so nobody starts
/// an election and no broker is fenced.
#[test]
fn reset_connections_cost_no_leader() {
    Cluster::combined(210).run(async |cluster| {
        let nodes = cluster.start().await;
        let producer = producer(cluster, &nodes).await;
        let active = cluster.active_controller(0).await;
        let epoch = quorum_epoch(cluster, active).await;
        for round in 0..40 {
            for other in (0..3).filter(|at| *at != active) {
                let [one, other] = [active, other].map(|at| cluster.machines[at].name());
                cluster.sim.reset_connections(one, other);
            }
            cluster.client.sleep(Duration::from_millis(round * 7)).await;
        }
        assert_eq!(quorum_epoch(cluster, active).await, epoch);
        cluster.until_live(&nodes[active], &[1, 2, 3]).await;
        // Wait for the followers' backoff, which is up to a second after so many failures in a row.
        cluster.client.sleep(Duration::from_secs(2)).await;
        let took = time_to_write(cluster, &producer).await;
        assert!(took < FOLLOWER_GAP_MAX, "{took:?}");
    });
}
