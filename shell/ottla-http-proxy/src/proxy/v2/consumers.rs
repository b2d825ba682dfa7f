//! Creates and ends consumer instances, and sets their subscriptions.

use std::num::NonZeroUsize;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{ConsumerOptions, Isolation, OffsetSpec};
use ottla_env::Env;
use ottla_http::answer::{self, HttpResponse};
use ottla_http::call::{HttpCall, escaped};
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::fields::{BodyObject, Posted, Unquoted};
use ottla_http_records::payload::PayloadFormat;
use ottla_protocol::Str;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_trees::CollectTree;
use serde::Deserialize;
use serde_json::{Value, json};

use super::media::V2;
use crate::proxy::instance::{ConsumerInstance, FETCH_BYTES, InstanceState, RecordSource};
use crate::proxy::state::ProxyState;

/// The maximum number of records in one response.
const RECORDS_MAX: usize = 10_000;
const NAME_BYTES_MAX: usize = 255;
const WAIT_DEFAULT_MS: u64 = 1000;

pub(super) fn instance_schema() -> Value {
    json!({"type": "object", "properties": {
        "name": {"type": "string", "minLength": 1, "maxLength": NAME_BYTES_MAX},
        "id": {"type": "string", "minLength": 1, "maxLength": NAME_BYTES_MAX},
        "format": {"enum": PayloadFormat::ALL.map(PayloadFormat::name)},
        "auto.offset.reset": {"enum": ["earliest", "latest", "none"]},
        "auto.commit.enable": {"enum": ["true", "false", true, false]},
        "enable.auto.commit": {"enum": ["true", "false", true, false]},
        "auto.commit.interval.ms": {"type": ["integer", "string"]},
        "max.poll.records": {"type": ["integer", "string"]},
        "isolation.level": {"enum": ["read_uncommitted", "read_committed"]},
        "fetch.min.bytes": {"type": ["integer", "string"]},
        "consumer.request.timeout.ms": {"type": ["integer", "string"]},
    }})
}

/// Clients send numbers and booleans with or without quotes.
type SettingText = Option<Unquoted<String>>;

#[derive(Deserialize, Default)]
struct InstanceSettings {
    /// The older field for the instance's name. It takes precedence.
    id: SettingText,
    name: SettingText,
    format: SettingText,
    #[serde(rename = "auto.offset.reset")]
    reset: SettingText,
    #[serde(rename = "auto.commit.enable")]
    commits: SettingText,
    /// The same setting as the previous field, under the name that Kafka's consumer uses.
    #[serde(rename = "enable.auto.commit")]
    commits_as_kafka: SettingText,
    #[serde(rename = "auto.commit.interval.ms")]
    commit_interval_ms: SettingText,
    #[serde(rename = "isolation.level")]
    isolation: SettingText,
    #[serde(rename = "max.poll.records")]
    records_max: SettingText,
    #[serde(rename = "fetch.min.bytes", alias = "responseMinBytes")]
    fetch_min_bytes: SettingText,
    #[serde(rename = "consumer.request.timeout.ms", alias = "requestWaitMs")]
    wait_ms: SettingText,
}

impl BodyObject for InstanceSettings {
    fn refusal(name: &str) -> Option<&'static str> {
        // Unknown timeouts and sizes are harmless: they affect neither which records are returned nor which are committed.
        let is_tuning =
            name.ends_with(".ms") || name.ends_with(".bytes") || name.starts_with("client.");
        (name.contains('.') && !is_tuning).then_some("an instance does not have this setting")
    }
}

pub(super) async fn create(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let settings: InstanceSettings = call.optional_json()?.unwrap_or_default();
    let as_name = |name: &str| (1..=NAME_BYTES_MAX).contains(&name.len()).then(|| name.to_owned());
    let name = read("id", &settings.id, as_name)?.or(read("name", &settings.name, as_name)?);
    let name = name.unwrap_or_else(|| format!("rest-consumer-{:016x}", call.env.random_u64()));
    let format = read("format", &settings.format, PayloadFormat::by_name)?;
    let wait_ms = parsed("consumer.request.timeout.ms", &settings.wait_ms)?;
    let options = settings.options(call.parameter("group"))?;
    let instance = ConsumerInstance {
        format: format.unwrap_or(PayloadFormat::Binary),
        wait: Duration::from_millis(wait_ms.unwrap_or(WAIT_DEFAULT_MS)),
        used_at: call.env.now().into(),
        state: InstanceState::new(call.client()?, options).into(),
        _memory: call.node()?.memory.hold(FETCH_BYTES as usize)?,
    };
    state.add(&call, &name, instance)?;
    warn_of_balancer(&call)?;
    let base_uri = format!(
        "{}/consumers/{}/instances/{}",
        call.base_url(),
        escaped(call.parameter("group")),
        escaped(&name)
    );
    answer::json(V2, &json!({"instance_id": name, "base_uri": base_uri}))
}

/// Warns about a proxy in front of a node without an advertised URL. The proxy may send the caller's next request to another node,
/// which does not have the instance.
fn warn_of_balancer(call: &HttpCall) -> HttpResult<()> {
    let gateway = &call.node()?.gateway;
    let signs = ["forwarded", "x-forwarded-for", "x-forwarded-host"];
    if signs.iter().any(|name| call.header(*name).is_some())
        && gateway.config().ottla.http_advertised_url.is_none()
        && gateway.image().brokers.len() > 1
    {
        let advice = "unless it keeps each client on one node, set ottla.http.advertised.url";
        call.warn(format!("base_uri names the proxy; {advice}"));
    }
    Ok(())
}

impl InstanceSettings {
    fn options(&self, group: &str) -> HttpResult<ConsumerOptions> {
        let reset = read("auto.offset.reset", &self.reset, |text| match text {
            "earliest" | "smallest" => Some(Some(OffsetSpec::Earliest)),
            "latest" | "largest" => Some(Some(OffsetSpec::Latest)),
            _ => (text == "none").then_some(None),
        })?;
        let isolation = read("isolation.level", &self.isolation, |text| match text {
            "read_committed" => Some(Isolation::ReadCommitted),
            _ => (text == "read_uncommitted").then_some(Isolation::ReadUncommitted),
        })?;
        let commits = [
            parsed::<bool>("auto.commit.enable", &self.commits)?,
            parsed("enable.auto.commit", &self.commits_as_kafka)?,
        ];
        if commits.contains(&Some(true)) && commits.contains(&Some(false)) {
            let text = "auto.commit.enable and enable.auto.commit differ; send one of them";
            return Err(HttpError::new(42204, text));
        }
        let interval_ms = parsed::<u32>("auto.commit.interval.ms", &self.commit_interval_ms)?;
        let interval = interval_ms.map(|millis| Duration::from_millis(millis.into()));
        let records_max = parsed::<NonZeroUsize>("max.poll.records", &self.records_max)?;
        let fetch_min_bytes = parsed("fetch.min.bytes", &self.fetch_min_bytes)?;
        let defaults = ConsumerOptions::default();
        Ok(ConsumerOptions {
            group: Some(Str::copy_from(group)),
            reset: reset.unwrap_or(defaults.reset),
            isolation: isolation.unwrap_or_default(),
            auto_commit: interval
                .or(defaults.auto_commit)
                .filter(|_| !commits.contains(&Some(false))),
            fetch_min_bytes: fetch_min_bytes.unwrap_or(1).clamp(1, FETCH_BYTES),
            fetch_max_bytes: FETCH_BYTES,
            partition_max_bytes: FETCH_BYTES,
            poll_records_max: records_max.map_or(RECORDS_MAX, |most| most.get().min(RECORDS_MAX)),
            ..defaults
        })
    }
}

fn read<T>(
    key: &str,
    setting: &SettingText,
    value_of: impl Fn(&str) -> Option<T>,
) -> HttpResult<Option<T>> {
    let Some(Unquoted(text)) = setting else { return Ok(None) };
    let wrong = || {
        let expected = &instance_schema()["properties"][key];
        HttpError::new(42204, format!("{text:?} is not a value for {key}, which takes {expected}"))
    };
    value_of(text).map(Some).ok_or_else(wrong)
}

fn parsed<T: FromStr>(key: &str, setting: &SettingText) -> HttpResult<Option<T>> {
    read(key, setting, |text| text.to_ascii_lowercase().parse().ok())
}

pub(super) async fn delete(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    state.delete(&call).await.map(|()| answer::empty())
}

#[derive(Deserialize)]
struct SubscriptionBody {
    topics: Option<Vec<String>>,
    topic_pattern: Option<String>,
}

impl BodyObject for SubscriptionBody {
    fn refusal(name: &str) -> Option<&'static str> {
        name.contains('.').then_some("settings belong to the request that creates the instance")
    }
}

pub(super) fn subscription_schema() -> Value {
    json!({"type": "object", "properties": {
        "topics": {"type": "array", "items": {"type": "string"}},
        "topic_pattern": {"type": "string"},
    }})
}

pub(super) async fn subscribe(state: Arc<ProxyState>, call: HttpCall) -> HttpResult<HttpResponse> {
    let instance = state.instance(&call)?;
    let wanted = match call.json::<Posted<_>>()?.0 {
        SubscriptionBody { topics: Some(topics), topic_pattern: None } => {
            // Check the permission here, because the group would silently skip a forbidden topic, and the caller would wait for its
            // records in vain.
            topics.iter().try_for_each(|topic| {
                call.require(AclOperation::Read, AclResourceType::Topic, topic)
            })?;
            match topics.is_empty() {
                true => RecordSource::Nothing,
                false => RecordSource::Topics(topics.into_iter().map(Str::from).collect_set()),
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
