//! Applies the response to a produce request to its batches: each is delivered, has failed or is retried.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ProduceResponse;
use ottla_protocol::messages::produce_response::PartitionProduceResponse;
use ottla_trees::CollectTree;

use super::ProducerShared;
use super::batch::ProducerBatch;
use super::leaders::request_leaders;
use crate::backoff::MARKERS_PAUSE;
use crate::error::{Error, Result};
use crate::topic_partition::TopicPartition;

/// Completes or retries every batch of a request.
pub(super) fn apply<E: Env>(
    shared: &Arc<ProducerShared<E>>,
    batches: Vec<(TopicPartition, ProducerBatch)>,
    answer: Result<Option<ProduceResponse>>,
) {
    let mut answers = match answer {
        Ok(Some(response)) => by_partition(response),
        Ok(None) => {
            for (partition, batch) in batches {
                complete(shared, &partition, batch, -1, -1);
            }
            return;
        }
        Err(error) => {
            for (partition, batch) in batches {
                retry_or_fail(shared, &partition, batch, error.clone());
            }
            return;
        }
    };
    for (partition, batch) in batches {
        match answers.remove(&partition) {
            Some(answer) => answered(shared, &partition, batch, &answer),
            None => {
                let reason = format!("its answer does not contain {partition}");
                let error = Error::Disconnected { address: "the leader".to_owned(), reason };
                retry_or_fail(shared, &partition, batch, error);
            }
        }
    }
}

fn by_partition(response: ProduceResponse) -> BTreeMap<TopicPartition, PartitionProduceResponse> {
    let mut found = BTreeMap::new();
    for topic in response.responses {
        for answer in topic.partition_responses {
            let key = TopicPartition { topic: topic.name.clone(), partition: answer.index };
            found.insert(key, answer);
        }
    }
    found
}

fn answered<E: Env>(
    shared: &Arc<ProducerShared<E>>,
    partition: &TopicPartition,
    mut batch: ProducerBatch,
    answer: &PartitionProduceResponse,
) {
    let code = ErrorCode::from_code_or_unknown(answer.error_code);
    match code {
        ErrorCode::None => {
            complete(shared, partition, batch, answer.base_offset, answer.log_append_time_ms);
        }
        // The batch is in the log, but the broker does not remember its offset.
        ErrorCode::DuplicateSequenceNumber => complete(shared, partition, batch, -1, -1),
        ErrorCode::MessageTooLarge if batch.can_split() => {
            shared.state.lock().split(partition, batch)
        }
        _ if !answer.record_errors.is_empty() && !shared.state.lock().is_transactional() => {
            reject_records(shared, partition, batch, answer)
        }
        _ => {
            let record_error = answer.record_errors.first();
            let record_error =
                record_error.and_then(|error| error.batch_index_error_message.as_deref());
            let message = record_error.or(answer.error_message.as_deref());
            let doing = format!("send to {partition}");
            let error = Error::answer(answer.error_code, doing, message);
            let is_out_of_order = code == ErrorCode::OutOfOrderSequenceNumber;
            if is_out_of_order
                && !batch.is_in_doubt
                && shared.state.lock().has_old_producer_id(&batch)
            {
                batch.last_error = Some(error);
                shared.state.lock().requeue_as_new(partition, batch);
                shared.wake.notify_one();
                return;
            }
            // Check whether the batch is out of order only because an earlier batch must be retried first.
            let overtaken =
                is_out_of_order && shared.state.lock().follows_unacknowledged(partition, &batch);
            if overtaken || error.is_retriable() {
                retry_or_fail(shared, partition, batch, error);
            } else {
                fail(shared, partition, batch, &error);
            }
        }
    }
}

/// Fails only the records that the broker has named, each with its own message. The others may belong to other callers, and are sent
/// again in their order.
fn reject_records<E: Env>(
    shared: &ProducerShared<E>,
    partition: &TopicPartition,
    mut batch: ProducerBatch,
    answer: &PartitionProduceResponse,
) {
    let error_with = |message: Option<&str>| {
        let message = message.or(answer.error_message.as_deref());
        Error::answer(answer.error_code, format!("send to {partition}"), message)
    };
    let named = answer.record_errors.iter();
    let errors =
        named.map(|one| (one.batch_index, error_with(one.batch_index_error_message.as_deref())));
    let records_before = batch.len();
    batch.fail_records(errors.collect_map());
    let doubt = batch
        .last_error
        .clone()
        .filter(|one| one.code() != Some(ErrorCode::OutOfOrderSequenceNumber));
    if batch.len() == records_before || batch.is_in_doubt || doubt.is_some() {
        // An earlier attempt may be in the log, so sending the others as a new batch could write them twice.
        return fail(shared, partition, batch, &doubt.unwrap_or_else(|| error_with(None)));
    }
    shared.state.lock().requeue_remainder(partition, batch, records_before);
    shared.wake.notify_one();
}

fn complete<E: Env>(
    shared: &ProducerShared<E>,
    partition: &TopicPartition,
    batch: ProducerBatch,
    base_offset: i64,
    append_time: i64,
) {
    shared.state.lock().end(partition, &batch, true);
    batch.delivered(partition, base_offset, append_time, shared.client.env().now());
}

fn fail<E: Env>(
    shared: &ProducerShared<E>,
    partition: &TopicPartition,
    batch: ProducerBatch,
    error: &Error,
) {
    let mut state = shared.state.lock();
    state.end(partition, &batch, false);
    state.fail_transaction(error);
    drop(state);
    batch.failed(error);
}

/// Retries a batch until its delivery timeout passes. The leader may have moved, so the metadata is requested again.
fn retry_or_fail<E: Env>(
    shared: &Arc<ProducerShared<E>>,
    partition: &TopicPartition,
    mut batch: ProducerBatch,
    error: Error,
) {
    let now = shared.client.env().now();
    let is_final =
        !error.is_retriable() && error.code() != Some(ErrorCode::OutOfOrderSequenceNumber);
    let is_aborted = shared.state.lock().failure.is_some();
    if is_final || is_aborted || batch.is_expired(now, shared.options.delivery_timeout) {
        return fail(shared, partition, batch, &error);
    }
    let waits_for_markers = error.code() == Some(ErrorCode::ConcurrentTransactions);
    batch.last_error = Some(error);
    if waits_for_markers {
        shared.state.lock().retry(partition, batch, now + MARKERS_PAUSE);
        shared.wake.notify_one();
        return;
    }
    let not_before = now + shared.client.options().retry_backoff;
    shared.state.lock().retry(partition, batch, not_before);
    shared.client.forget(&partition.topic);
    request_leaders(shared, vec![partition.topic.clone()]);
    shared.wake.notify_one();
}
