//! Writes the records of one request. If one of them cannot be encoded, none is written.

use std::fmt::Write as _;
use std::sync::Arc;

use hyper::StatusCode;
use hyper::header::CONTENT_TYPE;
use ottla_client::{Delivered, Error, ProducerRecord};
use ottla_http::answer::{self, HttpResponse};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::fields::{BodyObject, Posted, PostedList, Unquoted, given};
use ottla_http::spelling;
use ottla_http::work::SHORT_BYTES_MAX;
use ottla_http_records::payload::{PayloadFormat, RecordPart};
use ottla_http_records::schemas::{self, SchemaChoice, WriterSchema, WriterSchemas};
use ottla_http_records::topics::FoundTopic;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::media::{self, V2};
use crate::proxy::encoder::RequestEncoder;
use crate::proxy::producers::{RECORD_OVERHEAD_BYTES, RECORDS_MAX};
use crate::proxy::state::ProxyState;

#[derive(Deserialize)]
struct ProduceBody<'a> {
    #[serde(borrow)]
    records: PostedList<PostedRecord<'a>, RECORDS_MAX>,
    key_schema: Option<String>,
    key_schema_id: Option<Unquoted<i32>>,
    value_schema: Option<String>,
    value_schema_id: Option<Unquoted<i32>>,
}

impl BodyObject for ProduceBody<'_> {
    fn refusal(name: &str) -> Option<&'static str> {
        crate::proxy::is_of_record(name)
            .then_some("each record has its own key, value and partition")
    }
}

#[derive(Deserialize)]
struct PostedRecord<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    partition: Option<Unquoted<i32>>,
}

impl BodyObject for PostedRecord<'_> {
    const DECISIVE: &'static [&'static str] = &["value"];

    fn refusal(name: &str) -> Option<&'static str> {
        match spelling::normalized(name).as_str() {
            "header" | "timestamp" => Some(
                "version 2 stores neither headers nor times; use /v3/clusters/ID/topics/TOPIC/records",
            ),
            other => {
                other.contains("schema").then_some("a schema stands beside the list of records")
            }
        }
    }
}

pub(super) fn schema() -> Value {
    json!({"type": "object", "required": ["records"], "properties": {
        "records": {"type": "array", "minItems": 1, "maxItems": RECORDS_MAX, "items": {"type": "object", "properties": {
            "key": {}, "value": {}, "partition": {"type": "integer", "minimum": 0},
        }}},
        "key_schema": {"type": "string"},
        "key_schema_id": {"type": "integer"},
        "value_schema": {"type": "string"},
        "value_schema_id": {"type": "integer"},
    }})
}

pub(super) async fn serve(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let format = format_of(&call)?;
    let Posted::<ProduceBody<'_>>(body) = call.json()?;
    if body.records.0.is_empty() {
        return Err(HttpError::new(422, "records is empty; send at least one"));
    }
    let _memory = call.node()?.memory.hold(body.records.0.len() * RECORD_OVERHEAD_BYTES)?;
    let writer = state.producers.writer(&call).await?;
    let has_schemas = matches!(format, PayloadFormat::Schema(_));
    let work = call.work(has_schemas || call.body.len() > SHORT_BYTES_MAX)?;
    let mut encoder = RequestEncoder::new(&call, &work)?;
    let (records, ids) =
        work.run(encode(&call, (format, &body), &writer.topic, &mut encoder)).await?;
    Ok(response(writer.write(records).await, &ids))
}

/// The records, and the ids of the schemas of their keys and values.
async fn encode(
    call: &HttpCall,
    (format, body): (PayloadFormat, &ProduceBody<'_>),
    topic: &FoundTopic,
    encoder: &mut RequestEncoder<'_>,
) -> HttpResult<(Vec<ProducerRecord>, [Value; 2])> {
    let in_path = call.pattern.ends_with("{partition}").then(|| topic.partition_of_path(call));
    let in_path = in_path.transpose()?.map(|found| found.partition);
    let key_schema = schema_of(call, format, body, RecordPart::Key).await?;
    let value_schema = schema_of(call, format, body, RecordPart::Value).await?;
    let mut records = Vec::with_capacity(body.records.0.len());
    for (index, record) in body.records.0.iter().enumerate() {
        let wrong = |part: &'static str| {
            move |fault| {
                HttpError::new(42203, format!("the {part} of record {index} is wrong: {fault}"))
            }
        };
        let partition = given(record.partition).or(in_path);
        if in_path.is_some() && partition != in_path {
            let text = format!("record {index} names another partition than the path");
            return Err(HttpError::new(422, text));
        }
        partition.map(|index| topic.partition(index)).transpose()?;
        let key = encoder.encode((format, key_schema.as_ref()), record.key, wrong("key")).await?;
        let key = encoder.compacted(format, key);
        let value = encoder.encode((format, value_schema.as_ref()), record.value, wrong("value"));
        let topic = topic.name.clone();
        let value = value.await?;
        records.push(ProducerRecord { topic, partition, key, value, ..ProducerRecord::default() });
    }
    Ok((records, [key_schema, value_schema].map(|schema| json!(schema.map(|schema| schema.id)))))
}

fn format_of(call: &HttpCall) -> HttpResult<PayloadFormat> {
    let header = call.header(CONTENT_TYPE).unwrap_or(V2);
    let generic =
        [V2, "application/json", "application/vnd.kafka+json", "application/octet-stream"];
    let is_generic = generic.iter().any(|name| header.starts_with(name));
    media::formats_in(header).next().or(is_generic.then_some(PayloadFormat::Binary)).ok_or_else(
        || {
            HttpError::new(
                415,
                format!("set Content-Type to one of {}", media::WITH_RECORDS.join(", ")),
            )
        },
    )
}

/// `None` if the request names no schema for this part, and needs none.
async fn schema_of(
    call: &HttpCall,
    format: PayloadFormat,
    body: &ProduceBody<'_>,
    part: RecordPart,
) -> HttpResult<Option<WriterSchema>> {
    let (id, text, code) = match part {
        RecordPart::Key => (body.key_schema_id, &body.key_schema, 42201),
        RecordPart::Value => (body.value_schema_id, &body.value_schema, 42202),
    };
    let has_part = |one: &PostedRecord<'_>| match part {
        RecordPart::Key => one.key.is_some(),
        RecordPart::Value => one.value.is_some(),
    };
    // Treat an id of 0 or less, and an empty schema text, as absent, because clients in languages without null send those.
    let id = given(id).filter(|id| *id > 0);
    let text = text.as_ref().filter(|text| !text.is_empty());
    let name = part.name();
    let choice = id.map(SchemaChoice::Id).or_else(|| text.cloned().map(SchemaChoice::Text));
    let (format, choice) = match (format, choice) {
        (PayloadFormat::Schema(format), Some(choice)) => (format, choice),
        (PayloadFormat::Schema(_), None) if body.records.0.iter().any(has_part) => {
            let text = format!("the records have a {name}; send {name}_schema or {name}_schema_id");
            return Err(HttpError::new(code, text));
        }
        (_, None) => return Ok(None),
        (plain, Some(_)) => {
            let field = format!("{name}_schema{}", if id.is_some() { "_id" } else { "" });
            let advice = "set Content-Type to that of avro, protobuf or jsonschema";
            let text = format!("the format {} cannot use {field}; {advice}", plain.name());
            return Err(HttpError::new(422, text));
        }
    };
    let subject = format!("{}-{name}", call.parameter("topic"));
    let schema = WriterSchemas::new(call).find(&subject, Some(format), choice).await?;
    if let (Some(id), Some(text)) = (id, text)
        && text != schema.parsed.canonical()
    {
        match Box::pin(schemas::parse(call, format, text)).await {
            Ok(own) if own.normalized() != schema.parsed.normalized() => {
                let text = format!("{name}_schema is not schema {id}; send only one of them");
                return Err(HttpError::new(42205, text));
            }
            Err(error) if error.status.is_server_error() => return Err(error),
            // The schemas are equal, or the text cannot be parsed alone, for example because it has references. Use the id in both
            // cases.
            _ => {}
        }
    }
    Ok(Some(schema))
}

/// Status 200 even if records have failed, unless they failed for lack of a permission.
fn response(
    outcomes: Vec<Result<Delivered, Error>>,
    [key_id, value_id]: &[Value; 2],
) -> HttpResponse {
    let mut text = String::with_capacity(64 * outcomes.len());
    let mut status = StatusCode::OK;
    text.push_str("{\"offsets\":[");
    for outcome in outcomes {
        let _memory_takes_all = match outcome {
            Ok(Delivered { partition, offset, .. }) => {
                write!(
                    text,
                    r#"{{"partition":{partition},"offset":{offset},"error_code":null,"error":null}},"#
                )
            }
            Err(error) => {
                let code = if error.is_retriable() { 50003 } else { 50002 };
                let error = HttpError::from(error);
                let is_denied = error.status == StatusCode::FORBIDDEN;
                status = if is_denied { error.status } else { status };
                let code = if is_denied { error.code } else { code };
                write!(
                    text,
                    "{},",
                    json!({"partition": null, "offset": null, "error_code": code, "error": error.message})
                )
            }
        };
    }
    text.pop();
    text.push_str(&format!(r#"],"key_schema_id":{key_id},"value_schema_id":{value_id}}}"#));
    answer::with_status(status, answer::whole(V2, text))
}
