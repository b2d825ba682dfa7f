//! The partitions of a consumer instance, its positions in them, and its committed offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::offsets::Committed;
use ottla_client::{OffsetSpec, TopicPartition};
use ottla_protocol::acl::{AclOperation, AclResourceType};
use serde::Deserialize;
use serde_json::{Value, json};

use super::media::V2;
use crate::answer::{self, HttpResponse};
use crate::call::HttpCall;
use crate::error::{HttpError, HttpResult};
use crate::proxy::instance::InstanceState;
use crate::proxy::state::ProxyState;
use crate::records::topics;

#[derive(Deserialize)]
struct PartitionsBody {
    partitions: Vec<PartitionEntry>,
}

#[derive(Deserialize)]
struct PartitionEntry {
    topic: String,
    partition: i32,
}

#[derive(Deserialize, Default)]
struct OffsetsBody {
    #[serde(default)]
    offsets: Vec<PostedOffset>,
}

#[derive(Deserialize)]
struct PostedOffset {
    topic: String,
    partition: i32,
    offset: u64,
    metadata: Option<String>,
}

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

pub(super) async fn assign(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let instance = state.instance(&call)?;
    instance.turn().await?.assign(partitions(&call)?).map(|()| answer::empty())
}

pub(super) async fn assignment(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let instance = state.instance(&call)?;
    let mut turn = instance.turn().await?;
    turn.attend().await?;
    let assigned = turn
        .consumer
        .assignment()
        .map(|one| json!({"topic": one.topic.as_str(), "partition": one.partition}));
    answer::json(V2, &json!({"partitions": assigned.collect::<Vec<_>>()}))
}

pub(super) async fn seek(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let (instance, offsets) = (state.instance(&call)?, offsets(&call, 0)?);
    let mut turn = instance.turn().await?;
    check_assigned(&mut turn, &offsets.keys().cloned().collect::<Vec<_>>()).await?;
    offsets.iter().try_for_each(|(partition, to)| turn.consumer.seek(partition, to.offset))?;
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
    let (instance, partitions) = (state.instance(call)?, partitions(call)?);
    let mut turn = instance.turn().await?;
    check_assigned(&mut turn, &partitions).await?;
    partitions.iter().try_for_each(|partition| turn.consumer.seek_to(partition, spec))?;
    // The end is that of this moment, not that of the next request for records.
    turn.attend().await.map(|()| answer::empty())
}

async fn check_assigned(turn: &mut InstanceState, partitions: &[TopicPartition]) -> HttpResult<()> {
    // A new subscription gets its partitions here. An error may be the very lack of a position that the caller mends.
    let _mended = turn.attend().await;
    let assigned: Vec<_> = turn.consumer.assignment().collect();
    match partitions.iter().find(|wanted| assigned.binary_search(wanted).is_err()) {
        Some(other) => {
            Err(HttpError::new(40903, format!("{other} is not assigned to this instance")))
        }
        None => Ok(()),
    }
}

pub(super) async fn commit(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    // The body names the last record that was read, as for Confluent's proxy. Kafka stores the next offset.
    let (instance, offsets) = (state.instance(&call)?, offsets(&call, 1)?);
    let mut turn = instance.turn().await?;
    match offsets.is_empty() {
        true => turn.consumer.commit().await?,
        false => turn.consumer.commit_offsets(&offsets).await?,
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
    let body: PartitionsBody = call.json()?;
    body.partitions.iter().map(|entry| find(call, &entry.topic, entry.partition)).collect()
}

fn offsets(call: &HttpCall, added: u64) -> HttpResult<BTreeMap<TopicPartition, Committed>> {
    let body: OffsetsBody =
        if call.body.is_empty() { OffsetsBody::default() } else { call.json()? };
    let entry = |PostedOffset { topic, partition, offset, metadata }| {
        let too_large = |_| HttpError::new(422, format!("{offset} is too large for an offset"));
        let offset = i64::try_from(offset.saturating_add(added)).map_err(too_large)?;
        let metadata = metadata.unwrap_or_default().into();
        Ok((find(call, &topic, partition)?, Committed { offset, leader_epoch: -1, metadata }))
    };
    body.offsets.into_iter().map(entry).collect()
}

fn find(call: &HttpCall, topic: &str, partition: i32) -> HttpResult<TopicPartition> {
    call.require(AclOperation::Read, AclResourceType::Topic, topic)?;
    topics::find(call.node()?, topic)?.partition(partition)
}
