//! Converts keys and values between their bytes and their form in JSON. JSON passes through byte for byte: it is validated, but
//! never parsed and written again, which could change numbers.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use ottla_client::ConsumedRecord;
use ottla_http::work::{self, HttpWork, SHORT_BYTES_MAX};
pub use ottla_schema::framing::RecordPart;
use ottla_schema::framing::SchemaIdentifier;
use ottla_schema::{JsonStyle, SchemaFormat, TypedJson, framing};
use serde_json::value::RawValue;

use super::finder::SchemaName;
use super::schemas::{RecordSchemas, WriterSchema};

/// The text around a record or a header, roughly.
const TEXT_OVERHEAD_BYTES: usize = 32;

/// Takes base64 with or without its padding.
const LENIENT: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PayloadFormat {
    /// Any bytes, as base64.
    Binary,
    Json,
    /// Text in UTF-8.
    String,
    Schema(SchemaFormat),
}

impl PayloadFormat {
    pub const ALL: [PayloadFormat; 6] = [
        Self::Binary,
        Self::Json,
        Self::String,
        Self::Schema(SchemaFormat::Avro),
        Self::Schema(SchemaFormat::Protobuf),
        Self::Schema(SchemaFormat::Json),
    ];

    /// The REST proxy's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Binary => "binary",
            Self::Json => "json",
            Self::String => "string",
            Self::Schema(SchemaFormat::Avro) => "avro",
            Self::Schema(SchemaFormat::Protobuf) => "protobuf",
            Self::Schema(SchemaFormat::Json) => "jsonschema",
        }
    }

    pub fn by_name(name: &str) -> Option<PayloadFormat> {
        Self::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }
}

/// Like [`to_bytes`], within the memory for conversions. Call it inside [`HttpWork::run`].
pub async fn encode(
    work: &HttpWork,
    format: PayloadFormat,
    schema: Option<&WriterSchema>,
    json: &RawValue,
) -> Result<Bytes, String> {
    let Some(WriterSchema { parsed, .. }) = schema else { return to_bytes(format, None, json) };
    let bytes = super::room::to_encode(&work.workers, parsed, json.get().as_bytes())?;
    let _room = work.workers.room(bytes).await;
    to_bytes(format, schema, json)
}

/// The bytes for a key or value of a request. A format with schemas needs `schema`.
pub(crate) fn to_bytes(
    format: PayloadFormat,
    schema: Option<&WriterSchema>,
    json: &RawValue,
) -> Result<Bytes, String> {
    match format {
        PayloadFormat::Json => Ok(Bytes::copy_from_slice(json.get().as_bytes())),
        PayloadFormat::String => Ok(text_of(json)?.into_owned().into()),
        PayloadFormat::Binary => from_base64(&text_of(json)?),
        PayloadFormat::Schema(format) => {
            let schema = schema.ok_or("it needs a schema")?;
            let path: &[i32] = if format == SchemaFormat::Protobuf { &[0] } else { &[] };
            let payload = ottla_env::contained(|| schema.parsed.from_json(path, json.get()))
                .map_err(|panicked| panicked.to_string())?
                .map_err(|error| error.to_string())?;
            Ok(framing::frame(schema.id, format, path, &payload).into())
        }
    }
}

pub fn from_base64(text: &str) -> Result<Bytes, String> {
    LENIENT.decode(text).map(Bytes::from).map_err(|error| format!("it is not base64: {error}"))
}

fn text_of(json: &RawValue) -> Result<Cow<'_, str>, String> {
    let inner = json.get().strip_prefix('"').and_then(|text| text.strip_suffix('"'));
    match inner.ok_or("it must be a string")? {
        plain if !plain.contains('\\') => Ok(plain.into()),
        _ => serde_json::from_str::<String>(json.get())
            .map(Cow::from)
            .map_err(|error| error.to_string()),
    }
}

/// Appends bytes in a format without schemas. After an error `out` is unchanged.
pub fn write_plain(out: &mut String, format: PayloadFormat, bytes: &[u8]) -> Result<(), String> {
    match format {
        PayloadFormat::Json => {
            let json = serde_json::from_slice::<&RawValue>(bytes);
            out.push_str(json.map_err(|error| format!("it is not JSON: {error}"))?.get());
        }
        PayloadFormat::String => {
            write_text(
                out,
                std::str::from_utf8(bytes).map_err(|error| format!("it is not text: {error}"))?,
            );
        }
        PayloadFormat::Binary | PayloadFormat::Schema(_) => {
            out.push('"');
            STANDARD.encode_string(bytes, out);
            out.push('"');
        }
    }
    Ok(())
}

/// Control characters rule out text, because big-endian numbers are often valid UTF-8.
pub fn has_no_control_characters(bytes: &[u8]) -> bool {
    !bytes.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace())
}

pub fn write_text(out: &mut String, text: &str) {
    out.push_str(&serde_json::to_string(text).unwrap_or_default());
}

pub fn bytes_of(record: &ConsumedRecord, part: RecordPart) -> Option<&Bytes> {
    if part == RecordPart::Key { record.key.as_ref() } else { record.value.as_ref() }
}

/// The bytes of a record's key, value and headers.
pub fn size_of_record(record: &ConsumedRecord) -> usize {
    let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|(name, value)| name.len() + size(value));
    size(&record.key) + size(&record.value) + headers.sum::<usize>()
}

/// Whether a key or value may name a schema, by a prefix or by a header.
pub fn may_name_schema(record: &ConsumedRecord, part: RecordPart) -> bool {
    let header = if part == RecordPart::Key { framing::KEY_HEADER } else { framing::VALUE_HEADER };
    bytes_of(record, part).is_some_and(|bytes| framing::schema_id(bytes).is_some())
        || record.headers.iter().any(|(name, _)| name == header)
}

/// Whether converting these records to JSON needs a worker slot. With a schema, even a few bytes can take very long.
pub fn is_long_work<'a>(
    mut records: impl Iterator<Item = &'a ConsumedRecord>,
    uses_schemas: bool,
) -> bool {
    let mut bytes = 0;
    records.any(|one| {
        bytes += size_of_record(one) + TEXT_OVERHEAD_BYTES * (1 + one.headers.len());
        bytes > SHORT_BYTES_MAX
            || uses_schemas
                && (may_name_schema(one, RecordPart::Key)
                    || may_name_schema(one, RecordPart::Value))
    })
}

/// The maximum memory for writing bytes as JSON without a schema. A control character takes six bytes in a JSON string.
pub fn plain_memory_bytes(bytes: &[u8]) -> usize {
    bytes.len().saturating_mul(6)
}

/// The JSON of a key or value that names its schema, by a prefix or by a header. Call it inside [`HttpWork::run`].
pub async fn decode(
    schemas: &RecordSchemas,
    record: &ConsumedRecord,
    part: RecordPart,
) -> Result<(SchemaFormat, String), DecodeFault> {
    let (format, json) = decode_in(JsonStyle::Standard, schemas, record, part).await?;
    Ok((format, json.text))
}

pub async fn decode_in(
    style: JsonStyle,
    schemas: &RecordSchemas,
    record: &ConsumedRecord,
    part: RecordPart,
) -> Result<(SchemaFormat, TypedJson), DecodeFault> {
    let bytes = bytes_of(record, part).map_or(&[][..], |bytes| bytes);
    let headers = record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
    let framed = framing::unframe_any_id(part, bytes, headers).ok_or_else(|| {
        DecodeFault::Payload("it does not begin with the id of a schema".to_owned())
    })?;
    let name = match framed.identifier {
        SchemaIdentifier::Guid(guid) => SchemaName::Guid(guid),
        SchemaIdentifier::Id(id) => SchemaName::Id(id, part == RecordPart::Key),
    };
    let schema = schemas.finder.find(name, &record.topic).await;
    let schema = schema.map_err(|error| match error.status.is_server_error() {
        true => DecodeFault::Registry(error),
        false => DecodeFault::Payload(error.message),
    })?;
    let wrong = |error: ottla_schema::PayloadError| DecodeFault::Payload(error.to_string());
    let (path, payload) = framed.split(schema.format()).map_err(wrong)?;
    let _room = schemas.rooms.enter(&schema, payload).await.map_err(DecodeFault::Payload)?;
    let json =
        work::aside(true, || ottla_env::contained(|| schema.to_typed_json(style, &path, payload)))
            .map_err(|panicked| DecodeFault::Payload(panicked.to_string()))?
            .map_err(wrong)?;
    Ok((schema.format(), json))
}

pub enum DecodeFault {
    /// The bytes will never decode.
    Payload(String),
    /// The registry cannot answer at the moment.
    Registry(ottla_http::error::HttpError),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn there_and_back(format: PayloadFormat, json: &str) -> Result<String, String> {
        let bytes = to_bytes(format, None, serde_json::from_str(json).unwrap())?;
        let mut out = String::new();
        write_plain(&mut out, format, &bytes).map(|()| out)
    }

    #[test]
    fn payloads_come_back_as_they_were_sent() {
        let all_bytes = format!("\"{}\"", STANDARD.encode((0..=255).collect::<Vec<u8>>()));
        for (format, json) in [
            (PayloadFormat::Json, r#"{"b": 1.10, "a":18446744073709551617, "a":"\u00e4"}"#),
            (PayloadFormat::String, r#""a\n\"ä\"""#),
            (PayloadFormat::Binary, &all_bytes),
            (PayloadFormat::Binary, r#""""#),
        ] {
            assert_eq!(there_and_back(format, json).as_deref(), Ok(json));
        }
        assert_eq!(there_and_back(PayloadFormat::Binary, r#""\/w""#).as_deref(), Ok(r#""/w==""#));
        assert_eq!(
            there_and_back(PayloadFormat::Binary, "7"),
            Err("it must be a string".to_owned())
        );
    }
}
