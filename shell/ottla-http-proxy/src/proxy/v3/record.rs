//! Encodes and writes the records of the REST proxy's API v3, for streamed and for batch requests. Each record is written or
//! rejected on its own.

use bytes::Bytes;
use ottla_client::ProducerRecord;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::fields::{BodyObject, Posted, PostedList, Unquoted, given};
use ottla_http::spelling;
use ottla_http::work::SHORT_BYTES_MAX;
use ottla_http_records::payload::{self, PayloadFormat, RecordPart};
use ottla_http_records::schemas::{SchemaChoice, WriterSchema, WriterSchemas};
use ottla_http_records::topics::FoundTopic;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::proxy::encoder::RequestEncoder;
use crate::proxy::state::ProxyState;
use crate::time_text;

/// The maximum number of records that wait for their acknowledgements at a time.
pub(super) const RECORDS_MAX: usize = 1000;
const HEADERS_MAX: usize = 10_000;
/// Memory of a header beside its bytes.
const HEADER_OVERHEAD_BYTES: usize = 96;

#[derive(Deserialize)]
pub(super) struct StreamedRecord<'a> {
    /// The id that the client has given the record. Only the records of a batch request have one.
    #[serde(borrow)]
    pub(super) id: Option<&'a RawValue>,
    partition_id: Option<Unquoted<i32>>,
    #[serde(default)]
    headers: PostedList<StreamedHeader, HEADERS_MAX>,
    #[serde(borrow)]
    key: Option<Posted<StreamedPart<'a>>>,
    #[serde(borrow)]
    pub(super) value: Option<Posted<StreamedPart<'a>>>,
    timestamp: Option<String>,
}

impl BodyObject for StreamedRecord<'_> {
    const DECISIVE: &'static [&'static str] = &["value"];

    fn refusal(name: &str) -> Option<&'static str> {
        let name = spelling::normalized(name);
        (name.contains("schema") || name.starts_with("subject"))
            .then_some("the key and the value each name their schema, beside their data")
    }
}

#[derive(Deserialize)]
struct StreamedHeader {
    name: String,
    value: Option<String>,
}

impl BodyObject for StreamedHeader {
    const DECISIVE: &'static [&'static str] = &["value"];
}

#[derive(Deserialize)]
pub(super) struct StreamedPart<'a> {
    r#type: Option<String>,
    subject: Option<String>,
    subject_name_strategy: Option<String>,
    schema_id: Option<Unquoted<i32>>,
    schema_version: Option<Unquoted<i32>>,
    schema: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

impl BodyObject for StreamedPart<'_> {
    const DECISIVE: &'static [&'static str] = &["data"];

    fn refusal(name: &str) -> Option<&'static str> {
        match spelling::normalized(name).as_str() {
            "format" | "encoding" => Some("write \"type\""),
            "reference" | "message" | "messagename" | "messagetype" => {
                Some("register the schema first; Protobuf takes its first message")
            }
            _ => None,
        }
    }
}

pub(super) fn schema() -> Value {
    let part = json!({"type": "object", "properties": {
        "type": {"enum": PayloadFormat::ALL.map(|format| format.name().to_ascii_uppercase())},
        "subject": {"type": "string"},
        "subject_name_strategy": {"enum": ["TOPIC_NAME", "RECORD_NAME", "TOPIC_RECORD_NAME"]},
        "schema_id": {"type": "integer"},
        "schema_version": {"type": "integer"},
        "schema": {"type": "string"},
        "data": {},
    }});
    json!({"type": "object", "properties": {
        "partition_id": {"type": "integer", "minimum": 0},
        "headers": {"type": "array", "items": {"type": "object", "required": ["name"], "properties": {
            "name": {"type": "string"}, "value": {"type": ["string", "null"], "contentEncoding": "base64"},
        }}},
        "key": part,
        "value": part,
        "timestamp": {"type": "string", "format": "date-time"},
    }})
}

/// Writes the records in their order, and returns the response entry for each. `bytes` is the size of their JSON.
pub(super) async fn write(
    (state, call): (&ProxyState, &HttpCall),
    posted: Vec<HttpResult<StreamedRecord<'_>>>,
    bytes: usize,
) -> HttpResult<Vec<HttpResult<Value>>> {
    let writer = state.producers.writer(call).await?;
    let uses_schemas = posted.iter().flatten().any(StreamedRecord::may_use_schema);
    let work = call.work(uses_schemas || bytes > SHORT_BYTES_MAX)?;
    let schemas = WriterSchemas::new(call);
    let encoder = RequestEncoder::new(call, &work)?;
    let mut maker = RecordBuilder { call, topic: &writer.topic, schemas, encoder };
    let mut records = Vec::new();
    let mut answers = Vec::new();
    let preparing = async {
        for one in posted {
            let prepared = async { maker.prepare(one?).await }.await;
            answers.push(prepared.map(|(record, answer)| {
                records.push(record);
                answer
            }));
        }
    };
    work.run(preparing).await;
    let mut outcomes = writer.write(records).await.into_iter();
    let complete = |answer: HttpResult<Value>| {
        let mut answer = answer?;
        let delivered = outcomes.next().unwrap_or(Err(ottla_client::Error::Closed))?;
        (answer["partition_id"], answer["offset"]) =
            (delivered.partition.into(), delivered.offset.into());
        answer["timestamp"] = time_text::write(delivered.timestamp).into();
        Ok(answer)
    };
    Ok(answers.into_iter().map(complete).collect())
}

impl StreamedRecord<'_> {
    fn may_use_schema(&self) -> bool {
        [&self.key, &self.value].into_iter().flatten().any(|part| {
            let named = part.r#type.as_deref().and_then(PayloadFormat::by_name);
            matches!(named, None | Some(PayloadFormat::Schema(_)))
        })
    }
}

struct RecordBuilder<'a> {
    call: &'a HttpCall,
    topic: &'a FoundTopic,
    schemas: WriterSchemas<'a>,
    encoder: RequestEncoder<'a>,
}

impl RecordBuilder<'_> {
    /// Encodes a record. Also returns the part of its response entry that is known before it is sent.
    async fn prepare(&mut self, posted: StreamedRecord<'_>) -> HttpResult<(ProducerRecord, Value)> {
        let invalid_input = |fault: String| HttpError::new(400, fault);
        let timestamp = posted.timestamp.as_deref().map(time_text::read).transpose();
        let mut record = ProducerRecord {
            topic: self.topic.name.clone(),
            partition: given(posted.partition_id),
            timestamp: timestamp.map_err(invalid_input)?,
            ..Default::default()
        };
        record.partition.map(|index| self.topic.partition(index)).transpose()?;
        if !posted.headers.0.is_empty() {
            self.encoder.count(posted.headers.0.len() * HEADER_OVERHEAD_BYTES)?;
        }
        for StreamedHeader { name, value } in posted.headers.0 {
            let value = value.as_deref().map(payload::from_base64).transpose();
            let value = value
                .map_err(|fault| invalid_input(format!("the header {name:?} is wrong: {fault}")))?;
            record.headers.push((name.into(), value));
        }
        let cluster = self.call.parameter("cluster");
        let topic = self.topic.name.as_str();
        let mut answer = json!({"cluster_id": cluster, "topic_name": topic});
        if let Some(Posted(key)) = posted.key {
            (record.key, answer["key"]) = self.encode(RecordPart::Key, key).await?;
        }
        if let Some(Posted(value)) = posted.value {
            (record.value, answer["value"]) = self.encode(RecordPart::Value, value).await?;
        }
        Ok((record, answer))
    }

    async fn encode(
        &mut self,
        part: RecordPart,
        posted: StreamedPart<'_>,
    ) -> HttpResult<(Option<Bytes>, Value)> {
        let named = posted.r#type.as_deref().map(|name| {
            let advice = "its type must be BINARY, JSON, STRING, AVRO, PROTOBUF or JSONSCHEMA";
            PayloadFormat::by_name(name).ok_or_else(|| invalid_input(part, advice))
        });
        let named = named.transpose()?;
        let data = posted.data;
        let schema = self.schema_of(part, named, posted).await?;
        let of_schema = schema.as_ref().map(|schema| PayloadFormat::Schema(schema.parsed.format()));
        let format = of_schema.or(named).unwrap_or(PayloadFormat::Json);
        let unfit = |fault: String| invalid_input(part, &fault);
        let bytes = self.encoder.encode((format, schema.as_ref()), data, unfit).await?;
        let bytes =
            if part == RecordPart::Key { self.encoder.compacted(format, bytes) } else { bytes };
        let size = bytes.as_ref().map_or(0, Bytes::len);
        let mut answer = json!({"type": format.name().to_ascii_uppercase(), "size": size});
        if let Some(WriterSchema { id, subject, version, .. }) = schema {
            (answer["subject"], answer["schema_id"]) = (subject.as_str().into(), id.into());
            answer["schema_version"] = version.into();
        }
        Ok((bytes, answer))
    }

    async fn schema_of(
        &mut self,
        part: RecordPart,
        named: Option<PayloadFormat>,
        posted: StreamedPart<'_>,
    ) -> HttpResult<Option<WriterSchema>> {
        let choice = match (given(posted.schema_id), given(posted.schema_version), posted.schema) {
            (None, None, None) => SchemaChoice::Latest,
            (Some(id), None, None) => SchemaChoice::Id(id),
            (None, Some(version), None) => SchemaChoice::Version(version),
            (None, None, Some(text)) => SchemaChoice::Text(text),
            _ => {
                return Err(invalid_input(
                    part,
                    "send only one of schema_id, schema_version and schema",
                ));
            }
        };
        let topic = &self.topic.name;
        // With the record name strategies, the subject is this prefix followed by the record's name.
        let prefix = match posted.subject_name_strategy.as_deref() {
            None | Some("TOPIC_NAME") => None,
            Some("RECORD_NAME") => Some(String::new()),
            Some("TOPIC_RECORD_NAME") => Some(format!("{topic}-")),
            Some(_) => {
                let advice = "its strategy must be TOPIC_NAME, RECORD_NAME or TOPIC_RECORD_NAME";
                return Err(invalid_input(part, advice));
            }
        };
        let names_schema =
            choice != SchemaChoice::Latest || posted.subject.is_some() || prefix.is_some();
        let format = match named {
            Some(PayloadFormat::Schema(format)) => Some(format),
            Some(_) if names_schema => return Err(invalid_input(part, "its type has no schemas")),
            Some(_) => return Ok(None),
            None => None,
        };
        let of_topic = format!("{topic}-{}", part.name());
        let subject = match (posted.subject, prefix) {
            (Some(subject), _) => subject,
            (None, Some(prefix)) => {
                prefix + &self.schemas.record_name(&of_topic, format, &choice).await?
            }
            (None, None) => of_topic,
        };
        match self.schemas.find(&subject, format, choice).await {
            // If the request names neither a format nor a schema, the topic's subject is used if it exists, as in Confluent's
            // proxy. A missing subject is then no error.
            Err(error) if error.status.as_u16() == 404 && format.is_none() && !names_schema => {
                Ok(None)
            }
            found => found.map(Some),
        }
    }
}

fn invalid_input(part: RecordPart, fault: &str) -> HttpError {
    HttpError::new(400, format!("the {} is wrong: {fault}", part.name()))
}
