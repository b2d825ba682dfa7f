//! Creates and ends consumer instances, and sets their subscriptions.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{ConsumerOptions, Isolation, OffsetSpec};
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::media::V2;
use crate::answer::{self, HttpResponse};
use crate::call::{HttpCall, escaped};
use crate::error::{HttpError, HttpResult};
use crate::proxy::instance::{ConsumerInstance, FETCH_BYTES, InstanceState, RecordSource};
use crate::proxy::state::ProxyState;
use crate::records::payload::PayloadFormat;

/// Most records in one answer.
const RECORDS_MAX: usize = 10_000;
const NAME_BYTES_MAX: usize = 255;
const WAIT_DEFAULT_MS: u64 = 1000;

pub(super) fn instance_schema() -> Value {
    json!({"type": "object", "properties": {
        "name": {"type": "string", "minLength": 1, "maxLength": NAME_BYTES_MAX},
        "format": {"enum": PayloadFormat::ALL.map(PayloadFormat::name)},
        "auto.offset.reset": {"enum": ["earliest", "latest", "none"]},
        "auto.commit.enable": {"enum": ["true", "false", true, false]},
        "isolation.level": {"enum": ["read_uncommitted", "read_committed"]},
        "fetch.min.bytes": {"type": ["integer", "string"]},
        "consumer.request.timeout.ms": {"type": ["integer", "string"]},
    }})
}

pub(super) async fn create(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let settings = InstanceSettings(if call.body.is_empty() { Map::new() } else { call.json()? });
    let name = settings
        .get("name", |name| (1..=NAME_BYTES_MAX).contains(&name.len()).then(|| name.to_owned()))?;
    let name = name.unwrap_or_else(|| format!("rest-consumer-{:016x}", call.env.random_u64()));
    let reset = settings.get("auto.offset.reset", |text| match text {
        "earliest" | "smallest" => Some(Some(OffsetSpec::Earliest)),
        "latest" | "largest" => Some(Some(OffsetSpec::Latest)),
        _ => (text == "none").then_some(None),
    })?;
    let isolation = settings.get("isolation.level", |text| match text {
        "read_committed" => Some(Isolation::ReadCommitted),
        _ => (text == "read_uncommitted").then_some(Isolation::ReadUncommitted),
    })?;
    let (defaults, commits) =
        (ConsumerOptions::default(), settings.parsed("auto.commit.enable")?.unwrap_or(true));
    let options = ConsumerOptions {
        group: Some(Str::copy_from(call.parameter("group"))),
        reset: reset.unwrap_or(defaults.reset),
        isolation: isolation.unwrap_or_default(),
        auto_commit: defaults.auto_commit.filter(|_| commits),
        fetch_min_bytes: settings.parsed("fetch.min.bytes")?.unwrap_or(1).clamp(1, FETCH_BYTES),
        fetch_max_bytes: FETCH_BYTES,
        partition_max_bytes: FETCH_BYTES,
        poll_records_max: RECORDS_MAX,
        ..defaults
    };
    let instance = ConsumerInstance {
        format: settings.get("format", PayloadFormat::by_name)?.unwrap_or(PayloadFormat::Binary),
        wait: Duration::from_millis(
            settings.parsed("consumer.request.timeout.ms")?.unwrap_or(WAIT_DEFAULT_MS),
        ),
        used_at: call.env.now().into(),
        state: InstanceState::new(call.client()?, options).into(),
        _memory: call.node()?.memory.hold(FETCH_BYTES as usize)?,
    };
    state.add(&call, &name, instance)?;
    let base_uri = format!(
        "{}/consumers/{}/instances/{}",
        call.base_url(),
        escaped(call.parameter("group")),
        escaped(&name)
    );
    answer::json(V2, &json!({"instance_id": name, "base_uri": base_uri}))
}

/// Clients send numbers and truth values with or without quotes.
struct InstanceSettings(Map<String, Value>);

impl InstanceSettings {
    fn get<T>(&self, key: &str, read: impl Fn(&str) -> Option<T>) -> HttpResult<Option<T>> {
        let Some(value) = self.0.get(key).filter(|value| !value.is_null()) else { return Ok(None) };
        let read = value.as_str().map_or_else(|| read(&value.to_string()), &read);
        let wrong = || {
            let expected = &instance_schema()["properties"][key];
            HttpError::new(
                42204,
                format!("{value} is not a value for {key}, which takes {expected}"),
            )
        };
        read.map(Some).ok_or_else(wrong)
    }

    fn parsed<T: FromStr>(&self, key: &str) -> HttpResult<Option<T>> {
        self.get(key, |text| text.parse().ok())
    }
}

pub(super) async fn delete(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    state.delete(&call).await.map(|()| answer::empty())
}

#[derive(Deserialize)]
struct SubscriptionBody {
    topics: Option<Vec<String>>,
    topic_pattern: Option<String>,
}

pub(super) fn subscription_schema() -> Value {
    json!({"type": "object", "properties": {
        "topics": {"type": "array", "items": {"type": "string"}},
        "topic_pattern": {"type": "string"},
    }})
}

pub(super) async fn subscribe(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let instance = state.instance(&call)?;
    let wanted = match call.json()? {
        SubscriptionBody { topics: Some(topics), topic_pattern: None } => {
            // The group would only leave such a topic out, and the caller would wait for its records in vain.
            topics.iter().try_for_each(|topic| {
                call.require(AclOperation::Read, AclResourceType::Topic, topic)
            })?;
            match topics.is_empty() {
                true => RecordSource::Nothing,
                false => RecordSource::Topics(topics.into_iter().map(Str::from).collect()),
            }
        }
        SubscriptionBody { topics: None, topic_pattern: Some(pattern) } => {
            RecordSource::Pattern(pattern.into())
        }
        SubscriptionBody { topics: None, .. } => {
            return Err(HttpError::new(422, "send topics or topic_pattern"));
        }
        _ => return Err(HttpError::new(40903, "send either topics or topic_pattern, not both")),
    };
    instance.turn().await?.subscribe(wanted).await.map(|()| answer::empty())
}

pub(super) async fn subscription(
    state: Arc<ProxyState>,
    call: HttpCall,
) -> HttpResult<HttpResponse> {
    let instance = state.instance(&call)?;
    let turn = instance.turn().await?;
    let mut topics: Vec<&str> = match &turn.source {
        RecordSource::Topics(topics) => topics.iter().map(Str::as_str).collect(),
        RecordSource::Pattern(_) => {
            turn.consumer.assignment().map(|one| one.topic.as_str()).collect()
        }
        _ => Vec::new(),
    };
    topics.dedup();
    answer::json(V2, &json!({"topics": topics}))
}

pub(super) async fn unsubscribe(
    state: Arc<ProxyState>,
    call: HttpCall,
) -> HttpResult<HttpResponse> {
    state
        .instance(&call)?
        .turn()
        .await?
        .leave(RecordSource::Nothing)
        .await
        .map(|()| answer::empty())
}
