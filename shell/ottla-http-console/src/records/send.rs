//! Produces the records that a user has typed into the console's form, and builds the `ottla produce` command that does the same.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_client::{Delivered, Producer, ProducerOptions, ProducerRecord};
use ottla_console::command::ShellCommand;
use ottla_console::payload;
use ottla_console::shown::counted;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::request_body;
use ottla_http::work::HttpWork;
use ottla_http_records::schemas::{SchemaChoice, WriterSchema, WriterSchemas};
use ottla_protocol::Str;
use ottla_schema::{JsonStyle, SchemaFormat, framing};
use serde_json::{Map, Value, json};

use crate::change::{ActionForm, ChangeDone, ConsoleChange};
use crate::leaders;

const RECORDS_MAX: usize = 10_000;
const DELIVERY_MAX: Duration = Duration::from_secs(25);

/// How the text of a form field is converted to bytes.
pub(super) enum TypedFormat {
    Text,
    Hex,
    Null,
    /// The text is JSON that is encoded with this schema. The string is the subject and version as the user has written them.
    Schema(WriterSchema, String),
}

/// A key or a value.
pub(super) struct TypedPayload {
    pub(super) sent: Option<Bytes>,
    /// The key or value for the equivalent `ottla produce` command. It is not encoded with the schema, because the command does
    /// that itself.
    typed: Option<Bytes>,
}

type HeaderList = Vec<(Str, Option<Bytes>)>;

pub(super) async fn plan(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let topic = leaders::topic_of(&call)?;
    let partition: Option<i32> = form.number("partition")?;
    if let Some(index) = partition.filter(|index| topic.partitions.get(index).is_none()) {
        return Err(invalid_input(format!(
            "the topic has no partition {index}: it has {}, counted from 0",
            topic.partitions.len()
        )));
    }
    let work = call.work(true)?;
    let formats = [
        work.run(TypedFormat::of(&call, &form, "key")).await?,
        work.run(TypedFormat::of(&call, &form, "value")).await?,
    ];
    let has_key = !form.text("key").is_empty() || matches!(formats[0], TypedFormat::Hex);
    let key_format = if has_key { &formats[0] } else { &TypedFormat::Null };
    let key = work.run(async { key_format.read("key", form.text("key")) }).await?;
    let texts: Vec<&str> =
        match form.is_checked("lines") && !matches!(formats[1], TypedFormat::Null) {
            true => form
                .text("value")
                .lines()
                .filter(|line| !line.is_empty())
                .take(RECORDS_MAX + 1)
                .collect(),
            false => vec![form.text("value")],
        };
    let shared_bytes = form.text("key").len() + form.text("headers").len();
    let bytes_max = request_body::bytes_max(call.node()?);
    if !(1..=RECORDS_MAX).contains(&texts.len()) || texts.len() * shared_bytes > bytes_max {
        return Err(invalid_input(format!(
            "send 1 to {RECORDS_MAX} lines at a time; `ottla produce` takes any number"
        )));
    }
    let values = work.run(read_values(&work, &formats[1], texts, bytes_max)).await?;
    let headers: HeaderList = form
        .text("headers")
        .lines()
        .filter(|line| !line.trim().is_empty())
        .map(read_header)
        .collect::<HttpResult<_>>()?;
    let mut command =
        command_for(&key, &values, &headers).arg(&topic.name).options("--partition", partition);
    for (flag, format) in
        ["--key-schema", "--schema"].into_iter().zip(&formats).skip(usize::from(!has_key))
    {
        if let TypedFormat::Schema(_, subject) = format {
            command = command.joined(flag, subject);
        }
    }
    if [key_format, &formats[1]]
        .iter()
        .any(|format| matches!(format, TypedFormat::Text | TypedFormat::Hex))
    {
        command = command.flag("--no-schema");
    }
    let record = ProducerRecord {
        topic: topic.name.clone(),
        partition,
        key: key.sent,
        value: None,
        headers,
        timestamp: None,
    };
    Ok(ConsoleChange::new(command, async move {
        let records =
            values.into_iter().map(|value| ProducerRecord { value: value.sent, ..record.clone() });
        let message = match &deliver(&call, records.collect(), bytes_max).await?[..] {
            [one] => {
                format!("Sent the record to partition {} at offset {}.", one.partition, one.offset)
            }
            all => format!("Sent {}.", counted(all.len(), "record")),
        };
        Ok(ChangeDone::new(message))
    }))
}

/// Converts the form's values to bytes, within a memory limit, because a schema's defaults can make them far larger than their
/// texts.
async fn read_values(
    work: &HttpWork,
    format: &TypedFormat,
    texts: Vec<&str>,
    bytes_max: usize,
) -> HttpResult<Vec<TypedPayload>> {
    let mut values = Vec::new();
    let mut bytes = 0;
    for text in texts {
        work.yield_if_due().await;
        let value = format.read("value", text)?;
        bytes += value.sent.as_ref().map_or(0, Bytes::len);
        if bytes > bytes_max {
            return Err(request_body::too_large(bytes_max));
        }
        values.push(value);
    }
    Ok(values)
}

pub(super) async fn deliver(
    call: &HttpCall,
    records: Vec<ProducerRecord>,
    bytes_max: usize,
) -> HttpResult<Vec<Delivered>> {
    let client = call.client()?;
    client.forget(&Str::copy_from(call.parameter("topic")));
    let options = ProducerOptions {
        request_bytes_max: bytes_max,
        buffer_bytes: 2 * bytes_max,
        delivery_timeout: DELIVERY_MAX,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(client, options)?;
    let count = records.len();
    let mut deliveries = Vec::new();
    for record in records {
        deliveries.push(producer.send(record).await);
        if deliveries.last().is_some_and(Result::is_err) {
            break;
        }
    }
    producer.close().await;
    let mut delivered = Vec::new();
    let mut fault = None;
    for delivery in deliveries {
        match async { delivery?.await }.await {
            Ok(place) => delivered.push(place),
            Err(error) => fault = fault.or(Some(HttpError::from(error))),
        }
    }
    match fault {
        None => Ok(delivered),
        Some(fault) if count == 1 => Err(fault),
        Some(fault) => Err(HttpError {
            message: format!(
                "{} of {count} records were stored: {}",
                delivered.len(),
                fault.message
            ),
            ..fault
        }),
    }
}

pub(super) fn invalid_input(reason: String) -> HttpError {
    HttpError::new(422, reason)
}

impl TypedFormat {
    pub(super) async fn of(
        call: &HttpCall,
        form: &ActionForm,
        part: &str,
    ) -> HttpResult<TypedFormat> {
        match form.text(&format!("{part}_format")) {
            "" | "text" => return Ok(TypedFormat::Text),
            "hex" => return Ok(TypedFormat::Hex),
            "null" => return Ok(TypedFormat::Null),
            "schema" => {}
            other => return Err(invalid_input(format!("{other:?} is not a format"))),
        }
        let named = match form.text(&format!("{part}_subject")) {
            "" => format!("{}-{part}", call.parameter("topic")),
            named => named.to_owned(),
        };
        let (subject, choice) =
            match named.rsplit_once('@').map(|(subject, version)| (subject, version.parse())) {
                Some((subject, Ok(version))) => (subject, SchemaChoice::Version(version)),
                _ => (named.as_str(), SchemaChoice::Latest),
            };
        let schema = WriterSchemas::new(call).find(subject, None, choice).await?;
        Ok(TypedFormat::Schema(schema, named))
    }

    pub(super) fn read(&self, part: &str, text: &str) -> HttpResult<TypedPayload> {
        let sent = match self {
            TypedFormat::Null => None,
            TypedFormat::Text => Some(Bytes::copy_from_slice(text.as_bytes())),
            TypedFormat::Hex => Some(
                payload::from_hex(text)
                    .ok_or_else(|| {
                        invalid_input(format!("write the {part} as pairs of hex digits"))
                    })?
                    .into(),
            ),
            TypedFormat::Schema(WriterSchema { id, parsed, .. }, subject) => {
                let path: &[i32] =
                    if parsed.format() == SchemaFormat::Protobuf { &[0] } else { &[] };
                let encoded =
                    ottla_env::contained(|| parsed.from_json_in(JsonStyle::Plain, path, text));
                let encoded = encoded
                    .map_err(|panic| panic.to_string())
                    .and_then(|done| done.map_err(|error| error.to_string()));
                let encoded = encoded.map_err(|reason| {
                    invalid_input(format!("the {part} does not fit {subject}: {reason}"))
                })?;
                // Joining the lines is safe, because JSON can have line breaks only between its tokens.
                let line: String = text.lines().map(str::trim).collect();
                let sent = Some(framing::frame(*id, parsed.format(), path, &encoded).into());
                return Ok(TypedPayload { sent, typed: Some(line.into()) });
            }
        };
        Ok(TypedPayload { typed: sent.clone(), sent })
    }
}

/// Parses a header line: `name=value`, or JSON such as `{"key":"name","hex":"00 ff"}` for any other header. Without `hex`, the
/// header's value is null.
fn read_header(line: &str) -> HttpResult<(Str, Option<Bytes>)> {
    let as_json = || {
        let fields: Value = serde_json::from_str(line).ok()?;
        let value = match fields.get("hex") {
            Some(hex) => Some(payload::from_hex(hex.as_str()?)?.into()),
            None => None,
        };
        Some((Str::copy_from(fields.get("key")?.as_str()?), value))
    };
    let as_pair = || {
        line.split_once('=').map(|(name, value)| {
            (Str::copy_from(name), Some(Bytes::copy_from_slice(value.as_bytes())))
        })
    };
    let header = if line.starts_with('{') { as_json() } else { as_pair() };
    header.ok_or_else(|| invalid_input(format!("write the header {line:?} as name=value")))
}

/// The line that [`read_header`] takes.
pub(super) fn write_header(name: &str, value: Option<&[u8]>) -> String {
    match (plain_header(name, value), value) {
        (Some(pair), _) => pair,
        (None, Some(value)) => {
            format!(r#"{{"key":{},"hex":"{}"}}"#, json!(name), payload::hex(value))
        }
        (None, None) => json!({"key": name}).to_string(),
    }
}

fn plain_header(name: &str, value: Option<&[u8]>) -> Option<String> {
    let name =
        one_line(name.as_bytes()).filter(|name| !name.contains('=') && !name.starts_with('{'))?;
    Some(format!("{name}={}", one_line(value?)?))
}

/// Returns the bytes as text if a one-line form field and a command line can carry them unchanged.
pub(super) fn one_line(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes)
        .ok()
        .filter(|text| !text.is_empty() && !text.contains(payload::is_invisible))
}

fn command_for(key: &TypedPayload, values: &[TypedPayload], headers: &HeaderList) -> ShellCommand {
    let command = ShellCommand::ottla("produce");
    let plain = || {
        let lines: Vec<&str> =
            values.iter().map(|value| one_line(value.typed.as_ref()?)).collect::<Option<_>>()?;
        let pairs: Vec<String> = headers
            .iter()
            .map(|(name, value)| plain_header(name, value.as_deref()))
            .collect::<Option<_>>()?;
        let key = match &key.typed {
            Some(key) => Some(one_line(key)?),
            None => None,
        };
        Some(command.clone().reading(lines).options("--key", key).options("--header", pairs))
    };
    plain().unwrap_or_else(|| {
        let pairs = || headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
        let line = |value: &TypedPayload| {
            Value::Object(exact_json(key.typed.as_deref(), value.typed.as_deref(), pairs()))
                .to_string()
        };
        command.reading(values.iter().map(line)).option("--input", "jsonl")
    })
}

/// A record as `ottla produce --input jsonl` takes it.
pub(super) fn exact_json<'a>(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> Map<String, Value> {
    let field = |name: &str, bytes: Option<&[u8]>| match bytes
        .map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes))
    {
        Some(Err(binary)) => (format!("{name}_base64"), STANDARD.encode(binary).into()),
        text => (name.to_owned(), text.and_then(Result::ok).into()),
    };
    let header = |(name, value): (&[u8], Option<&[u8]>)| {
        Value::Object(
            [("key".to_owned(), String::from_utf8_lossy(name).into()), field("value", value)]
                .into_iter()
                .collect(),
        )
    };
    let headers: Vec<Value> = headers.map(header).collect();
    let headers = (!headers.is_empty()).then(|| ("headers".to_owned(), headers.into()));
    [field("key", key), field("value", value)].into_iter().chain(headers).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_header_comes_back_from_its_line() {
        let values = [None, Some(&b""[..]), Some(b"a=b "), Some(b"two\nlines"), Some(&[0, 255])];
        for (name, value) in ["a", "", " ", "a=b", "{", "\n"]
            .into_iter()
            .flat_map(|name| values.map(|value| (name, value)))
        {
            let line = write_header(name, value);
            assert_eq!(line.lines().count(), 1);
            assert_eq!(
                read_header(&line),
                Ok((Str::copy_from(name), value.map(Bytes::copy_from_slice))),
                "{line}"
            );
        }
    }
}
