//! Tests DescribeProducers.

use ottla_env::sim::Sim;
use ottla_protocol::Str;
use ottla_protocol::messages::DescribeProducersRequest;
use ottla_protocol::messages::describe_producers_request::TopicRequest;
use ottla_protocol::records::BatchOptions;

use crate::replication::{Cluster, NODES, TOPIC, name};
use crate::world::batch;

/// Goal: every replica describes the producers of a partition, so that `kafka-transactions find-hanging` works with any
/// broker.
#[test]
fn followers_describe_producers() {
    let sim = Sim::new(7);
    sim.block_on(async {
        let cluster = Cluster::start(&sim).await;
        cluster.create_topic(3, &[]).await;
        let leader = cluster.leader().await;
        let options = BatchOptions {
            producer_id: 77,
            producer_epoch: 3,
            base_sequence: 0,
            ..BatchOptions::default()
        };
        let answer = cluster.client(leader).await.produce(9, TOPIC, batch(options, &["a"])).await;
        assert_eq!(answer.error_code, 0);
        let topic = TopicRequest {
            name: Str::from(TOPIC),
            partition_indexes: vec![0],
            ..TopicRequest::default()
        };
        let request = DescribeProducersRequest { topics: vec![topic], ..Default::default() };
        for at in 0..NODES {
            let answer = cluster.client(at).await.call(0, &request).await;
            let described = &answer.topics[0].partitions[0];
            assert_eq!(described.error_code, 0, "{}", name(at));
            let producers = described.active_producers.iter();
            let known: Vec<_> = producers.map(|p| (p.producer_id, p.producer_epoch)).collect();
            assert_eq!(known, [(77, 3)], "{}", name(at));
        }
    });
}
