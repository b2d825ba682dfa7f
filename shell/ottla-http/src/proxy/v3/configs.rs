//! The settings of a topic.

use ottla_client::admin::{ConfigChange, ConfigSource, Resource};
use ottla_protocol::Str;
use serde::Deserialize;
use serde_json::{Value, json};

use super::links::ClusterCall;
use crate::answer::{self, HttpResponse};
use crate::error::{HttpError, HttpResult};
use crate::records::topics;

#[derive(Deserialize)]
struct SettingBody {
    value: Option<String>,
}

#[derive(Deserialize)]
struct ChangesBody {
    data: Vec<PostedChange>,
    #[serde(default)]
    validate_only: bool,
}

#[derive(Deserialize)]
struct PostedChange {
    name: String,
    value: Option<String>,
    operation: Option<String>,
}

pub(super) fn value_schema() -> Value {
    json!({"type": "object", "properties": {"value": {"type": ["string", "null"]}}})
}

pub(super) fn changes_schema() -> Value {
    json!({"type": "object", "required": ["data"], "properties": {
        "data": {"type": "array", "items": {"type": "object", "required": ["name"], "properties": {
            "name": {"type": "string"}, "value": {"type": ["string", "null"]}, "operation": {"enum": ["SET", "DELETE"]},
        }}},
        "validate_only": {"type": "boolean"},
    }})
}

pub(super) async fn list(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.list("KafkaTopicConfig", all(&cluster).await?)
}

pub(super) async fn get(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.pick(all(&cluster).await?, "name", "name")
}

pub(super) async fn set(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let body: SettingBody = cluster.call.json()?;
    apply(&cluster, &[change(cluster.call.parameter("name"), body.value)], false).await
}

pub(super) async fn reset(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    apply(&cluster, &[change(cluster.call.parameter("name"), None)], false).await
}

pub(super) async fn alter(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let body: ChangesBody = cluster.call.json()?;
    let changes = body.data.into_iter().map(|one| match one.operation.as_deref() {
        None | Some("SET") => Ok(change(&one.name, one.value)),
        Some("DELETE") => Ok(change(&one.name, None)),
        Some(other) => {
            Err(HttpError::new(422, format!("the operation must be SET or DELETE, not {other:?}")))
        }
    });
    apply(&cluster, &changes.collect::<HttpResult<Vec<_>>>()?, body.validate_only).await
}

fn change(name: &str, value: Option<String>) -> ConfigChange {
    match value {
        Some(value) => ConfigChange::Set(Str::copy_from(name), value.into()),
        None => ConfigChange::Delete(Str::copy_from(name)),
    }
}

async fn apply(
    cluster: &ClusterCall,
    changes: &[ConfigChange],
    validate_only: bool,
) -> HttpResult<HttpResponse> {
    let topic = Resource::Topic(topics::of_path(&cluster.call)?.name);
    cluster.admin.alter_configs(&topic, changes, validate_only).await?;
    Ok(answer::empty())
}

async fn all(cluster: &ClusterCall) -> HttpResult<Vec<Value>> {
    let topic = topics::of_path(&cluster.call)?.name;
    let entries = cluster.admin.describe_configs(&Resource::Topic(topic.clone())).await?;
    let entries = entries.iter().map(|entry| {
        let synonyms = entry.synonyms.iter().map(|(name, value, source)| {
            json!({"name": name.as_str(), "value": value.as_deref(), "source": source_name(*source)})
        });
        let fields = json!({
            "topic_name": topic.as_str(),
            "name": entry.name.as_str(),
            "value": entry.value.as_deref(),
            "is_default": entry.source == ConfigSource::Default,
            "is_read_only": entry.read_only,
            "is_sensitive": entry.sensitive,
            "source": source_name(entry.source),
            "synonyms": synonyms.collect::<Vec<_>>(),
        });
        cluster.resource("KafkaTopicConfig", &format!("/topics/{topic}/configs/{}", entry.name), &[], fields)
    });
    Ok(entries.collect())
}

fn source_name(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::Topic => "DYNAMIC_TOPIC_CONFIG",
        ConfigSource::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
        ConfigSource::DynamicDefaultBroker => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        ConfigSource::StaticBroker => "STATIC_BROKER_CONFIG",
        ConfigSource::Default => "DEFAULT_CONFIG",
        ConfigSource::Group | ConfigSource::Other(_) => "UNKNOWN",
    }
}
