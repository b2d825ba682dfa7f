//! Ottla's extension of ListOffsets that works in reverse: a client names offsets, and gets the first record at or after each, with
//! its timestamp (ADR 21).
//!
//! The request has the replica id [`TIME_ASKER`], and each offset as a negative position that Kafka does not define. So Kafka and
//! earlier releases answer with an error. A partition may be named several times. The response repeats each offset, and leaves out
//! those whose record was not found within `timeout_ms`.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::extensions::{TIME_ASKER, reflected};
use ottla_env::{Env, MonoTime};
use ottla_protocol::messages::list_offsets_request::ListOffsetsTopic;
use ottla_protocol::messages::list_offsets_response::ListOffsetsTopicResponse;
use ottla_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};

use super::context::RequestContext;
use crate::node::Node;
use crate::record_times::RecordTimes;

const TIMEOUT_MAX_MS: i32 = 1000;

pub(super) fn is_asked(context: &RequestContext, request: &ListOffsetsRequest) -> bool {
    request.replica_id == TIME_ASKER && context.version > 0
}

pub(crate) async fn answer<E: Env>(
    node: &Arc<Node<E>>,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    // This lock lets only one such request run at a time, so that the other blocking threads stay free for consumers.
    let mut known = node.record_times.lock().await;
    let limit = Duration::from_millis(request.timeout_ms.clamp(0, TIMEOUT_MAX_MS) as u64);
    let mut times = std::mem::take(&mut *known);
    let reader = Arc::clone(node);
    let deadline = node.env.now() + limit;
    let reading = node.env.run_blocking(move || {
        let topics =
            request.topics.into_iter().map(|topic| of_topic(&reader, &mut times, topic, deadline));
        (topics.collect(), times)
    });
    let (topics, times) = reading.await.unwrap_or_default();
    *known = times;
    ListOffsetsResponse { topics, ..Default::default() }
}

fn of_topic<E: Env>(
    node: &Node<E>,
    times: &mut RecordTimes,
    topic: ListOffsetsTopic,
    deadline: MonoTime,
) -> ListOffsetsTopicResponse {
    let hosted = node.partitions.topic(&topic.name);
    let partitions = topic.partitions.iter().filter_map(|asked| {
        let partition_index = asked.partition_index;
        let offset = reflected(asked.timestamp);
        let partition = hosted.as_ref()?.partition(partition_index)?;
        let next = times.find(partition, offset, || node.env.now() < deadline)?;
        Some(next.answer(partition_index, offset))
    });
    ListOffsetsTopicResponse {
        partitions: partitions.collect(),
        name: topic.name,
        ..Default::default()
    }
}
