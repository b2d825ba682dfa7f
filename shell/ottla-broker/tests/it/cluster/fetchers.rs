//! Tests a follower that fetches many partitions from one leader. No partition may delay the acknowledgements of another.

use ottla_protocol::messages::AlterPartitionReassignmentsRequest;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::records::BatchOptions;

use super::*;
use crate::world::batch;

/// Node 1 is the controller. Node 2 leads all partitions, and node 3 follows.
const ROLES: [&str; 3] = ["broker,controller", "broker", "broker"];
const LEADER: i32 = 2;
const FOLLOWER: i32 = 3;

async fn create_on(client: &mut Client<SimEnv>, topic: &str, replicas: &[i32]) {
    let mut request = create_request(topic, -1, -1);
    let assignment =
        CreatableReplicaAssignment { broker_ids: replicas.to_vec(), ..Default::default() };
    request.topics[0].assignments = vec![assignment];
    assert_eq!(client.call(7, &request).await.topics[0].error_code, 0);
}

/// Simulated time until the leader acknowledges a record with `acks=all`.
async fn time_to_write(cluster: &Cluster, leader: &mut Client<SimEnv>, topic: &str) -> Duration {
    let began = cluster.client.now();
    let answer = leader.produce(9, topic, batch(BatchOptions::default(), &["v"])).await;
    assert_eq!(answer.error_code, 0, "{topic}");
    cluster.client.now() - began
}

/// Goal: a follower that learns of a partition before the leader does retries after its backoff. It does not wait until the
/// long poll for its idle partitions ends (`replica.fetch.wait.max.ms`).
#[test]
fn a_fetch_ends_with_the_backoff_of_another_partition() {
    Cluster::new(230, &ROLES).run(async |cluster| {
        let nodes = cluster.start_with(&[("replica.fetch.wait.max.ms", "10000")]).await;
        let mut leader = cluster.connect(&nodes[1]).await;
        create_on(&mut leader, "idle", &[LEADER, FOLLOWER]).await;
        time_to_write(cluster, &mut leader, "idle").await;
        let late = Duration::from_millis(100);
        cluster.sim.set_link_delay("n1", "n2", Some((late, late)));
        create_on(&mut leader, "new", &[LEADER, FOLLOWER]).await;
        let took = time_to_write(cluster, &mut leader, "new").await;
        assert!(took < Duration::from_secs(1), "{took:?}");
    });
}

async fn add_follower(client: &mut Client<SimEnv>, topics: &[&str]) {
    let replicas = Some(vec![LEADER, FOLLOWER]);
    let partition = ReassignablePartition { replicas, ..Default::default() };
    let topics = topics.iter().map(|name| ReassignableTopic {
        name: Str::copy_from(name),
        partitions: vec![partition.clone()],
        ..Default::default()
    });
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 5000,
        topics: topics.collect(),
        ..Default::default()
    };
    assert_eq!(client.call(0, &request).await.error_code, 0);
}

/// The number of these topics that have two replicas in sync.
async fn in_sync(client: &mut Client<SimEnv>, topics: &[&str]) -> usize {
    let answer = metadata(client, topics).await;
    answer.topics.iter().filter(|topic| topic.partitions[0].isr_nodes.len() == 2).count()
}

async fn until_in_sync(cluster: &Cluster, client: &mut Client<SimEnv>, topics: &[&str]) {
    let deadline = cluster.client.now() + FORMING_MAX;
    while in_sync(client, topics).await < topics.len() {
        assert!(cluster.client.now() < deadline, "{topics:?} did not catch up");
        cluster.client.sleep(Duration::from_millis(100)).await;
    }
}

/// Goal: the fetches of an in-sync partition do not queue with those of partitions that are catching up, even if it was
/// catching up itself before. Method: each fetch response holds only one batch, and the link is slow.
#[test]
fn replicas_that_catch_up_do_not_delay_those_in_sync() {
    const BEHIND: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
    const ROUND: Duration = Duration::from_millis(50);
    Cluster::new(231, &ROLES).run(async |cluster| {
        let nodes = cluster.start_with(&[("replica.fetch.response.max.bytes", "1")]).await;
        let mut leader = cluster.connect(&nodes[1]).await;
        for topic in BEHIND.into_iter().chain(["calm"]) {
            create_on(&mut leader, topic, &[LEADER]).await;
            for _ in 0..20 {
                time_to_write(cluster, &mut leader, topic).await;
            }
        }
        add_follower(&mut leader, &["calm"]).await;
        until_in_sync(cluster, &mut leader, &["calm"]).await;
        cluster.sim.set_link_delay("n2", "n3", Some((ROUND, ROUND)));
        add_follower(&mut leader, &BEHIND).await;
        // This record may wait for a new connection.
        time_to_write(cluster, &mut leader, "calm").await;
        for _ in 0..5 {
            let took = time_to_write(cluster, &mut leader, "calm").await;
            assert!(took < 3 * ROUND, "{took:?}");
        }
        assert_eq!(in_sync(&mut leader, &BEHIND).await, 0);
        until_in_sync(cluster, &mut leader, &BEHIND).await;
    });
}

/// Goal: a follower catches up although `replica.fetch.max.bytes` is more than its write-ahead log takes in one append.
#[test]
fn a_follower_with_a_small_write_ahead_log_copies_a_large_backlog() {
    Cluster::new(790, &["broker,controller", "broker"]).run(async |cluster| {
        let settings =
            [("ottla.wal.size.max", "16777216"), ("replica.fetch.max.bytes", "10485760")];
        let mut nodes = cluster.start_with(&settings).await;
        cluster.until_live(&nodes[0], &[1, 2]).await;
        let mut client = cluster.connect(&nodes[0]).await;
        assert_eq!(create(&mut client, "t", 1, 2).await.topics[0].error_code, 0);
        nodes.remove(1).broker.shutdown().await;
        cluster.kill(1);
        let records = crate::world::batch(Default::default(), &[&"x".repeat(500_000)]);
        for _ in 0..10 {
            assert_eq!(client.produce(9, "t", records.clone()).await.error_code, 0);
        }
        cluster.client.sleep(Duration::from_secs(15)).await;
        cluster.revive(1);
        let _follower = cluster.try_start(1, &settings).await.unwrap();
        cluster.client.sleep(Duration::from_secs(10)).await;
        assert_eq!(metadata(&mut client, &["t"]).await.topics[0].partitions[0].isr_nodes.len(), 2);
    });
}
