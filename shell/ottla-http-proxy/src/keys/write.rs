//! `PUT` and `DELETE /topics/T/keys/KEY`: write a key with the bytes and in the partitions that it already has.
//!
//! Clients spell and hash keys differently. A record with other bytes or in another partition would leave the old one in the log,
//! and that would return when the new one is deleted. So these routes look the key up in the topic's view first.

use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
use ottla_client::ProducerRecord;
use ottla_env::Env;
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::payload::{PayloadFormat, RecordPart};
use ottla_http_records::schemas::{SchemaChoice, WriterSchema, WriterSchemas};
use ottla_http_records::topics::{self, FoundTopic};
use ottla_http_records::views::KeyKind;
use ottla_http_records::views::{self, Freshness};
use ottla_schema::framing::KEY_HEADER;
use ottla_view::{Entry, KeySelection, KeyView};
use serde_json::value::RawValue;

use crate::events::KeyQuery;
use crate::proxy::{ProxyState, RequestEncoder};

pub(super) async fn put(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let key = RequestedKey::of(&call)?;
    if call.body.is_empty() {
        return Err(HttpError::new(422, "the body is empty; send the value, or use DELETE"));
    }
    let value_schema = schema_of(&call, RecordPart::Value).await?;
    let work = call.work(value_schema.is_some())?;
    let mut encoder = RequestEncoder::new(&call, &work)?;
    let value = match &value_schema {
        Some(schema) => work.run(encode(&mut encoder, schema, call.json()?, "value")).await?,
        None if call
            .header(CONTENT_TYPE)
            .is_some_and(|name| name.to_ascii_lowercase().starts_with(JSON)) =>
        {
            call.json::<&RawValue>().map(|_| call.body.clone())?
        }
        None => call.body.clone(),
    };
    let records = key.plan(&call, Some(value)).await?;
    write(&state, &call, records).await
}

pub(super) async fn delete(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let records = RequestedKey::of(&call)?.plan(&call, None).await?;
    write(&state, &call, records).await
}

struct RequestedKey {
    topic: FoundTopic,
    name: Vec<u8>,
    is_binary: bool,
}

impl RequestedKey {
    fn of(call: &HttpCall) -> HttpResult<RequestedKey> {
        let conditions = [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE];
        if let Some(name) = conditions.iter().find(|name| call.head.headers.contains_key(*name)) {
            let text = format!("a write cannot have a condition; leave out the header {name}");
            return Err(HttpError::new(400, text));
        }
        let of_reads = ["stale", "partition", "prefix", "key"];
        if let Some(name) = of_reads.iter().find(|name| call.queries(name).next().is_some()) {
            let text = format!("a write covers the whole key; leave out the parameter {name}");
            return Err(HttpError::new(400, text));
        }
        let topic = topics::of_path(call)?;
        let mut query = KeyQuery::of(call, &topic)?;
        let name = query.add_key(call.parameter("key").to_owned())?;
        Ok(RequestedKey { topic, name, is_binary: query.selection.is_binary })
    }

    /// The records to write.
    async fn plan(
        mut self,
        call: &HttpCall,
        value: Option<Bytes>,
    ) -> HttpResult<Vec<ProducerRecord>> {
        let view = views::open(call.node()?, &self.topic, Freshness::Fresh).await?;
        // JSON has many spellings of one key, which its schema turns into the same bytes.
        if view.read(|keys, _| keys.entries_for_write(&self.name, self.is_binary).is_empty())? {
            match self.new_bytes(call, view.key_kind()).await {
                // A key that the topic cannot have needs no deletion.
                Err(error)
                    if value.is_none()
                        && error.status.as_u16() == 422
                        && matches!(view.key_kind(), KeyKind::Numbers(_)) =>
                {
                    return Ok(Vec::new());
                }
                bytes => self.name = bytes?.into(),
            }
            self.is_binary = true;
        }
        let now_ms = call.env.wall_ms();
        view.read(|keys, _| {
            let entries = keys.entries_for_write(&self.name, self.is_binary);
            let mut targets = Vec::from_iter(
                entries.iter().copied().filter(|entry| is_target(keys, entry, value.is_some())),
            );
            // Of several keys with one text form, a read returns the plain one only if it is the newest.
            targets.sort_by_key(|entry| entry.key_text().is_none());
            let mut targets = Vec::from_iter(targets.into_iter().map(Some));
            if targets.is_empty() && value.is_some() {
                // A deleted key returns to the place of its tombstone, where its other writers look for it.
                targets.push(entries.last().copied());
            }
            // Timestamps decide between partitions, so each record must be newer than the key's other records.
            let newest = entries.last().filter(|_| entries.len() > 1).map(|entry| entry.timestamp);
            let first_ms = newest.map_or(now_ms, |newest| now_ms.max(newest.saturating_add(1)));
            let record = |(index, target): (usize, Option<&Entry>)| ProducerRecord {
                topic: self.topic.name.clone(),
                partition: target.map(|entry| entry.partition),
                timestamp: Some(first_ms.saturating_add(index as i64)),
                key: Some(Bytes::copy_from_slice(target.map_or(&self.name, Entry::key))),
                value: value.clone(),
                headers: Vec::from_iter(target.and_then(key_schema_header)),
            };
            targets.into_iter().enumerate().map(record).collect()
        })
    }

    /// A new key is text, unless the topic has a schema for its keys, or numbers as keys. It never changes the name of another key.
    async fn new_bytes(&self, call: &HttpCall, kind: KeyKind) -> HttpResult<Bytes> {
        let schema = if self.is_binary { None } else { schema_of(call, RecordPart::Key).await? };
        let Some(schema) = schema else {
            let bytes = if self.is_binary { self.name.clone() } else { kind.bytes_of(&self.name)? };
            return kind.admit(&bytes, false).map(|()| bytes.into());
        };
        kind.admit(&self.name, true)?;
        let work = call.work(true)?;
        let mut encoder = RequestEncoder::new(call, &work)?;
        // The text form of a string has no quotes, so `42` can stand for a number or for a string.
        let text = call.parameter("key");
        let as_json = serde_json::from_str(text).ok().filter(|_| !text.starts_with('"'));
        let as_string = serde_json::value::to_raw_value(text)
            .map_err(|error| HttpError::new(500, error.to_string()))?;
        let first = as_json.unwrap_or(&*as_string);
        match work.run(encode(&mut encoder, &schema, first, "key")).await {
            Err(error) if as_json.is_some() => {
                work.run(encode(&mut encoder, &schema, &as_string, "key")).await.or(Err(error))
            }
            encoded => encoded,
        }
    }
}

/// A value replaces the current record of each key with the text form. A deletion also covers the older records that those hide.
fn is_target(keys: &KeyView, entry: &Entry, has_value: bool) -> bool {
    if !has_value {
        return entry.value().is_some();
    }
    let current = keys.state_of(entry, &KeySelection::default()).values().last();
    current.is_some_and(|current| current.change == entry.change)
}

fn key_schema_header(entry: &Entry) -> Option<(ottla_protocol::Str, Option<Bytes>)> {
    let (_, id) = entry.headers().find(|(name, _)| *name == KEY_HEADER.as_bytes())?;
    Some((ottla_protocol::Str::copy_from(KEY_HEADER), id.map(Bytes::copy_from_slice)))
}

/// The latest schema of the topic's subject, if that exists.
async fn schema_of(call: &HttpCall, part: RecordPart) -> HttpResult<Option<WriterSchema>> {
    let subject = format!("{}-{}", call.parameter("topic"), part.name());
    match WriterSchemas::new(call).find(&subject, None, SchemaChoice::Latest).await {
        Err(error) if error.status.as_u16() == 404 => Ok(None),
        found => found.map(Some),
    }
}

async fn encode(
    encoder: &mut RequestEncoder<'_>,
    schema: &WriterSchema,
    json: &RawValue,
    part: &str,
) -> HttpResult<Bytes> {
    let format = PayloadFormat::Schema(schema.parsed.format());
    let wrong = |fault| {
        HttpError::new(42203, format!("the {part} does not fit {}: {fault}", schema.subject))
    };
    Ok(encoder.encode((format, Some(schema)), Some(json), wrong).await?.unwrap_or_default())
}

async fn write(
    state: &ProxyState,
    call: &HttpCall,
    records: Vec<ProducerRecord>,
) -> HttpResult<HttpResponse> {
    for outcome in state.producers.writer(call).await?.write(records).await {
        outcome?;
    }
    Ok(answer::empty())
}
