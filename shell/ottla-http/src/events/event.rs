//! A record as the data of an event.

use std::fmt::Write as _;
use std::sync::Arc;

use ottla_broker::callers::HttpCaller;
use ottla_client::ConsumedRecord;

use crate::error::HttpResult;
use crate::records::finder::{SchemaAudience, SchemaOwners};
use crate::records::payload::{self, DecodeFault, PayloadFormat, RecordPart};
use crate::records::schemas::RecordSchemas;
use crate::started::StartedNode;

/// The format that a stream asks for. `None` takes the first that fits: a schema, JSON, text.
pub(super) type EventFormat = Option<PayloadFormat>;

#[derive(Clone)]
pub(super) struct RecordEvent {
    /// If the text was decoded with schemas of other topics: their subjects, and the event without them.
    pub(super) guarded: Option<Arc<(Vec<SchemaOwners>, RecordEvent)>>,
    pub(super) partition: i32,
    pub(super) offset: i64,
    /// Bytes of the record, for quotas.
    pub(super) size: usize,
    /// The line `data:`, and the empty line that ends the event.
    pub(super) text: Arc<str>,
}

impl RecordEvent {
    pub(super) async fn of_all(
        node: &StartedNode,
        format: EventFormat,
        records: Vec<ConsumedRecord>,
    ) -> HttpResult<Vec<RecordEvent>> {
        let (own, mut events) = (RecordSchemas::of(node)?, Vec::with_capacity(records.len()));
        let all = RecordSchemas::of(node)?.for_audience(SchemaAudience::CheckedLater);
        for record in records {
            let mut event = RecordEvent::of(&all, format, &record).await?;
            let owners = all.finder.take_used();
            if !owners.is_empty() {
                event.guarded =
                    Some(Arc::new((owners, RecordEvent::of(&own, format, &record).await?)));
            }
            events.push(event);
        }
        Ok(events)
    }

    /// The event as one caller may see it.
    pub(super) fn for_caller(&self, node: &StartedNode, caller: &HttpCaller) -> &RecordEvent {
        match self.guarded.as_deref() {
            Some((owners, bare)) if !owners.iter().all(|one| one.admit(node, caller)) => bare,
            _ => self,
        }
    }

    async fn of(
        schemas: &RecordSchemas,
        format: EventFormat,
        record: &ConsumedRecord,
    ) -> HttpResult<RecordEvent> {
        let &ConsumedRecord { ref topic, partition, offset, timestamp, .. } = record;
        let mut text = format!(
            r#"data: {{"topic":"{topic}","partition":{partition},"offset":{offset},"timestamp":{timestamp}"#
        );
        let mut size = 0;
        for part in [RecordPart::Key, RecordPart::Value] {
            text.extend([",\"", part.name(), "\":"]);
            let Some(bytes) = payload::bytes_of(record, part) else {
                text.push_str("null");
                continue;
            };
            size += bytes.len();
            let decoded = if format.is_none() {
                Some(payload::decode(schemas, record, part).await)
            } else {
                None
            };
            let used = match decoded {
                Some(Err(DecodeFault::Registry(error))) => return Err(error),
                Some(Ok((format, json))) => {
                    text.push_str(&json);
                    PayloadFormat::Schema(format)
                }
                _ => write_first(&mut text, format, bytes),
            };
            let _memory_takes_all = write!(text, r#","{}_format":"{}""#, part.name(), used.name());
        }
        text.push_str(",\"headers\":[");
        for (index, (name, value)) in record.headers.iter().enumerate() {
            size += name.len() + value.as_ref().map_or(0, |value| value.len());
            text.push_str(if index == 0 { "{\"name\":" } else { ",{\"name\":" });
            payload::write_text(&mut text, name);
            text.push_str(",\"value\":");
            match value {
                Some(value) => drop(write_first(&mut text, Some(PayloadFormat::Binary), value)),
                None => text.push_str("null"),
            }
            text.push('}');
        }
        // In JSON these two can only be white space. In an event they would end the line.
        if text.contains(['\n', '\r']) {
            text = text.replace(['\n', '\r'], " ");
        }
        text.push_str("]}\n\n");
        Ok(RecordEvent { guarded: None, partition, offset, size, text: text.into() })
    }
}

/// Writes the bytes in the first format that fits, and returns it.
fn write_first(text: &mut String, wanted: EventFormat, bytes: &[u8]) -> PayloadFormat {
    // Numbers in big-endian are often valid UTF-8.
    let is_text =
        || !bytes.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace());
    let formats = match wanted {
        Some(format) => [format; 2],
        None if is_text() => [PayloadFormat::Json, PayloadFormat::String],
        None => [PayloadFormat::Binary; 2],
    };
    let mut formats = formats.into_iter().chain([PayloadFormat::Binary]);
    formats
        .find(|format| payload::write_plain(text, *format, bytes).is_ok())
        .unwrap_or(PayloadFormat::Binary)
}
