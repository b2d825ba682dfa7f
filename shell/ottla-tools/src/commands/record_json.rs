//! Records as JSON, one per line. `produce` reads what `consume` writes.
//!
//! Keys, values and header values are strings if they are valid UTF-8. Otherwise they are in base64, in `key_base64` or
//! `value_base64`. A null value is null. A line that would lose anything on its way into a record is refused.

#[cfg(feature = "commands")]
use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use ottla_client::{ConsumedRecord, ProducerRecord};
use ottla_protocol::Str;
use ottla_protocol::records::TimestampType;
use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

#[cfg(feature = "commands")]
use super::Format;
#[cfg(feature = "commands")]
use super::decoding::DecodedPart;

/// The field of the last line of an export that lacks records.
pub(super) const EXPORT_ERROR: &str = "export_error";
/// The field of the last line of an export whose order is right only within each partition.
pub(super) const ORDER_ERROR: &str = "order_error";

pub(super) fn is_order_error(line: &[u8]) -> bool {
    line.strip_prefix(b"{\"").is_some_and(|rest| rest.starts_with(ORDER_ERROR.as_bytes()))
}

/// The maximum number of fields in a record, and of entries in its headers. Each item takes more memory than its JSON text.
const ITEMS_MAX: usize = 1_000_000;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// A consumed record, ready to be written as JSON. The fields are in alphabetical order.
#[derive(Serialize)]
pub struct RecordJson<'a> {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<HeaderJson<'a>>,
    #[serde(flatten)]
    key: BytesField<'a>,
    offset: i64,
    partition: i32,
    timestamp: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp_type: Option<&'static str>,
    topic: &'a str,
    #[serde(flatten)]
    value: BytesField<'a>,
}

#[derive(Serialize)]
struct HeaderJson<'a> {
    key: &'a str,
    #[serde(flatten)]
    value: BytesField<'a>,
}

/// One field of an object. Its name says whether it has text or base64.
struct BytesField<'a> {
    name: &'static str,
    bytes: Option<&'a [u8]>,
}

impl Serialize for BytesField<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.bytes.map(|bytes| str::from_utf8(bytes).or(Err(bytes))).transpose() {
            Ok(text) => serializer.collect_map([(self.name, text)]),
            Err(bytes) => {
                serializer.collect_map([(format!("{}_base64", self.name), BASE64.encode(bytes))])
            }
        }
    }
}

/// Converts a consumed record.
pub fn to_json(record: &ConsumedRecord) -> RecordJson<'_> {
    let headers = record.headers.iter().map(|(key, value)| HeaderJson {
        key,
        value: BytesField { name: "value", bytes: value.as_deref() },
    });
    let is_append_time = record.timestamp_type == TimestampType::LogAppendTime;
    RecordJson {
        headers: headers.collect(),
        key: BytesField { name: "key", bytes: record.key.as_deref() },
        offset: record.offset,
        partition: record.partition,
        timestamp: record.timestamp,
        timestamp_type: is_append_time.then_some("LogAppendTime"),
        topic: &record.topic,
        value: BytesField { name: "value", bytes: record.value.as_deref() },
    }
}

/// Like [`to_json`], with the JSON of a decoded key or value in its place, and its schema's id or guid beside it.
#[cfg(feature = "commands")]
pub(super) fn with_decoded(
    record: &ConsumedRecord,
    parts: &[Option<DecodedPart>; 2],
    format: Format,
) -> serde_json::Result<String> {
    // Raw values keep every digit of a number.
    let mut object: BTreeMap<String, Box<RawValue>> =
        serde_json::from_str(&serde_json::to_string(&to_json(record))?)?;
    for (name, part) in ["key", "value"].into_iter().zip(parts) {
        let Some(DecodedPart { schema, json }) = part else { continue };
        object.remove(&format!("{name}_base64"));
        object.insert(name.to_owned(), RawValue::from_string(json.text.clone())?);
        object.insert(format!("{name}_schema"), serde_json::value::to_raw_value(schema)?);
    }
    if format == Format::Json {
        serde_json::to_string_pretty(&object)
    } else {
        serde_json::to_string(&object)
    }
}

/// Parses a record to send, as `consume`, kcat or rpk write it. Its own topic is ignored, so that records of one topic
/// can be sent to another. Partition and timestamp are kept only if `keep` says so.
pub(super) fn from_json(
    line: &str,
    topic: &Str,
    keep: KeptFields,
) -> Result<ProducerRecord, String> {
    const PLAIN: &str = "to send each line as a value, leave out -i jsonl";
    let items: JsonItems<'_> = serde_json::from_str(line)
        .map_err(|error| format!("not a record in JSON: {}; {PLAIN}", fault(&error)))?;
    let mut key = None;
    let mut value = None;
    let mut headers = None;
    let mut partition = None;
    let mut timestamp = None;
    for (name, json) in items.0 {
        let name = name.ok_or_else(|| format!("a record is an object, not an array; {PLAIN}"))?;
        let is_repeated = match name.as_str() {
            "key" if keep.key_json => key.replace(take_json(json)).is_some(),
            "value" if keep.value_json => value.replace(take_json(json)).is_some(),
            "key_schema" if keep.key_json => false,
            "value_schema" if keep.value_json => false,
            "key_schema" | "value_schema" => {
                return Err(format!(
                    "{name} marks a decoded record: add --schema or --key-schema, or consume without --decode"
                ));
            }
            "key" | "key_base64" => key.replace(take_bytes(&name, json)?).is_some(),
            "value" | "value_base64" | "payload" => {
                value.replace(take_bytes(&name, json)?).is_some()
            }
            "headers" => headers.replace(take_headers(json)?).is_some(),
            "partition" if keep.partition => partition.replace(parsed(&name, json)?).is_some(),
            "timestamp" | "ts" if keep.timestamp => {
                timestamp.replace(parsed(&name, json)?).is_some()
            }
            "topic" | "partition" | "offset" | "timestamp" | "timestamp_type" | "ts" | "tstype"
            | "broker" => false,
            EXPORT_ERROR => return Err("the export has failed, so records are missing".to_owned()),
            ORDER_ERROR => return Err(
                "the export has failed, and may have outdated values; export with --last-by-key, or add --keep-partition and \
                 --keep-timestamp"
                    .to_owned(),
            ),
            _ => return Err(format!("a record has no field \"{name:.60}\"; {PLAIN}")),
        };
        if is_repeated {
            return Err(format!("{name} repeats an earlier field"));
        }
    }
    Ok(ProducerRecord {
        topic: topic.clone(),
        partition: partition.flatten(),
        key: key.flatten(),
        value: value.ok_or(r#"the record has no value; write "value":null for a tombstone"#)?,
        headers: headers.unwrap_or_default(),
        timestamp: timestamp.flatten(),
    })
}

/// Returns the name of a field in the line that [`from_json`] ignores, so that the user can be warned: the line may be meant as a
/// value that happens to have a field `value`. A line with both a partition and an offset is a consumer's output, and gives `None`.
#[cfg(feature = "commands")]
pub(super) fn unused_field(line: &str, keep: KeptFields) -> Option<String> {
    let items: JsonItems<'_> = serde_json::from_str(line).ok()?;
    let names = Vec::from_iter(items.0.into_iter().filter_map(|(name, _)| name));
    let is_unused = |name: &String| match name.as_str() {
        "partition" => !keep.partition,
        "timestamp" | "ts" => !keep.timestamp,
        name => matches!(name, "topic" | "offset" | "timestamp_type" | "tstype" | "broker"),
    };
    let has_place = ["partition", "offset"].iter().all(|name| names.iter().any(|own| own == name));
    names.into_iter().find(is_unused).filter(|_| !has_place)
}

/// Says which optional fields of an input line are kept in the record, and in which form.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct KeptFields {
    pub(super) partition: bool,
    pub(super) timestamp: bool,
    /// Whether the key is kept as JSON text, because a schema will encode it. A string then keeps its quotes.
    pub(super) key_json: bool,
    pub(super) value_json: bool,
}

fn take_json(json: &RawValue) -> Option<Bytes> {
    (json.get() != "null").then(|| Bytes::copy_from_slice(json.get().as_bytes()))
}

/// Converts the JSON of a key or value to bytes. A string gives its content. Other JSON, as in `{"value": {...}}`, is kept byte for
/// byte.
fn take_bytes(name: &str, json: &RawValue) -> Result<Option<Bytes>, String> {
    Ok(Some(match json.get() {
        "null" => return Ok(None),
        _ if name.ends_with("_base64") => {
            let decoded = BASE64.decode(parsed::<String>(name, json)?);
            decoded.map_err(|_| format!("{name} is not base64"))?.into()
        }
        text if text.starts_with('"') => parsed::<String>(name, json)?.into(),
        text => Bytes::copy_from_slice(text.as_bytes()),
    }))
}

/// Takes `[{"key":"a","value":"b"}]`, `{"a":"b"}` and kcat's `["a","b"]`.
fn take_headers(json: &RawValue) -> Result<Vec<(Str, Option<Bytes>)>, String> {
    let items: Option<JsonItems<'_>> = parsed("headers", json)?;
    let mut items = items.into_iter().flat_map(|items| items.0);
    let mut headers = Vec::new();
    while let Some((name, json)) = items.next() {
        let (key, value) = match name {
            Some(key) => (key, take_bytes("a header", json)?),
            None if json.get().starts_with('{') => take_header(json)?,
            None => {
                let (_, value) = items.next().ok_or("the last header has no value")?;
                (parsed("the key of a header", json)?, take_bytes("a header", value)?)
            }
        };
        headers.push((Str::from(key), value));
    }
    Ok(headers)
}

fn take_header(json: &RawValue) -> Result<(String, Option<Bytes>), String> {
    const SHAPE: &str = "a header in a list has one key and one value";
    let mut key = None;
    let mut value = None;
    for (name, json) in parsed::<JsonItems<'_>>("a header", json)?.0 {
        match name.as_deref() {
            Some("key") if key.is_none() => key = Some(parsed("the key of a header", json)?),
            Some(name @ ("value" | "value_base64")) if value.is_none() => {
                value = Some(take_bytes(name, json)?)
            }
            _ => return Err(SHAPE.to_owned()),
        }
    }
    Ok((key.ok_or(SHAPE)?, value.flatten()))
}

fn parsed<'a, T: Deserialize<'a>>(name: &str, json: &'a RawValue) -> Result<T, String> {
    serde_json::from_str(json.get()).map_err(|error| format!("{name}: {}", fault(&error)))
}

/// Formats a JSON error for the user. It removes "line 1", because the parser sees only one line of the input, and it shortens the
/// text, because the parser may quote a long input.
fn fault(error: &serde_json::Error) -> String {
    format!("{:.200}", error.to_string().replace(" at line 1 column", " at column"))
}

/// The fields of a JSON object, or the elements of an array, which have no names. They are unparsed and in their original order,
/// and duplicate names are kept.
struct JsonItems<'a>(Vec<(Option<String>, &'a RawValue)>);

impl<'a> Deserialize<'a> for JsonItems<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonItems(Vec::new()))
    }
}

impl<'a> JsonItems<'a> {
    fn push<E: de::Error>(&mut self, name: Option<String>, json: &'a RawValue) -> Result<(), E> {
        if self.0.len() == ITEMS_MAX {
            return Err(E::custom(format!("more than {ITEMS_MAX} entries")));
        }
        self.0.push((name, json));
        Ok(())
    }
}

impl<'a> Visitor<'a> for JsonItems<'a> {
    type Value = Self;

    fn expecting(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut fields: A) -> Result<Self, A::Error> {
        while let Some((name, json)) = fields.next_entry()? {
            self.push(Some(name), json)?;
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut elements: A) -> Result<Self, A::Error> {
        while let Some(json) = elements.next_element()? {
            self.push(None, json)?;
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests;
