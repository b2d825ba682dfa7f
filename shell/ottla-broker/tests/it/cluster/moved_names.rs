//! Tests a broker whose host name leads to another broker for a while.

use super::most_data::{client_of, until, write};
use super::*;

#[test]
fn a_follower_finds_its_leader_as_soon_as_the_name_is_right() {
    Cluster::new(1, &["broker,controller", "broker", "broker"]).run(async |cluster| {
        cluster.sim.set_alias("pod", Some("n1"));
        let by_name = [("advertised.listeners", "PLAINTEXT://pod:9092")];
        let _nodes = [
            cluster.start_one(0).await,
            cluster.try_start(1, &by_name).await.unwrap(),
            cluster.start_one(2).await,
        ];
        let mut request = create_request("t", -1, -1);
        request.topics[0].assignments =
            vec![CreatableReplicaAssignment { broker_ids: vec![2, 3], ..Default::default() }];
        assert_eq!(client_of(cluster, 1).await.call(7, &request).await.topics[0].error_code, 0);
        cluster.sim.sleep(Duration::from_secs(1)).await;
        cluster.sim.set_alias("pod", Some("n2"));
        cluster.sim.sleep(Duration::from_secs(3)).await;
        let began = cluster.sim.now();
        assert_eq!(write(cluster, 2).await, 0);
        until(cluster, 2, 2, 2).await;
        assert!(cluster.sim.now().since(began) < Duration::from_millis(200));
    });
}
