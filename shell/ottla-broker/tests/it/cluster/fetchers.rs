//! A follower fetches many partitions from one leader. None of them may hold up the acknowledgements of another.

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

/// Goal: a follower that learns of a partition before its leader asks again after its backoff. It does not wait until the
/// fetch for its idle partitions ends (`replica.fetch.wait.max.ms`).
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
