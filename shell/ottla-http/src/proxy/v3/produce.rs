//! Writes a stream of records. Each JSON object of the request gets one in the response, in the same order, as soon as
//! its record is committed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::CONTENT_ENCODING;
use ottla_client::ProducerRecord;
use ottla_env::Env;
use ottla_protocol::Str;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::links::ClusterCall;
use super::objects::ObjectSplitter;
use crate::answer::{self, HttpResponse, JSON, PieceSender};
use crate::call::HttpCall;
use crate::error::{HttpError, HttpResult};
use crate::proxy::producers::RECORD_OVERHEAD_BYTES;
use crate::proxy::state::ProxyState;
use crate::records::payload::{self, PayloadFormat, RecordPart};
use crate::records::schemas::{SchemaChoice, WriterSchemas};
use crate::request_body::{self, BODY_COPIES};
use crate::time_text;

/// Time limit for the next bytes of the request.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// Most records that wait for their answers.
const RECORDS_MAX: usize = 1000;

#[derive(Deserialize)]
struct StreamedRecord<'a> {
    partition_id: Option<i32>,
    #[serde(default)]
    headers: Vec<StreamedHeader>,
    #[serde(borrow)]
    key: Option<StreamedPart<'a>>,
    #[serde(borrow)]
    value: Option<StreamedPart<'a>>,
    timestamp: Option<String>,
}

#[derive(Deserialize)]
struct StreamedHeader {
    name: String,
    value: Option<String>,
}

#[derive(Deserialize)]
struct StreamedPart<'a> {
    r#type: Option<String>,
    subject: Option<String>,
    subject_name_strategy: Option<String>,
    schema_id: Option<i32>,
    schema_version: Option<i32>,
    schema: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

pub(super) fn schema() -> Value {
    let part = json!({"type": "object", "properties": {
        "type": {"enum": PayloadFormat::ALL.map(|format| format.name().to_ascii_uppercase())},
        "subject": {"type": "string"},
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

pub(super) async fn serve(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let ClusterCall { mut call, .. } = ClusterCall::new(call)?;
    state.producers.writer(&call).await?;
    let (mut body, mut splitter) = (call.stream.take(), ObjectSplitter::default());
    if let Some(packed) = body.take_if(|_| call.head.headers.contains_key(CONTENT_ENCODING)) {
        let read = request_body::read(
            &call.env,
            &call.node()?.memory,
            &call.head.headers,
            packed,
            usize::MAX,
        );
        splitter.push(&read.await?.0);
    }
    // Before the response begins: a client that has sent `Expect: 100-continue` waits for this.
    receive(&call, &mut body, &mut splitter).await?;
    if body.is_none() && splitter.waiting_bytes() == 0 {
        return Err(HttpError::new(400, "the body is empty; send a JSON object for each record"));
    }
    Ok(answer::stream(JSON, async move |sender| {
        if let Err(error) = serve_stream(&state, &call, (body, splitter), &sender).await {
            sender.send(error.to_json() + "\r\n").await;
        }
        Ok(())
    }))
}

/// Takes the next piece. At the end of the request `body` becomes `None`.
async fn receive(
    call: &HttpCall,
    body: &mut Option<Incoming>,
    splitter: &mut ObjectSplitter,
) -> HttpResult<()> {
    let Some(open) = body else { return Ok(()) };
    let piece = call.env.timeout(SILENCE_MAX, request_body::next_piece(open)).await;
    match piece
        .map_err(|_| HttpError::new(408, "the stream was silent for too long; open another"))??
    {
        Some(piece) => splitter.push(&piece),
        None => *body = None,
    }
    Ok(())
}

async fn serve_stream(
    state: &ProxyState,
    call: &HttpCall,
    (mut body, mut splitter): (Option<Incoming>, ObjectSplitter),
    sender: &PieceSender,
) -> HttpResult<()> {
    let (node, broken) =
        (call.node()?, || HttpError::new(400, "the body must be a sequence of JSON objects"));
    let mut memory = node.memory.hold(0)?;
    loop {
        let (waiting, mut objects, mut next) = (splitter.waiting_bytes(), Vec::new(), Ok(None));
        while objects.len() < RECORDS_MAX {
            next = splitter.next();
            let Ok(Some(object)) = &next else { break };
            objects.push(object.clone());
        }
        memory.resize(waiting * BODY_COPIES + objects.len() * RECORD_OVERHEAD_BYTES)?;
        if !objects.is_empty() {
            call.check_login()?;
            sender.send(write(state, call, &objects).await?).await;
        }
        match next.map_err(|_| broken())? {
            Some(_) => {}
            None if body.is_none() => {
                return if splitter.is_inside() { Err(broken()) } else { Ok(()) };
            }
            None if splitter.waiting_bytes() > request_body::bytes_max(node) => {
                return Err(request_body::too_large(request_body::bytes_max(node)));
            }
            None => receive(call, &mut body, &mut splitter).await?,
        }
    }
}

/// Returns the lines of the response.
async fn write(state: &ProxyState, call: &HttpCall, objects: &[Bytes]) -> HttpResult<String> {
    let writer = state.producers.writer(call).await?;
    let (mut records, mut answers, mut schemas) =
        (Vec::new(), Vec::new(), WriterSchemas::new(call));
    for object in objects {
        let prepared = prepare(call, &mut schemas, &writer.topic.name, object).await.and_then(
            |(record, answer)| {
                record.partition.map(|index| writer.topic.partition(index)).transpose()?;
                records.push(record);
                Ok(answer)
            },
        );
        answers.push(prepared);
    }
    let (mut outcomes, mut lines) = (writer.write(records).await.into_iter(), String::new());
    for answer in answers {
        let line = answer.and_then(|mut answer| {
            let delivered = outcomes.next().unwrap_or(Err(ottla_client::Error::Closed))?;
            (answer["partition_id"], answer["offset"]) =
                (delivered.partition.into(), delivered.offset.into());
            answer["timestamp"] = time_text::write(delivered.timestamp).into();
            Ok(answer.to_string())
        });
        lines.extend([&line.unwrap_or_else(|error| error.to_json()), "\r\n"]);
    }
    Ok(lines)
}

/// The record, and the part of its answer that is known before it is sent.
async fn prepare(
    call: &HttpCall,
    schemas: &mut WriterSchemas<'_>,
    topic: &Str,
    object: &[u8],
) -> HttpResult<(ProducerRecord, Value)> {
    let wrong = |fault: String| HttpError::new(400, fault);
    let posted: StreamedRecord<'_> = serde_json::from_slice(object)
        .map_err(|error| wrong(format!("this is not a record: {error}")))?;
    let timestamp =
        posted.timestamp.as_deref().map(|text| time_text::read(text).map_err(wrong)).transpose()?;
    let mut record = ProducerRecord {
        topic: topic.clone(),
        partition: posted.partition_id,
        timestamp,
        ..Default::default()
    };
    for StreamedHeader { name, value } in posted.headers {
        let value = value.as_deref().map(payload::from_base64).transpose();
        let value =
            value.map_err(|fault| wrong(format!("the header {name:?} is wrong: {fault}")))?;
        record.headers.push((name.into(), value));
    }
    let mut answer = json!({"error_code": 200, "cluster_id": call.parameter("cluster"), "topic_name": topic.as_str()});
    if let Some(key) = posted.key {
        (record.key, answer["key"]) = encode(call, schemas, RecordPart::Key, key).await?;
    }
    if let Some(value) = posted.value {
        (record.value, answer["value"]) = encode(call, schemas, RecordPart::Value, value).await?;
    }
    Ok((record, answer))
}

async fn encode(
    call: &HttpCall,
    schemas: &mut WriterSchemas<'_>,
    part: RecordPart,
    posted: StreamedPart<'_>,
) -> HttpResult<(Option<Bytes>, Value)> {
    let wrong = |fault: &str| HttpError::new(400, format!("the {} is wrong: {fault}", part.name()));
    let named = posted.r#type.as_deref().map(|name| {
        PayloadFormat::by_name(name).ok_or_else(|| {
            wrong("its type must be BINARY, JSON, STRING, AVRO, PROTOBUF or JSONSCHEMA")
        })
    });
    let named = named.transpose()?;
    let choice = match (posted.schema_id, posted.schema_version, posted.schema) {
        (None, None, None) => None,
        (Some(id), None, None) => Some(SchemaChoice::Id(id)),
        (None, Some(version), None) => Some(SchemaChoice::Version(version)),
        (None, None, Some(text)) => Some(SchemaChoice::Text(text)),
        _ => return Err(wrong("send only one of schema_id, schema_version and schema")),
    };
    let has_strategy =
        posted.subject_name_strategy.as_deref().is_some_and(|name| name != "TOPIC_NAME");
    if has_strategy && posted.subject.is_none() {
        return Err(wrong("only the strategy TOPIC_NAME is known; send the subject itself"));
    }
    let names_schema = choice.is_some() || posted.subject.is_some();
    let subject =
        posted.subject.unwrap_or_else(|| format!("{}-{}", call.parameter("topic"), part.name()));
    let choice = choice.unwrap_or(SchemaChoice::Latest);
    let schema = match named {
        Some(PayloadFormat::Schema(format)) => {
            Some(schemas.find(&subject, Some(format), choice).await?)
        }
        Some(_) if names_schema => return Err(wrong("its type has no schemas")),
        None if names_schema => Some(schemas.find(&subject, None, choice).await?),
        // As in Confluent's proxy, the subject of the topic decides if there is one.
        None => match schemas.find(&subject, None, choice).await {
            Err(error) if error.status.as_u16() == 404 => None,
            found => Some(found?),
        },
        Some(_) => None,
    };
    let of_schema = schema.as_ref().map(|schema| PayloadFormat::Schema(schema.parsed.format()));
    let format = of_schema.or(named).unwrap_or(PayloadFormat::Json);
    let bytes =
        posted.data.map(|data| payload::to_bytes(format, schema.as_ref(), data)).transpose();
    let bytes = bytes.map_err(|fault| wrong(&fault))?;
    let mut answer = json!({"type": format.name().to_ascii_uppercase(), "size": bytes.as_ref().map_or(0, Bytes::len)});
    if let Some(schema) = schema {
        (answer["subject"], answer["schema_id"]) = (subject.into(), schema.id.into());
    }
    Ok((bytes, answer))
}
