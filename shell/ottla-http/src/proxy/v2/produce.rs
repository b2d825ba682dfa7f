//! Writes the records of one request. If one of them cannot be encoded, none is written.

use std::fmt::Write as _;
use std::sync::Arc;

use hyper::StatusCode;
use hyper::header::CONTENT_TYPE;
use ottla_client::{Delivered, Error, ProducerRecord};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::media::{self, V2};
use crate::answer::{self, HttpResponse};
use crate::call::HttpCall;
use crate::error::{HttpError, HttpResult};
use crate::proxy::producers::{RECORD_OVERHEAD_BYTES, RECORDS_MAX};
use crate::proxy::state::ProxyState;
use crate::records::payload::{self, PayloadFormat, RecordPart};
use crate::records::schemas::{SchemaChoice, WriterSchema, WriterSchemas};

#[derive(Deserialize)]
struct ProduceBody<'a> {
    #[serde(borrow, deserialize_with = "limited")]
    records: Vec<PostedRecord<'a>>,
    key_schema: Option<String>,
    key_schema_id: Option<i32>,
    value_schema: Option<String>,
    value_schema_id: Option<i32>,
}

#[derive(Deserialize)]
struct PostedRecord<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    partition: Option<i32>,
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
    let body: ProduceBody<'_> = call.json()?;
    if body.records.is_empty() {
        return Err(HttpError::new(422, "records is empty; send at least one"));
    }
    let _memory = call.node()?.memory.hold(body.records.len() * RECORD_OVERHEAD_BYTES)?;
    let writer = state.producers.writer(&call).await?;
    let in_path =
        call.pattern.ends_with("{partition}").then(|| writer.topic.partition_of_path(&call));
    let in_path = in_path.transpose()?.map(|found| found.partition);
    let key_schema = schema_of(&call, format, &body, RecordPart::Key).await?;
    let value_schema = schema_of(&call, format, &body, RecordPart::Value).await?;
    let mut records = Vec::with_capacity(body.records.len());
    for (index, record) in body.records.iter().enumerate() {
        let encode = |part: RecordPart, schema: &Option<WriterSchema>, json: Option<&RawValue>| {
            let bytes =
                json.map(|json| payload::to_bytes(format, schema.as_ref(), json)).transpose();
            bytes.map_err(|fault| {
                HttpError::new(
                    42203,
                    format!("the {} of record {index} is wrong: {fault}", part.name()),
                )
            })
        };
        let partition = in_path.or(record.partition);
        partition.map(|index| writer.topic.partition(index)).transpose()?;
        records.push(ProducerRecord {
            topic: writer.topic.name.clone(),
            partition,
            key: encode(RecordPart::Key, &key_schema, record.key)?,
            value: encode(RecordPart::Value, &value_schema, record.value)?,
            ..ProducerRecord::default()
        });
    }
    let ids = [key_schema, value_schema].map(|schema| json!(schema.map(|schema| schema.id)));
    Ok(response(writer.write(records).await, &ids))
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

/// `None` if the format has no schemas, or no record has this part.
async fn schema_of(
    call: &HttpCall,
    format: PayloadFormat,
    body: &ProduceBody<'_>,
    part: RecordPart,
) -> HttpResult<Option<WriterSchema>> {
    let (id, text, code, is_used) = match part {
        RecordPart::Key => (
            body.key_schema_id,
            &body.key_schema,
            42201,
            body.records.iter().any(|one| one.key.is_some()),
        ),
        RecordPart::Value => (
            body.value_schema_id,
            &body.value_schema,
            42202,
            body.records.iter().any(|one| one.value.is_some()),
        ),
    };
    let (PayloadFormat::Schema(format), true) = (format, is_used) else { return Ok(None) };
    let name = part.name();
    let choice = match (id, text) {
        (Some(id), _) => SchemaChoice::Id(id),
        (None, Some(text)) => SchemaChoice::Text(text.clone()),
        (None, None) => {
            return Err(HttpError::new(
                code,
                format!("the records have a {name}; send {name}_schema or {name}_schema_id"),
            ));
        }
    };
    let subject = format!("{}-{name}", call.parameter("topic"));
    WriterSchemas::new(call).find(&subject, Some(format), choice).await.map(Some)
}

/// Status 200 even if records have failed, unless for a missing right.
fn response(
    outcomes: Vec<Result<Delivered, Error>>,
    [key_id, value_id]: &[Value; 2],
) -> HttpResponse {
    let (mut text, mut status) = (String::with_capacity(64 * outcomes.len()), StatusCode::OK);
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

/// Stops at [`RECORDS_MAX`]: an empty record has two bytes in the body, and far more in memory.
fn limited<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Vec<PostedRecord<'de>>, D::Error> {
    struct RecordList;
    impl<'de> serde::de::Visitor<'de> for RecordList {
        type Value = Vec<PostedRecord<'de>>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            write!(f, "a list of at most {RECORDS_MAX} records")
        }

        fn visit_seq<A: serde::de::SeqAccess<'de>>(
            self,
            mut list: A,
        ) -> Result<Self::Value, A::Error> {
            let mut records = Vec::new();
            while let Some(record) = list.next_element()? {
                if records.len() == RECORDS_MAX {
                    return Err(serde::de::Error::invalid_length(RECORDS_MAX + 1, &self));
                }
                records.push(record);
            }
            Ok(records)
        }
    }
    input.deserialize_seq(RecordList)
}
