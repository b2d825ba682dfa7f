//! Tests the settings that a controller of its own has beside the brokers.

use ottla_protocol::messages::ApiVersionsRequest;

use super::*;

const SPLIT: [&str; 3] = ["controller", "broker", "broker"];

#[test]
fn a_topic_that_a_client_creates_has_the_defaults_of_its_broker_or_else_the_controllers() {
    for (of_brokers, expected) in [(&[][..], (3, 2)), (&[("num.partitions", "4")], (4, 2))] {
        Cluster::new(31, &SPLIT).run(async |cluster| {
            let of_controller = [("num.partitions", "3"), ("default.replication.factor", "2")];
            let _controller = cluster.try_start(0, &of_controller).await.unwrap();
            let first = cluster.try_start(1, of_brokers).await.unwrap();
            let _second = cluster.try_start(2, of_brokers).await.unwrap();
            cluster.until_live(&first, &[2, 3]).await;
            let topic = MetadataRequestTopic { name: Some("new".into()), ..Default::default() };
            let request = MetadataRequest {
                topics: Some(vec![topic]),
                allow_auto_topic_creation: true,
                ..Default::default()
            };
            let mut client = cluster.connect(&first).await;
            client.call(12, &request).await;
            cluster.client.sleep(Duration::from_secs(2)).await;
            let partitions = &metadata(&mut client, &["new"]).await.topics[0].partitions;
            assert_eq!((partitions.len(), partitions[0].replica_nodes.len()), expected);
        });
    }
}

#[test]
fn a_limit_for_addresses_holds_at_the_controller_but_never_for_nodes() {
    for (limit, expected) in [("1", 1), ("0", 0)] {
        Cluster::new(32, &SPLIT).run(async |cluster| {
            let limits = [
                ("max.connections.per.ip", limit),
                ("max.connections.per.ip.overrides", "192.0.2.1:5"),
                ("max.connections", "1"),
            ];
            let _controller = cluster.try_start(0, &limits).await.unwrap();
            let first = cluster.start_one(1).await;
            let _second = cluster.start_one(2).await;
            cluster.client.sleep(FORMING_MAX).await;
            cluster.until_live(&first, &[2, 3]).await;
            let mut held = Vec::new();
            for _ in 0..3 {
                let mut client = Client::open(&cluster.client, cluster.controller_address(0)).await;
                if client.try_call(0, &ApiVersionsRequest::default()).await.is_some() {
                    held.push(client);
                }
            }
            assert_eq!(held.len(), expected);
            let answer = create(&mut cluster.connect(&first).await, "t", 1, 2).await;
            assert_eq!(answer.topics[0].error_code, 0);
        });
    }
}
