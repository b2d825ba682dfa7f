//! Fetch requests and their responses. Each leader gets one request at a time, in a task of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use tokio::sync::mpsc;

use super::ConsumerOptions;
use crate::client::{Client, Lane, Target};
use crate::error::Result;
use crate::topic_partition::TopicPartition;

/// Result of a fetch request.
pub(super) struct FetchResult {
    pub(super) leader: i32,
    /// The requested offset of each partition.
    pub(super) requested: BTreeMap<TopicPartition, i64>,
    pub(super) outcome: Result<FetchResponse>,
}

/// Sends a fetch request, which waits for records until `max_wait`. Its result arrives through `answers`.
pub(super) fn spawn<E: Env>(
    client: &Client<E>,
    lane: Lane,
    options: &ConsumerOptions,
    (leader, max_wait): (i32, Duration),
    requested: BTreeMap<TopicPartition, i64>,
    answers: mpsc::UnboundedSender<FetchResult>,
) {
    let request = request(options, &requested, max_wait);
    let task_client = client.clone();
    let task = async move {
        let outcome = call(&task_client, leader, lane, &request, max_wait).await;
        if answers.send(FetchResult { leader, requested, outcome }).is_err() {
            // The consumer was dropped, perhaps before this request opened its connection.
            task_client.close_lane(lane);
        }
    };
    drop(client.env().spawn("fetch", task));
}

async fn call<E: Env>(
    client: &Client<E>,
    leader: i32,
    lane: Lane,
    request: &FetchRequest,
    patience: Duration,
) -> Result<FetchResponse> {
    client.call(Target::Broker(leader), lane, request, patience).await
}

/// Builds a request without a fetch session: it lists all partitions each time.
fn request(
    options: &ConsumerOptions,
    requested: &BTreeMap<TopicPartition, i64>,
    max_wait: Duration,
) -> FetchRequest {
    let mut topics: BTreeMap<Str, Vec<FetchPartition>> = BTreeMap::new();
    for (partition, offset) in requested {
        topics.entry(partition.topic.clone()).or_default().push(FetchPartition {
            partition: partition.partition,
            current_leader_epoch: -1,
            fetch_offset: *offset,
            log_start_offset: -1,
            partition_max_bytes: options.partition_max_bytes,
            ..FetchPartition::default()
        });
    }
    FetchRequest {
        replica_id: -1,
        max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: options.fetch_min_bytes,
        max_bytes: options.fetch_max_bytes,
        isolation_level: options.isolation.code(),
        session_id: 0,
        session_epoch: -1,
        topics: topics
            .into_iter()
            .map(|(topic, partitions)| FetchTopic { topic, partitions, ..FetchTopic::default() })
            .collect(),
        rack_id: options.rack.clone(),
        ..FetchRequest::default()
    }
}
