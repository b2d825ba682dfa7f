//! Formats a Kafka record as the data of a server-sent event.

use std::fmt::Write as _;
use std::sync::Arc;

use ottla_broker::callers::HttpCaller;
use ottla_client::ConsumedRecord;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::memory::{HeldMemory, HttpMemory};
use ottla_http::started::StartedNode;
use ottla_http::work::HttpWork;
use ottla_http_records::finder::{SchemaAudience, SchemaOwners};
use ottla_http_records::key_text;
use ottla_http_records::payload::{self, DecodeFault, PayloadFormat, RecordPart};
use ottla_http_records::schemas::RecordSchemas;
use ottla_http_records::views::ViewRecord;
use ottla_protocol::records::RecordFingerprint;

use super::filter::{FilteredRecord, StreamFilter};

/// An event of this size reserves its own memory. Smaller events are accounted for by the buffer that holds them.
pub(super) const LARGE_EVENT_BYTES: usize = 64 << 10;
const USUAL_EVENT_BYTES: usize = 512;

/// The options that decide the text of an event. Streams with equal options share their events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EventFormat {
    /// The format that the client has asked for. With `None`, the first that fits is used: a schema, JSON, or text.
    pub(crate) wanted: Option<PayloadFormat>,
    pub(crate) is_filtered: bool,
    /// If set, a key is not treated as JSON unless the client asks for that format. As JSON numbers, `1.1` and `1.10` would become
    /// the same key in the client's map.
    pub(crate) has_exact_keys: bool,
}

impl EventFormat {
    pub(crate) fn uses_schemas(self) -> bool {
        self.wanted.is_none() || self.is_filtered
    }
}

#[derive(Clone)]
pub(crate) struct RecordEvent {
    /// Set if the record was decoded with schemas that belong to other topics. It holds the subjects of those schemas, and a
    /// version of the event that does not use them, for callers who may not see those subjects.
    pub(super) guarded: Option<Arc<(Vec<SchemaOwners>, RecordEvent)>>,
    pub(crate) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) fingerprint: RecordFingerprint,
    /// Bytes of the record, for quotas.
    pub(super) size: usize,
    /// The event's `data:` line, followed by the empty line that ends the event.
    pub(super) text: Arc<str>,
    /// A copy of the record for evaluating filters. It is set only for streams with a filter.
    pub(super) record: Option<Arc<FilteredRecord>>,
    /// The memory reservation of a large event. It lasts as long as any stream holds the event.
    pub(super) memory: Option<Arc<HeldMemory>>,
}

/// Makes the events for the records of one poll.
pub(crate) struct EventBuilder {
    all: RecordSchemas,
    own: RecordSchemas,
    format: EventFormat,
    bytes_max: usize,
    memory: Arc<HttpMemory>,
}

impl EventBuilder {
    pub(crate) fn new(node: &StartedNode, format: EventFormat) -> HttpResult<EventBuilder> {
        let bytes_max = node.memory.limit_bytes / 4;
        let all = RecordSchemas::of(node)?.for_audience(SchemaAudience::CheckedLater);
        Ok(EventBuilder {
            all,
            own: RecordSchemas::of(node)?,
            format,
            bytes_max,
            memory: Arc::clone(&node.memory),
        })
    }

    /// Builds the event for a record. Call it inside [`HttpWork::run`].
    pub(super) async fn make(
        &self,
        work: &HttpWork,
        record: &ConsumedRecord,
    ) -> HttpResult<RecordEvent> {
        // The text form may need the registry, which a stream with a fixed format must not wait for.
        let Some(key) = record.key.as_ref() else {
            return self.make_with(work, record, None).await;
        };
        let text = match self.format.uses_schemas() {
            true => {
                Some(key_text::shown(key, key_text::of_record(&self.own, record).await?.as_deref()))
            }
            false => None,
        };
        self.make_with(work, record, text.as_deref()).await
    }

    async fn make_with(
        &self,
        work: &HttpWork,
        record: &ConsumedRecord,
        key_text: Option<&str>,
    ) -> HttpResult<RecordEvent> {
        let form = (self.format, self.bytes_max);
        let made = RecordEvent::of((work, &self.all), form, record, key_text).await;
        let owners = self.all.finder.take_used();
        let mut event = made?;
        if !owners.is_empty() {
            let bare = RecordEvent::of((work, &self.own), form, record, key_text).await?;
            event.guarded = Some(Arc::new((owners, bare)));
        }
        Ok(event)
    }

    /// Like [`Self::make`], for a record of a view. A large event gets its memory at once, or fails.
    pub(crate) async fn make_counted(
        &self,
        work: &HttpWork,
        ViewRecord { record, key_text }: &ViewRecord,
    ) -> HttpResult<RecordEvent> {
        let mut event = self.make_with(work, record, Some(key_text)).await?;
        if event.bytes() >= LARGE_EVENT_BYTES {
            event.memory = Some(Arc::new(self.memory.hold(event.bytes())?));
        }
        Ok(event)
    }
}

impl RecordEvent {
    /// Returns this event, or its undecoded version if the caller may not see one of the schemas that it was decoded with.
    pub(crate) fn for_caller(&self, node: &StartedNode, caller: &HttpCaller) -> &RecordEvent {
        match self.guarded.as_deref() {
            Some((owners, bare)) if !owners.iter().all(|one| one.admit(node, caller)) => bare,
            _ => self,
        }
    }

    /// The record as a JSON object, without the frame of the event.
    pub(crate) fn json(&self) -> &str {
        self.text.trim_start_matches("data: ").trim_end()
    }

    pub(crate) fn passes(&self, filter: Option<&mut StreamFilter>) -> HttpResult<bool> {
        match filter.zip(self.record.as_ref()) {
            Some((filter, record)) => filter.passes(record),
            None => Ok(true),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.text.len() + self.record.as_ref().map_or(0, |record| record.bytes)
    }

    /// The bytes that this event has not reserved itself, so that its holder must account for them.
    pub(super) fn uncounted_bytes(&self) -> usize {
        let bare = self.guarded.as_ref().map_or(0, |guarded| guarded.1.bytes());
        bare + if self.memory.is_some() { 0 } else { self.bytes() }
    }

    /// A key or value whose JSON is too large for an event comes without its schema.
    async fn of(
        (work, schemas): (&HttpWork, &RecordSchemas),
        (EventFormat { wanted: format, is_filtered, has_exact_keys }, bytes_max): (
            EventFormat,
            usize,
        ),
        record: &ConsumedRecord,
        key_text: Option<&str>,
    ) -> HttpResult<RecordEvent> {
        let &ConsumedRecord { ref topic, partition, offset, timestamp, .. } = record;
        let mut text = String::with_capacity(USUAL_EVENT_BYTES);
        let _memory_takes_all = write!(
            text,
            r#"data: {{"topic":"{topic}","partition":{partition},"offset":{offset},"timestamp":{timestamp}"#
        );
        let size = payload::size_of_record(record);
        let too_large = || {
            let mib = bytes_max >> 20;
            let advice = "raise ottla.memory.budget, or begin behind it";
            let place = format!("offset {offset} of partition {partition}");
            HttpError::new(422, format!("the event for {place} has more than {mib} MiB; {advice}"))
        };
        if size > bytes_max {
            return Err(too_large());
        }
        let has_number_key = record
            .key
            .as_ref()
            .zip(key_text)
            .is_some_and(|(key, text)| key_text::shows_number(key, text));
        for part in [RecordPart::Key, RecordPart::Value] {
            text.extend([",\"", part.name(), "\":"]);
            let Some(bytes) = payload::bytes_of(record, part) else {
                text.push_str("null");
                continue;
            };
            let decoded = if format.is_none()
                && payload::may_name_schema(record, part)
                && !(has_number_key && part == RecordPart::Key)
            {
                Some(Box::pin(payload::decode(schemas, record, part)).await)
            } else {
                None
            };
            let used = match decoded {
                Some(Err(DecodeFault::Registry(error))) => return Err(error),
                Some(Ok((format, json))) if text.len() + json.len() < bytes_max => {
                    text.push_str(&json);
                    PayloadFormat::Schema(format)
                }
                unfit => {
                    drop(unfit);
                    let _room = work.workers.room(payload::plain_memory_bytes(bytes)).await;
                    let may_be_json = !has_exact_keys || part == RecordPart::Value;
                    write_first(&mut text, format, may_be_json, bytes)
                }
            };
            text.extend([",\"", part.name(), "_format\":\"", used.name(), "\""]);
        }
        text.push_str(",\"headers\":[");
        write_headers(&mut text, record);
        text.push(']');
        if let Some(key_text) = key_text {
            text.push_str(",\"key_text\":");
            payload::write_text(&mut text, key_text);
        }
        // In JSON, line breaks can only be white space. In a server-sent event they would end the data line.
        if text.contains('\n') || text.contains('\r') {
            text = text.replace(['\n', '\r'], " ");
        }
        text.push_str("}\n\n");
        // Allow a quarter more than the limit, so that the format names and the headers fit beside a value of the maximum size.
        if text.len() > bytes_max + bytes_max / 4 {
            return Err(too_large());
        }
        let filtered = if is_filtered {
            Some(Box::pin(FilteredRecord::of(schemas, record, has_number_key)).await?)
        } else {
            None
        };
        if filtered.as_ref().is_some_and(|filtered| filtered.bytes > bytes_max) {
            return Err(too_large());
        }
        let text = text.into();
        let fingerprint = record.fingerprint();
        let record = filtered.map(Arc::new);
        Ok(RecordEvent {
            guarded: None,
            partition,
            offset,
            timestamp,
            fingerprint,
            size,
            text,
            record,
            memory: None,
        })
    }
}

fn write_headers(text: &mut String, record: &ConsumedRecord) {
    for (index, (name, value)) in record.headers.iter().enumerate() {
        text.push_str(if index == 0 { "{\"name\":" } else { ",{\"name\":" });
        payload::write_text(text, name);
        text.push_str(",\"value\":");
        match value {
            Some(value) => drop(write_first(text, Some(PayloadFormat::Binary), false, value)),
            None => text.push_str("null"),
        }
        text.push('}');
    }
}

/// Writes the bytes in the first format that fits, and returns it.
fn write_first(
    text: &mut String,
    wanted: Option<PayloadFormat>,
    may_be_json: bool,
    bytes: &[u8],
) -> PayloadFormat {
    let is_text = || payload::has_no_control_characters(bytes);
    let formats = match wanted {
        Some(format) => [format; 2],
        None if may_be_json && is_text() => [PayloadFormat::Json, PayloadFormat::String],
        None if !may_be_json && is_text() => [PayloadFormat::String; 2],
        None => [PayloadFormat::Binary; 2],
    };
    let mut formats = formats.into_iter().chain([PayloadFormat::Binary]);
    formats
        .find(|format| payload::write_plain(text, *format, bytes).is_ok())
        .unwrap_or(PayloadFormat::Binary)
}
