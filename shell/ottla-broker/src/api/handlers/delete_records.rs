//! DeleteRecords (key 21): v0-2. Moves the log start offset forward. Offset -1 stands for the high watermark.
//!
//! - The response waits until all live replicas have moved their log start offsets, and returns the lowest of them. It also waits
//!   for replicas that are down, if they could become leader: in-sync and eligible replicas (KIP-966), and those that the leader
//!   has proposed for the ISR. Kafka does not wait for those.
//! - As in Kafka: INVALID_TOPIC_EXCEPTION for internal topics, POLICY_VIOLATION for topics that are only compacted.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_protocol::messages::delete_records_request::DeleteRecordsPartition;
use ottla_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use ottla_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use ottla_protocol::{ErrorCode, Str};
use ottla_replica::leader::Leader;
use ottla_replica_manager::{HostedPartition, is_internal};

use crate::api::context::RequestContext;
use crate::api::named_topic::{ANY_EPOCH, led_partition};
use crate::log::WalPositions;
use crate::node::Node;

/// Offset that stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;
const NO_OFFSET: i64 = -1;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let mut response = DeleteRecordsResponse::default();
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let deadline = node.env.now() + timeout;
    let mut mark = WalPositions::default();
    let mut replicated = Vec::new();
    for topic in request.topics {
        let mut result = DeleteRecordsTopicResult { name: topic.name, ..Default::default() };
        for asked in &topic.partitions {
            let outcome = delete(node, &result.name, asked, &mut mark).await;
            if let Ok((_, partition)) = &outcome {
                let place = (response.topics.len(), result.partitions.len());
                replicated.push((place, Arc::clone(partition), partition.log.deleted_to()));
            }
            let outcome = outcome.map(|(log_start, _)| log_start);
            result.partitions.push(answered(asked.partition_index, outcome));
        }
        response.topics.push(result);
    }
    if node.data_dirs.wait_durable(&mark).await.is_err() {
        for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            *partition = answered(partition.partition_index, Err(ErrorCode::KafkaStorageError));
        }
    }
    for ((topic, at), partition, deleted_to) in replicated {
        let outcome = low_watermark(node, &partition, deleted_to, deadline).await;
        let answer = &mut response.topics[topic].partitions[at];
        if answer.error_code == 0 {
            *answer = answered(answer.partition_index, outcome);
        }
    }
    response
}

/// Waits until the log start offset of every replica that is alive or may become the leader is at least `log_start`. Returns the
/// lowest of these offsets. Files that are merely missing at the start of a follower's log do not count as deleted.
async fn low_watermark<E: Env>(
    node: &Node<E>,
    partition: &HostedPartition<E>,
    log_start: i64,
    deadline: MonoTime,
) -> Result<i64, ErrorCode> {
    let mut timer = node.env.sleep_until(deadline);
    let mut images = node.metadata.watch_image();
    loop {
        let moved = partition.follower_moved();
        tokio::pin!(moved);
        // Enabled before the check: otherwise a follower that moves in between would be missed.
        moved.as_mut().enable();
        let image = Arc::clone(&images.borrow_and_update());
        let known = image.topics.partition(partition.topic_id(), partition.index());
        let is_alive = |id: i32| image.brokers.get(id).is_some_and(|broker| !broker.fenced);
        // Also wait for a replica that is down but may become the leader. It could be elected without fetching again, and would
        // then serve the deleted records.
        let may_lead = |id: i32| known.is_some_and(|known| known.may_lead(id));
        let least = partition.low_watermark(|id| is_alive(id) || may_lead(id))?;
        // Also wait for the image to reach the leader's partition epoch. The leader learns of an ISR change first, but only the
        // image has the eligible replicas.
        let epoch = partition.with_leader(Leader::partition_epoch);
        if least >= log_start && epoch <= known.map(|known| known.partition_epoch) {
            return Ok(least);
        }
        tokio::select! {
            biased;
            () = &mut moved => {}
            Ok(()) = images.changed() => {}
            () = &mut timer => return Err(ErrorCode::RequestTimedOut),
        }
    }
}

/// The new log start offset on this node, and the partition.
type Deleted<E> = (i64, Arc<HostedPartition<E>>);

async fn delete<E: Env>(
    node: &Arc<Node<E>>,
    topic: &Str,
    asked: &DeleteRecordsPartition,
    mark: &mut WalPositions,
) -> Result<Deleted<E>, ErrorCode> {
    if is_internal(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let partition = led_partition(node, topic, asked.partition_index, ANY_EPOCH)?;
    let policy = partition.log.config().cleanup_policy;
    if policy.compact && !policy.delete {
        return Err(ErrorCode::PolicyViolation);
    }
    let offset = match asked.offset {
        HIGH_WATERMARK => partition.log.offsets().high_watermark,
        offset => offset,
    };
    let log = Arc::clone(&partition.log);
    let deleted = node.env.run_blocking(move || log.delete_records_before(offset)).await;
    let deleted = deleted.map_err(|_stopped| ErrorCode::KafkaStorageError)?;
    let deleted = deleted.map_err(|error| error.kafka_code())?;
    mark.raise(partition.log.dir_index(), deleted.lsn);
    partition.watchers().wake_all();
    Ok((deleted.log_start_offset, partition))
}

fn answered(partition_index: i32, outcome: Result<i64, ErrorCode>) -> DeleteRecordsPartitionResult {
    DeleteRecordsPartitionResult {
        partition_index,
        low_watermark: *outcome.as_ref().unwrap_or(&NO_OFFSET),
        error_code: outcome.err().map_or(0, ErrorCode::code),
        ..DeleteRecordsPartitionResult::default()
    }
}
