//! Reads from the request for an event stream which partitions the stream covers, and at which offsets it begins.

use std::collections::BTreeSet;

use ottla_client::copying::walk::offsets;
use ottla_client::{Isolation, OffsetSpec, TopicPartition};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::payload::PayloadFormat;
use ottla_http_records::topics::FoundTopic;
use ottla_trees::CollectTree;

use super::packed_offsets;
use super::position::{StreamOffsets, StreamPosition};
use super::truncation;
use crate::time_text;

/// The maximum number of partitions in a stream. Each event's id has the position in all of them, and a client must send that id
/// back in a request header.
pub(super) const PARTITIONS_MAX: usize = 500;
/// The value of `from` that asks for the last record of each key. A topic that is not compacted then begins at its end.
const STATE: &str = "state";

pub(super) fn wants_state(call: &HttpCall) -> bool {
    call.queries("from").next().as_deref() == Some(STATE)
}

pub(crate) fn format(call: &HttpCall) -> HttpResult<Option<PayloadFormat>> {
    let Some(name) = call.queries("format").next().filter(|name| name != "auto") else {
        return Ok(None);
    };
    let format =
        PayloadFormat::by_name(&name).filter(|format| !matches!(format, PayloadFormat::Schema(_)));
    format
        .map(Some)
        .ok_or_else(|| HttpError::new(400, "format must be auto, json, string or binary"))
}

/// `None` stands for all partitions, including later ones.
pub(super) fn named_partitions(
    call: &HttpCall,
    topic: &FoundTopic,
) -> HttpResult<Option<BTreeSet<i32>>> {
    let mut chosen = BTreeSet::new();
    for text in call.queries("partition") {
        for number in text.split(',') {
            let wrong =
                |_| HttpError::new(400, format!("{number:?} is not the number of a partition"));
            chosen.insert(topic.partition(number.parse().map_err(wrong)?)?.partition);
        }
    }
    Ok(if chosen.is_empty() { None } else { Some(chosen) })
}

/// Like [`named_partitions`], for a stream whose events have ids.
pub(super) fn chosen(call: &HttpCall, topic: &FoundTopic) -> HttpResult<Option<BTreeSet<i32>>> {
    let chosen = named_partitions(call, topic)?;
    let count = chosen.as_ref().map_or(topic.partitions.unsigned_abs() as usize, BTreeSet::len);
    if count > PARTITIONS_MAX {
        return Err(HttpError::new(
            400,
            format!(
                "a stream has at most {PARTITIONS_MAX} partitions; choose some with partition="
            ),
        ));
    }
    Ok(chosen)
}

/// The position at which a stream begins.
pub(super) struct StreamStart {
    pub(super) position: StreamPosition,
    /// The partitions that were truncated below the position, each with the offset at which the stream must go on.
    pub(super) truncated: StreamOffsets,
}

pub(super) async fn find(
    call: &HttpCall,
    partitions: &[TopicPartition],
    topic: &FoundTopic,
) -> HttpResult<StreamStart> {
    let committed = |spec| list(call, partitions, spec, Isolation::ReadCommitted);
    let resumed = call.header("last-event-id").filter(|id| !id.is_empty());
    let from = resumed.map(str::to_owned).or_else(|| call.queries("from").next());
    let time = call.queries("time").next().filter(|_| resumed.is_none());
    let mut start = match (from.as_deref(), time) {
        (Some(_), Some(_)) => {
            return Err(HttpError::new(400, "send either from or time, not both"));
        }
        (None | Some("latest" | STATE), None) => {
            start_at(committed(OffsetSpec::Latest).await?, None)
        }
        (Some("earliest"), None) => start_at(committed(OffsetSpec::Earliest).await?, Some(0)),
        (None, Some(time)) => {
            let millis = time.parse().ok().filter(|millis| *millis >= 0);
            let millis = millis
                .map_or_else(|| time_text::read(&time), Ok)
                .map_err(|fault| HttpError::new(400, fault))?;
            // List the end offsets first, so that a record that arrives between the two requests is not skipped.
            let mut offsets = committed(OffsetSpec::Latest).await?;
            let found = committed(OffsetSpec::Timestamp(millis)).await?;
            offsets.extend(found.into_iter().filter(|(_, offset)| *offset >= 0));
            start_at(offsets, None)
        }
        (Some(id), None) => Box::pin(resume(call, partitions, topic, id)).await?,
    };
    if start.position.newest_ms.is_none() {
        start.position.newest_ms = truncation::newest_ms(call, partitions).await;
    }
    Ok(start)
}

fn start_at(offsets: StreamOffsets, newest_ms: Option<i64>) -> StreamStart {
    StreamStart {
        position: StreamPosition { offsets, newest_ms, last: None },
        truncated: StreamOffsets::new(),
    }
}

/// Begins at the id of an event, or at offsets that the caller has chosen.
async fn resume(
    call: &HttpCall,
    partitions: &[TopicPartition],
    topic: &FoundTopic,
    id: &str,
) -> HttpResult<StreamStart> {
    let wrong = || {
        let text =
            format!("{id:?} is not a position; use latest, earliest, state, or PARTITION:OFFSET,…");
        HttpError::new(400, text)
    };
    if packed_offsets::has_too_many(id) {
        return Err(wrong());
    }
    let positions: Option<Vec<_>> = id.split(';').map(StreamPosition::read).collect();
    let positions = positions.ok_or_else(wrong)?;
    if call.parameter("topic").is_empty() && positions.iter().any(|(id, _)| id.is_none()) {
        return Err(HttpError::new(400, "with topics, from takes only the id of an event"));
    }
    let own = positions.into_iter().find(|(id, _)| id.is_none_or(|id| id == topic.id));
    let starts = list(call, partitions, OffsetSpec::Earliest, Isolation::ReadCommitted).await?;
    // If the position has no entry for this topic id, the topic was created again, and the caller gets it from the beginning.
    let Some((topic_id, mut position)) = own else { return Ok(start_at(starts, Some(0))) };
    let named = std::mem::replace(&mut position.offsets, starts.clone());
    position
        .offsets
        .extend(named.into_iter().filter(|(partition, _)| starts.contains_key(partition)));
    let ends = list(call, partitions, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
    let truncated = truncation::find(call, partitions, &position, &starts, &ends).await?;
    if let (None, Some((partition, end))) = (topic_id, truncated.first_key_value()) {
        let offset = position.offsets[partition];
        return Err(HttpError::new(
            400,
            format!("partition {partition} ends at offset {end}, before {offset}"),
        ));
    }
    Ok(StreamStart { position, truncated })
}

async fn list(
    call: &HttpCall,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: Isolation,
) -> HttpResult<StreamOffsets> {
    let found = offsets(&call.client()?, partitions, spec, isolation).await?;
    Ok(found.into_iter().map(|(one, offset)| (one.partition, offset)).collect_map())
}
