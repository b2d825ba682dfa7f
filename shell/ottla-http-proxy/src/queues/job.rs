//! Writes a job (an acquired record of a queue) as JSON.

use std::fmt::Write as _;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;

use ottla_client::ConsumedRecord;
use ottla_http_records::payload::{self, DecodeFault, PayloadFormat, RecordPart};
use ottla_http_records::schemas::RecordSchemas;

use super::callers::LacksSchema;
use super::job_id::JobId;

/// The output format, which is the same for all jobs of one response.
pub(super) struct JobForm {
    pub(super) schemas: RecordSchemas,
    /// The format that the client has asked for. With `None`, the first that fits is used: a schema, JSON, or text.
    pub(super) format: Option<PayloadFormat>,
    pub(super) delivery_limit: i32,
    /// The first error of the schema registry for a key, and for a value. After an error the request does not ask again, because
    /// each attempt may take seconds.
    pub(super) faults: [OnceLock<String>; 2],
    pub(super) lacks_schema: LacksSchema,
}

/// A value whose JSON is larger than this is returned undecoded, because it might never fit into a response.
const DECODED_BYTES_MAX: usize = 16 << 20;

impl JobForm {
    /// A job is acquired before its bytes are known, and releasing it uses up a delivery attempt. If requests failed while the
    /// registry is down, jobs would reach their delivery limit without any worker having seen them. So a key or value whose schema
    /// cannot be found is returned undecoded, with the reason. After such a value, requests acquire nothing until the registry is
    /// back.
    pub(super) async fn write(&self, text: &mut String, id: JobId, record: &ConsumedRecord) {
        let ConsumedRecord { topic, partition, offset, timestamp, .. } = record;
        let delivery = id.delivery;
        let is_last = i32::from(id.delivery) >= self.delivery_limit;
        let _memory_takes_all = write!(
            text,
            r#"{{"id":"{id}","topic":"{topic}","partition":{partition},"offset":{offset},"timestamp":{timestamp},"delivery":{delivery},"last_delivery":{is_last}"#
        );
        for part in [RecordPart::Key, RecordPart::Value] {
            text.extend([",\"", part.name(), "\":"]);
            let Some(bytes) = payload::bytes_of(record, part) else {
                text.push_str("null");
                continue;
            };
            let fault = &self.faults[usize::from(part == RecordPart::Value)];
            let decoded = match self.format {
                None if fault.get().is_none() => {
                    Some(payload::decode(&self.schemas, record, part).await)
                }
                _ => None,
            };
            if let Some(Err(DecodeFault::Registry(error))) = &decoded {
                fault.get_or_init(|| error.message.clone());
                self.lacks_schema.fetch_or(part == RecordPart::Value, Relaxed);
            }
            let used = match decoded {
                Some(Ok((format, json))) if json.len() <= DECODED_BYTES_MAX => {
                    text.push_str(&json);
                    PayloadFormat::Schema(format)
                }
                _ => write_fitting(text, self.format, bytes),
            };
            text.extend([",\"", part.name(), "_format\":\"", used.name(), "\""]);
            if let Some(reason) = fault.get().filter(|_| used == PayloadFormat::Binary) {
                text.extend([",\"", part.name(), "_error\":"]);
                payload::write_text(text, reason);
            }
        }
        text.push_str(",\"headers\":[");
        for (index, (name, value)) in record.headers.iter().enumerate() {
            text.push_str(if index == 0 { "{\"name\":" } else { ",{\"name\":" });
            payload::write_text(text, name);
            text.push_str(",\"value\":");
            match value {
                Some(value) => drop(write_fitting(text, Some(PayloadFormat::Binary), value)),
                None => text.push_str("null"),
            }
            text.push('}');
        }
        text.push_str("]}");
    }
}

/// Returns the format. Bytes that do not fit the wanted one come as base64, so that the worker can reject their job.
fn write_fitting(text: &mut String, wanted: Option<PayloadFormat>, bytes: &[u8]) -> PayloadFormat {
    let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    let formats: &[PayloadFormat] = match &wanted {
        Some(format) => std::slice::from_ref(format),
        None if bytes.iter().any(is_binary) => &[],
        None => &[PayloadFormat::Json, PayloadFormat::String],
    };
    let mut formats = formats.iter().copied().chain([PayloadFormat::Binary]);
    formats
        .find(|format| payload::write_plain(text, *format, bytes).is_ok())
        .unwrap_or(PayloadFormat::Binary)
}
