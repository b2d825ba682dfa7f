//! The partitions of a consumer instance, its positions in them, and its committed offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::offsets::Committed;
use ottla_client::{OffsetSpec, TopicPartition};
use ottla_http::answer::{self, HttpResponse};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::fields::{BodyObject, Posted, PostedList, Unquoted, given};
use ottla_http_records::topics;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use serde::Deserialize;
use serde_json::{Value, json};

use super::media::V2;
use crate::proxy::instance::InstanceState;
use crate::proxy::state::ProxyState;
use crate::time_text;

#[derive(Deserialize)]
struct PartitionsBody {
    partitions: PostedList<PartitionEntry>,
}

impl BodyObject for PartitionsBody {}

#[derive(Deserialize)]
struct PartitionEntry {
    topic: String,
    partition: Unquoted<i32>,
}

impl BodyObject for PartitionEntry {
    fn refusal(name: &str) -> Option<&'static str> {
        matches!(name, "offset" | "timestamp").then_some("POST /positions continues there")
    }
}

#[derive(Deserialize)]
struct OffsetsBody {
    offsets: Option<PostedList<PostedOffset>>,
}

impl BodyObject for OffsetsBody {
    const DECISIVE: &'static [&'static str] = &["offsets"];
}

#[derive(Deserialize, Default)]
struct PositionsBody {
    #[serde(default)]
    offsets: PostedList<PostedOffset>,
    #[serde(default)]
    timestamps: PostedList<PostedTime>,
}

impl BodyObject for PositionsBody {
    const DECISIVE: &'static [&'static str] = &["offsets", "timestamps"];
}

#[derive(Deserialize)]
struct PostedOffset {
    topic: String,
    partition: Unquoted<i32>,
    offset: Unquoted<u64>,
    metadata: Option<Unquoted<String>>,
}

impl BodyObject for PostedOffset {}

#[derive(Deserialize)]
struct PostedTime {
    topic: String,
    partition: Unquoted<i32>,
    timestamp: String,
    /// Accepted and ignored, as Kafka's consumer ignores it in a seek.
    #[serde(rename = "metadata")]
    _metadata: Option<Unquoted<String>>,
}

impl BodyObject for PostedTime {}

pub(super) fn partitions_schema() -> Value {
    json!({"type": "object", "required": ["partitions"], "properties": {"partitions": {"type": "array", "items": {
        "type": "object",
        "required": ["topic", "partition"],
        "properties": {"topic": {"type": "string"}, "partition": {"type": "integer", "minimum": 0}},
    }}}})
}

pub(super) fn offsets_schema() -> Value {
    json!({"type": "object", "properties": {"offsets": {"type": "array", "items": {
        "type": "object",
        "required": ["topic", "partition", "offset"],
        "properties": {
            "topic": {"type": "string"},
            "partition": {"type": "integer", "minimum": 0},
            "offset": {"type": "integer", "minimum": 0},
            "metadata": {"type": "string"},
        },
    }}}})
}

pub(super) fn positions_schema() -> Value {
    let mut schema = offsets_schema();
    schema["properties"]["timestamps"] = json!({"type": "array", "items": {
        "type": "object",
        "required": ["topic", "partition", "timestamp"],
        "properties": {
            "topic": {"type": "string"},
            "partition": {"type": "integer", "minimum": 0},
            "timestamp": {"type": "string", "format": "date-time"},
        },
    }});
    schema
}

pub(super) async fn assign(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let instance = state.instance(&call)?;
    instance.turn().await?.assign(partitions(&call)?).map(|()| answer::empty())
}

pub(super) async fn assignment(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let instance = state.instance(&call)?;
    let mut turn = instance.turn().await?;
    turn.keep_alive().await?;
    let assigned = turn
        .consumer
        .assignment()
        .map(|one| json!({"topic": one.topic.as_str(), "partition": one.partition}));
    answer::json(V2, &json!({"partitions": assigned.collect::<Vec<_>>()}))
}

pub(super) async fn seek(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let instance = state.instance(&call)?;
    let body: PositionsBody = call.optional_json()?.unwrap_or_default();
    let offsets = offsets(&call, body.offsets, 0)?;
    let mut times = BTreeMap::new();
    for PostedTime { topic, partition: Unquoted(index), timestamp, .. } in body.timestamps.0 {
        let millis = time_text::read(&timestamp).map_err(|fault| HttpError::new(422, fault))?;
        times.insert(find(&call, &topic, index)?, OffsetSpec::Timestamp(millis));
    }
    if let Some(twice) = times.keys().find(|partition| offsets.contains_key(partition)) {
        return Err(HttpError::new(422, format!("{twice} has an offset and a time; send one")));
    }
    let named: Vec<TopicPartition> = offsets.keys().chain(times.keys()).cloned().collect();
    let mut turn = instance.turn().await?;
    check_assigned(&mut turn, &named).await?;
    offsets.iter().try_for_each(|(partition, to)| turn.consumer.seek(partition, to.offset))?;
    times.iter().try_for_each(|(partition, time)| turn.consumer.seek_to(partition, *time))?;
    // A seek to a timestamp needs two steps. The first looks up the offsets, and the second finds the end offset where no record is
    // that late.
    for _step in 0..if times.is_empty() { 0 } else { 2 } {
        turn.keep_alive().await?;
    }
    Ok(answer::empty())
}

pub(super) async fn to_beginning(
    state: Arc<ProxyState>,
    call: HttpCall,
) -> HttpResult<HttpResponse> {
    seek_to(&state, &call, OffsetSpec::Earliest).await
}

pub(super) async fn to_end(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    seek_to(&state, &call, OffsetSpec::Latest).await
}

async fn seek_to(
    state: &ProxyState,
    call: &HttpCall,
    spec: OffsetSpec,
) -> HttpResult<HttpResponse> {
    let instance = state.instance(call)?;
    let mut partitions = partitions(call)?;
    let mut turn = instance.turn().await?;
    check_assigned(&mut turn, &partitions).await?;
    // As in Kafka's consumer, an empty list means all assigned partitions.
    if partitions.is_empty() {
        partitions.extend(turn.consumer.assignment().cloned());
    }
    partitions.iter().try_for_each(|partition| turn.consumer.seek_to(partition, spec))?;
    // Resolve the position now, so that "end" means this moment and not the next request for records.
    turn.keep_alive().await.map(|()| answer::empty())
}

async fn check_assigned(turn: &mut InstanceState, partitions: &[TopicPartition]) -> HttpResult<()> {
    // A new subscription gets its partitions here. Ignore an error: it may be the missing position that the caller is about to set.
    let _ignored = turn.keep_alive().await;
    let assigned: Vec<_> = turn.consumer.assignment().collect();
    match partitions.iter().find(|wanted| assigned.binary_search(wanted).is_err()) {
        Some(other) => {
            Err(HttpError::new(40903, format!("{other} is not assigned to this instance")))
        }
        None => Ok(()),
    }
}

pub(super) async fn commit(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let instance = state.instance(&call)?;
    let named = call.optional_json::<OffsetsBody>()?.and_then(|body| body.offsets);
    // The body names the last record that was read, as for Confluent's proxy. Kafka stores the next offset.
    let named = named.map(|list| offsets(&call, list, 1)).transpose()?;
    let mut turn = instance.turn().await?;
    match named {
        None => turn.consumer.commit().await?,
        Some(offsets) => turn.consumer.commit_offsets(&offsets).await?,
    }
    answer::json(V2, &json!([]))
}

pub(super) async fn committed(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let instance = state.instance(&call)?;
    let turn = instance.turn().await?;
    // Many HTTP clients cannot send a body with GET.
    let wanted = if call.body.is_empty() {
        turn.consumer.assignment().cloned().collect()
    } else {
        partitions(&call)?
    };
    let found = turn.consumer.committed(&wanted).await?;
    let offsets = found.iter().map(|(TopicPartition { topic, partition }, at)| {
        json!({"topic": topic.as_str(), "partition": partition, "offset": at.offset, "metadata": at.metadata.as_str()})
    });
    answer::json(V2, &json!({"offsets": offsets.collect::<Vec<_>>()}))
}

fn partitions(call: &HttpCall) -> HttpResult<Vec<TopicPartition>> {
    let Posted(PartitionsBody { partitions }) = call.json()?;
    partitions.0.iter().map(|entry| find(call, &entry.topic, entry.partition.0)).collect()
}

fn offsets(
    call: &HttpCall,
    posted: PostedList<PostedOffset>,
    added: u64,
) -> HttpResult<BTreeMap<TopicPartition, Committed>> {
    let entry = |PostedOffset { topic, partition, offset: Unquoted(offset), metadata }| {
        let too_large = |_| HttpError::new(422, format!("{offset} is too large for an offset"));
        let offset = i64::try_from(offset.saturating_add(added)).map_err(too_large)?;
        let metadata = given(metadata).unwrap_or_default().into();
        Ok((find(call, &topic, partition.0)?, Committed { offset, leader_epoch: -1, metadata }))
    };
    posted.0.into_iter().map(entry).collect()
}

fn find(call: &HttpCall, topic: &str, partition: i32) -> HttpResult<TopicPartition> {
    call.require(AclOperation::Read, AclResourceType::Topic, topic)?;
    topics::find(call.node()?, topic)?.partition(partition)
}
