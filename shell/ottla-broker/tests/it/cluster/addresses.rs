//! Tests of the addresses that nodes register, and that other nodes use to reach them.

use super::*;
use crate::world::batch;
use ottla_protocol::records::BatchOptions;

/// Goal: a broker that listens on all interfaces, or on localhost only, registers an address that is valid on other
/// machines. Otherwise other brokers would connect to themselves, and no record with two replicas would ever be
/// committed.
#[test]
fn a_broker_registers_an_address_that_others_can_reach() {
    Cluster::new(31, &["broker,controller", "broker", "broker"]).run(async |cluster| {
        let first = cluster.start_one(0).await;
        let everywhere = [("listeners", "PLAINTEXT://0.0.0.0:9092")];
        let second = cluster.try_start(1, &everywhere).await.unwrap_or_else(|e| panic!("{e}"));
        let closed = [("listeners", "PLAINTEXT://localhost:9092")];
        let _third = cluster.try_start(2, &closed).await.unwrap_or_else(|e| panic!("{e}"));
        cluster.until_live(&first, &[1, 2, 3]).await;
        let mut client = cluster.connect(&first).await;
        let registered = metadata(&mut client, &[]).await.brokers;
        let hosts: Vec<&str> = registered.iter().map(|broker| broker.host.as_str()).collect();
        assert_eq!(hosts, ["10.0.0.1", "n2", "n3"]);
        let replicas = CreatableReplicaAssignment {
            partition_index: 0,
            broker_ids: vec![1, 2],
            ..Default::default()
        };
        let mut request = create_request("two", -1, -1);
        request.topics[0].assignments = vec![replicas];
        assert_eq!(client.call(7, &request).await.topics[0].error_code, 0);
        let answer = client.produce(9, "two", batch(BatchOptions::default(), &["a"])).await;
        assert_eq!((answer.error_code, answer.base_offset), (0, 0));
        drop(second);
    });
}

/// Goal: a node on another machine can join one that listens on all interfaces without an advertised address.
#[test]
fn others_can_join_a_node_that_listens_on_all_interfaces() {
    let cluster = Cluster::new(32, &["broker,controller", "broker"]);
    Cluster { is_founded: true, ..cluster }.run(async |cluster| {
        let open = [
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
            ("controller.quorum.bootstrap.servers", "localhost:9093"),
        ];
        let _first = cluster.try_start(0, &open).await.unwrap_or_else(|e| panic!("{e}"));
        let second = cluster.start_one(1).await;
        cluster.until_live(&second, &[1, 2]).await;
        let registered = metadata(&mut cluster.connect(&second).await, &[]).await.brokers;
        let hosts: Vec<&str> = registered.iter().map(|broker| broker.host.as_str()).collect();
        assert_eq!(hosts, ["n1", "10.0.0.2"]);
    });
}
