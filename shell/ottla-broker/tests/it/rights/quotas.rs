//! Tests quotas with clients that ignore their throttle times. The rates are measured in simulated time.

use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::ApiKey::*;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::{ApiVersionsRequest, FetchRequest};
use ottla_protocol::records::BatchOptions;
use serde_json::{Value, json};

use super::errors;
use crate::world::{Client, batch, on_os, on_sim, produce_request};

const SECONDS: u32 = 110;

impl<E: Env> Client<E> {
    /// Sets a default quota, or removes it with the limit 0.
    async fn limit(&mut self, entity_type: &str, key: &str, limit: f64) {
        let entry = json!({
            "entity": [{"entityType": entity_type, "entityName": null}],
            "ops": [{"key": key, "value": limit, "remove": limit == 0.0}],
        });
        assert_eq!(
            errors(&self.ask(AlterClientQuotas, 1, &json!({"entries": [entry]})).await),
            [0; 0]
        );
    }

    /// Returns the throttle time.
    async fn produce_bytes(&mut self, count: usize) -> i32 {
        let records = batch(BatchOptions::default(), &[&"x".repeat(count)]);
        self.call(9, &produce_request("t", records)).await.throttle_time_ms
    }

    /// Returns the bytes of records from the start of the topic, and the throttle time.
    async fn fetch_bytes(&mut self, replica_id: i32) -> (usize, i32) {
        let partitions =
            vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
        let answer =
            self.call(12, &FetchRequest { replica_id, topics, ..Default::default() }).await;
        let records =
            answer.responses.iter().filter_map(|topic| topic.partitions[0].records.as_ref());
        (records.map(|records| records.len()).sum(), answer.throttle_time_ms)
    }
}

/// Calls `step` repeatedly, and checks that the amounts that it returns add up to about `limit` per second.
async fn assert_rate(env: &impl Env, limit: f64, mut step: impl AsyncFnMut() -> usize) {
    let began = env.now();
    let mut sum = 0;
    while env.now() - began < Duration::from_secs(SECONDS.into()) {
        sum += step().await;
        assert!((sum as f64) < 2.0 * limit * f64::from(SECONDS), "nothing limits the client");
    }
    let share = sum as f64 / (env.now() - began).as_secs_f64() / limit;
    assert!((0.9..=1.1).contains(&share), "{share} of the limit {limit}");
}

#[test]
fn producers_and_consumers_get_their_byte_rates() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        let mut client = node.connect().await;
        let mut other = node.connect().await;
        client.create("t").await;
        client.limit("user", "producer_byte_rate", 20_000.0).await;
        client.limit("client-id", "consumer_byte_rate", 50_000.0).await;
        assert_rate(&place.env, 20_000.0, async || {
            client.produce_bytes(5000).await;
            other.produce_bytes(5000).await;
            10_240
        })
        .await;
        assert_rate(&place.env, 50_000.0, async || client.fetch_bytes(-1).await.0).await;
        client.limit("user", "producer_byte_rate", 0.0).await;
        assert_eq!(client.produce_bytes(900_000).await, 0);
    });
}

/// Regression test for KAFKA-9677.
#[test]
fn a_batch_larger_than_the_quota_passes_and_is_paid_for() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        let mut client = node.connect().await;
        client.create("t").await;
        client.limit("user", "producer_byte_rate", 1000.0).await;
        client.limit("user", "consumer_byte_rate", 1000.0).await;
        assert_eq!(client.produce_bytes(15_000).await, 5105, "the request has 15,105 bytes");
        let answered = place.env.now();
        assert_eq!(client.fetch_bytes(-1).await, (15_072, 5072));
        assert_eq!((place.env.now() - answered).as_secs(), 5, "the connection was muted");
        assert_eq!(
            node.connect().await.fetch_bytes(-1).await.0,
            0,
            "a new connection shares the meter"
        );
        assert_eq!(node.connect().await.fetch_bytes(2).await.1, 0, "followers are exempt");
    });
}

/// Runs on the operating system, because a request takes no simulated time. The quota is so low that any request exceeds it.
#[test]
fn request_time_throttles_for_a_second_at_most() {
    on_os(async |place| {
        let node = place.start(&[]).await;
        let mut client = node.connect().await;
        client.limit("user", "request_percentage", 1e-12).await;
        for expected in [0, 1000] {
            assert_eq!(client.ask(Metadata, 12, &json!({})).await["throttleTimeMs"], expected);
        }
        node.broker.shutdown().await;
    });
}

#[test]
fn mutations_are_rejected_in_new_versions_and_paid_for_in_old_ones() {
    let topics = |all: &[(&str, i32, i32)]| {
        let topic = |(name, partitions, replicas): &(&str, i32, i32)| json!({"name": name, "numPartitions": partitions, "replicationFactor": replicas});
        json!({"topics": all.iter().map(topic).collect::<Value>()})
    };
    let outcome = |answer: Value| {
        (errors(&answer), answer["throttleTimeMs"].as_u64().unwrap().div_ceil(1000))
    };
    on_sim(async |place| {
        let node = place.start(&[]).await;
        let ask = async |key, version, body: Value| {
            outcome(node.connect().await.ask(key, version, &body).await)
        };
        node.connect().await.limit("user", "controller_mutation_rate", 1.0).await;
        assert_eq!(ask(CreateTopics, 7, topics(&[("failing", 500, 9)])).await, (vec![38], 0));
        assert_eq!(ask(CreateTopics, 7, topics(&[("a", 15, 1), ("b", 1, 1)])).await, (vec![89], 4));
        let grow = json!({"topics": [{"name": "a", "count": 17, "assignments": null}]});
        assert_eq!(ask(CreatePartitions, 3, grow.clone()).await, (vec![89], 4));
        assert_eq!(ask(DeleteTopics, 5, json!({"topicNames": ["a"]})).await, (vec![89], 4));
        assert_eq!(ask(Metadata, 12, json!({"topics": [{"name": "auto"}]})).await, (vec![3], 0));
        assert_eq!(ask(CreatePartitions, 2, grow).await, (vec![], 6));
        assert_eq!(ask(DeleteTopics, 4, json!({"topicNames": ["a"]})).await, (vec![], 23));
    });
}

#[test]
fn connections_come_at_the_rate_of_the_node_the_listener_and_the_address() {
    let keys =
        ["max.connection.creation.rate", "listener.name.plaintext.max.connection.creation.rate"];
    for key in keys.map(Some).into_iter().chain([None]) {
        on_sim(async |place| {
            let node = place.start(key.map(|key| (key, "5")).as_slice()).await;
            if key.is_none() {
                node.connect().await.limit("ip", "connection_creation_rate", 5.0).await;
            }
            assert_rate(&place.env, 5.0, async || {
                let answer = node.connect().await.try_call(0, &ApiVersionsRequest::default()).await;
                assert!(answer.is_some() || key.is_none(), "only the quota of an address closes");
                answer.is_some().into()
            })
            .await;
        });
    }
}
