//! Counts produced batches for the metrics of their topic.

use ottla_env::Env;
use ottla_replica_manager::HostedTopic;

use super::{AppendOutcome, FailedAppend, ProducedBatch};
use crate::api::context::RequestContext;
use crate::node::Node;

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
            // An append without a valid batch header was a message set of magic 0 or 1, so count it as converted.
            if batch.header.is_err() {
                meters.converted.add(records);
            }
        }
        Err(_) => {
            meters.failed_produces.add(1);
            meters.bytes_rejected.add(batch.records.len());
        }
    }
}
