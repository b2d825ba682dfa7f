//! Reads from the request for an event stream which partitions the stream covers, and at which offsets it begins.

use std::collections::BTreeSet;

use ottla_client::{Admin, Isolation, OffsetSpec, TopicPartition};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::payload::PayloadFormat;
use ottla_http_records::topics::FoundTopic;

use super::position::{self, StreamOffsets};
use crate::time_text;

/// The maximum number of partitions in a stream. Each event's id has the position in all of them, and a client must send that id
/// back in a request header.
pub(super) const PARTITIONS_MAX: usize = 500;
/// The value of `from` that asks for the last record of each key. A topic that is not compacted then begins at its end.
pub(super) const STATE: &str = "state";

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

pub(super) async fn offsets(
    call: &HttpCall,
    partitions: &[TopicPartition],
    topic: &FoundTopic,
) -> HttpResult<StreamOffsets> {
    let admin = Admin::new(call.client()?);
    let list = async |spec: OffsetSpec, isolation: Isolation| {
        let wanted: Vec<_> = partitions.iter().map(|one| (one.clone(), spec)).collect();
        let found = admin.list_offsets(&wanted, isolation).await?;
        HttpResult::Ok(
            found
                .iter()
                .map(|(one, found)| (one.partition, found.offset))
                .collect::<StreamOffsets>(),
        )
    };
    let resumed = call.header("last-event-id").filter(|id| !id.is_empty());
    let from = resumed.map(str::to_owned).or_else(|| call.queries("from").next());
    let time = call.queries("time").next().filter(|_| resumed.is_none());
    match (from.as_deref(), time) {
        (Some(_), Some(_)) => Err(HttpError::new(400, "send either from or time, not both")),
        (None | Some("latest" | STATE), None) => {
            list(OffsetSpec::Latest, Isolation::ReadCommitted).await
        }
        (Some("earliest"), None) => list(OffsetSpec::Earliest, Isolation::ReadCommitted).await,
        (None, Some(time)) => {
            let millis = time.parse().ok().filter(|millis| *millis >= 0);
            let millis = millis
                .map_or_else(|| time_text::read(&time), Ok)
                .map_err(|fault| HttpError::new(400, fault))?;
            // List the end offsets first, so that a record that arrives between the two requests is not skipped.
            let mut offsets = list(OffsetSpec::Latest, Isolation::ReadCommitted).await?;
            let found = list(OffsetSpec::Timestamp(millis), Isolation::ReadCommitted).await?;
            offsets.extend(found.into_iter().filter(|(_, offset)| *offset >= 0));
            Ok(offsets)
        }
        (Some(id), None) => {
            let wrong = || {
                HttpError::new(
                    400,
                    format!(
                        "{id:?} is not a position; use latest, earliest, state, or PARTITION:OFFSET,…"
                    ),
                )
            };
            let positions: Option<Vec<_>> = id.split(';').map(position::read_id).collect();
            let positions = positions.ok_or_else(wrong)?;
            if call.parameter("topic").is_empty() && positions.iter().any(|(id, _)| id.is_none()) {
                return Err(HttpError::new(400, "with topics, from takes only the id of an event"));
            }
            let own = positions.into_iter().find(|(id, _)| id.is_none_or(|id| id == topic.id));
            let mut offsets = list(OffsetSpec::Earliest, Isolation::ReadCommitted).await?;
            // If the position has no entry for this topic id, the topic was created again, and the caller gets it from the
            // beginning.
            if let Some((_, named)) = own {
                for (partition, end) in list(OffsetSpec::Latest, Isolation::ReadUncommitted).await?
                {
                    let Some(&offset) = named.get(&partition) else { continue };
                    if offset > end {
                        return Err(HttpError::new(
                            400,
                            format!("partition {partition} ends at offset {end}, before {offset}"),
                        ));
                    }
                    offsets.insert(partition, offset);
                }
            }
            Ok(offsets)
        }
    }
}
