//! Counts produced batches for the metrics of their topic, and reports refused batches and new producers.

use ottla_env::Env;
use ottla_protocol::records::BatchHeader;
use ottla_replica_manager::HostedTopic;

use super::{AppendOutcome, FailedAppend, ProducedBatch};
use crate::api::context::RequestContext;
use crate::log::AppendError;
use crate::new_producers::FirstBatch;
use crate::node::Node;
use crate::refusal_log::RefusedBatch;

/// Topics without a replica here are not counted: clients can make up any number of them.
#[inline]
pub(super) fn count<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    now_ms: i64,
    topic: Option<&HostedTopic<E>>,
    batch: &ProducedBatch<'_>,
    outcome: &Result<AppendOutcome<E>, FailedAppend>,
) {
    let Some(HostedTopic { meters, .. }) = topic else { return };
    meters.produces.add(1);
    match outcome {
        Ok((appended, _)) if appended.duplicate => {}
        Ok((appended, _)) => {
            let records =
                usize::try_from(appended.last_offset - appended.base_offset + 1).unwrap_or(0);
            meters.records_in.add(records);
            meters.bytes_in.add(batch.records.len());
            if node.meters.writers.is_on(now_ms) {
                let names = context.quota_names();
                meters.writers.count(
                    &node.meters.writers,
                    names,
                    records,
                    batch.records.len(),
                    now_ms,
                );
            }
            match &batch.header {
                Ok(header) if header.base_sequence == 0 => {
                    count_producer(node, context, batch, header)
                }
                Ok(_) => {}
                // An append without a valid batch header was a message set of magic 0 or 1, so count it as converted.
                Err(_) => meters.converted.add(records),
            }
        }
        Err(_) => {
            meters.failed_produces.add(1);
            meters.bytes_rejected.add(batch.records.len());
        }
    }
}

/// Takes a batch whose sequence numbers begin at 0. They also do after each bump of a producer's epoch, which needs no new state.
#[cold]
fn count_producer<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    batch: &ProducedBatch<'_>,
    header: &BatchHeader,
) {
    if header.has_producer_id() && header.producer_epoch == 0 {
        let first = FirstBatch {
            partition: batch.index,
            producer_id: header.producer_id,
            last_sequence: header.last_sequence(),
        };
        let (user, client_id) = context.quota_names();
        let host = context.peer.ip().to_canonical();
        node.new_producers.add(node.env.now(), &batch.topic.name, first, client_id, user, host);
    }
}

#[cold]
pub(super) fn log_refusal<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    batch: &ProducedBatch<'_>,
    error: &AppendError,
) {
    let cause = match error {
        AppendError::Refused { message, record_errors, .. } => {
            record_errors.first().map_or(message, |first| &first.message)
        }
        _ => "",
    };
    // A request that names its topics by id has no name for a topic without a replica on this node.
    let topic = match batch.topic.name.is_empty() {
        true => match node.metadata.image().topics.by_id(batch.topic.topic_id) {
            Some(known) => known.name.clone(),
            None => batch.topic.topic_id.to_string().into(),
        },
        false => batch.topic.name.clone(),
    };
    let (user, client_id) = context.quota_names();
    let refused = RefusedBatch {
        topic: &topic,
        partition: batch.index,
        user,
        client_id,
        peer: context.peer,
        code: error.kafka_code(),
        cause,
    };
    node.refusals.add(node.env.now(), &refused);
}
