//! The record filter of one event stream. All streams of a topic share their events, so an event also carries the copy of its
//! record on which each stream evaluates its own filter.

use bytes::Bytes;
use ottla_client::ConsumedRecord;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::payload::{self, DecodeFault, RecordPart};
use ottla_http_records::schemas::RecordSchemas;
use ottla_protocol::Str;
use ottla_schema::{JsonStyle, TypedJson};
use ottla_table::filter::{FilterFailures, FilterVerdict, RecordFilter};
use ottla_table::{PartView, RecordView};
use serde_json::json;

/// The record as a filter sees it. It is a copy, so that it does not keep its batch in memory. The event's text cannot be used
/// instead: it has the REST proxy's JSON style, but a filter must see the same values as in the console.
pub(super) struct FilteredRecord {
    place: (i32, i64, i64),
    parts: [FilteredPart; 2],
    headers: Vec<(Box<[u8]>, Option<Bytes>)>,
    pub(super) bytes: usize,
}

enum FilteredPart {
    Stored(Option<Bytes>),
    Decoded(TypedJson),
}

/// The memory of a header beside its name and its value.
const HEADER_BYTES: usize = size_of::<(Box<[u8]>, Option<Bytes>)>();

impl FilteredRecord {
    /// Copies a record and decodes its key and value. Call it inside `HttpWork::run`.
    pub(super) async fn of(
        schemas: &RecordSchemas,
        record: &ConsumedRecord,
        has_number_key: bool,
    ) -> HttpResult<Self> {
        let copy = |bytes: Option<&Bytes>| bytes.map(|bytes| Bytes::copy_from_slice(bytes));
        let mut parts = [FilteredPart::Stored(None), FilteredPart::Stored(None)];
        let mut bytes = payload::size_of_record(record) + HEADER_BYTES * record.headers.len();
        for (slot, part) in parts.iter_mut().zip([RecordPart::Key, RecordPart::Value]) {
            let Some(stored) = payload::bytes_of(record, part) else { continue };
            if has_number_key && part == RecordPart::Key {
                *slot = FilteredPart::Stored(copy(Some(stored)));
                continue;
            }
            *slot = match payload::decode_in(JsonStyle::Plain, schemas, record, part).await {
                Ok((_, json)) => {
                    bytes += json.memory_bytes();
                    FilteredPart::Decoded(json)
                }
                Err(DecodeFault::Payload(_)) => FilteredPart::Stored(copy(Some(stored))),
                Err(DecodeFault::Registry(error)) => return Err(error),
            };
        }
        let headers = record
            .headers
            .iter()
            .map(|(name, value)| (name.as_bytes().into(), copy(value.as_ref())));
        let place = (record.partition, record.offset, record.timestamp);
        Ok(FilteredRecord { place, parts, headers: headers.collect(), bytes })
    }
}

pub(crate) struct StreamFilter {
    /// The topic's name. It is set only if the stream has several topics.
    topic: Option<Str>,
    filter: RecordFilter,
    /// The filter's failures since the stream began. `reported` has the counts that were last sent to the client.
    misses: FilterFailures,
    reported: FilterFailures,
    first_eval_error: Option<String>,
}

impl StreamFilter {
    pub(crate) fn new(filter: RecordFilter, topic: Option<Str>) -> StreamFilter {
        let (misses, reported) = Default::default();
        StreamFilter { topic, filter, misses, reported, first_eval_error: None }
    }

    pub(super) fn passes(&mut self, record: &FilteredRecord) -> HttpResult<bool> {
        let headers: Vec<_> =
            record.headers.iter().map(|(name, value)| (&**name, value.as_deref())).collect();
        let [key, value] = record.parts.each_ref().map(|part| match part {
            FilteredPart::Stored(bytes) => PartView::new(bytes.as_deref(), None),
            FilteredPart::Decoded(json) => PartView::Decoded(json),
        });
        let (partition, offset, timestamp) = record.place;
        let view =
            RecordView { topic: "", partition, offset, timestamp, key, value, headers: &headers };
        let verdict = ottla_env::contained(|| self.filter.judge(&view))
            .unwrap_or_else(|panic| Err(panic.to_string()));
        let verdict = verdict.map_err(|refusal| HttpError::new(422, refusal))?;
        self.misses.count(&verdict);
        if let FilterVerdict::EvalError(reason) = &verdict {
            self.first_eval_error.get_or_insert_with(|| {
                format!("offset {offset} of partition {partition}: {reason}")
            });
        }
        Ok(verdict == FilterVerdict::Match)
    }

    /// The numbers of records on which the filter could not be evaluated.
    pub(crate) fn counts(&self) -> serde_json::Value {
        let FilterFailures { lacking, unfit } = self.misses;
        let mut counts =
            json!({"lacking": lacking, "unfit": unfit, "first_unfit": self.first_eval_error});
        if let Some(topic) = &self.topic {
            counts["topic"] = topic.as_str().into();
        }
        counts
    }

    /// The event `unmatched`, if its counts have changed.
    pub(super) fn changed_counts_event(&mut self) -> Option<String> {
        let has_changed = std::mem::replace(&mut self.reported, self.misses) != self.misses;
        has_changed.then(|| format!("event: unmatched\ndata: {}\n\n", self.counts()))
    }
}
