//! The routes of the REST proxy's API v3 for the settings of a topic, of a broker, and the defaults for all brokers. The URL path
//! says which of them is meant.

use std::io;

use hyper::StatusCode;
use ottla_client::admin::{ConfigChange, ConfigEntry, ConfigSource, Resource};
use ottla_http::answer::{self, ChunkSender, HttpResponse, JSON};
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::fields::{BodyObject, Posted, PostedList, Unquoted, given};
use ottla_http_records::topics;
use ottla_protocol::Str;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_trees::IndirectSort;
use serde::Deserialize;
use serde_json::{Value, json};

use super::links::{ClusterCall, LIST_END};

#[derive(Deserialize)]
struct SettingBody {
    value: Option<Unquoted<String>>,
}

impl BodyObject for SettingBody {
    const DECISIVE: &'static [&'static str] = &["value"];

    fn refusal(name: &str) -> Option<&'static str> {
        (name == "operation").then_some("PUT sets a value, and DELETE resets it")
    }
}

#[derive(Deserialize)]
struct ChangesBody {
    data: PostedList<PostedChange>,
    validate_only: Option<Unquoted<bool>>,
}

impl BodyObject for ChangesBody {}

#[derive(Deserialize)]
struct PostedChange {
    name: String,
    value: Option<Unquoted<String>>,
    operation: Option<String>,
}

impl BodyObject for PostedChange {
    const DECISIVE: &'static [&'static str] = &["value", "operation"];

    fn refusal(name: &str) -> Option<&'static str> {
        matches!(name, "op" | "action").then_some("write \"operation\"")
    }
}

#[derive(Deserialize)]
struct TopicsChangesBody {
    data: PostedList<PostedTopicChanges>,
    validate_only: Option<Unquoted<bool>>,
}

impl BodyObject for TopicsChangesBody {}

#[derive(Deserialize)]
struct PostedTopicChanges {
    topic_name: String,
    configs: PostedList<PostedChange>,
}

impl BodyObject for PostedTopicChanges {}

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

pub(super) fn topics_changes_schema() -> Value {
    let mut schema = changes_schema();
    let configs = schema["properties"]["data"].take();
    schema["properties"]["data"] = json!({"type": "array", "items": {
        "type": "object",
        "required": ["topic_name", "configs"],
        "properties": {"topic_name": {"type": "string"}, "configs": configs},
    }});
    schema
}

pub(super) async fn list(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let owner = of_path(&cluster).await?;
    let entries = entries_of(&cluster, &owner).await?;
    let all = || entries.iter().map(|entry| resource(&cluster, &owner, entry));
    cluster.long_list(kind_of(&owner), entries.len(), all).await
}

pub(super) async fn get(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let owner = of_path(&cluster).await?;
    let mut entries = entries_of(&cluster, &owner).await?;
    entries.retain(|entry| entry.name == cluster.call.parameter("name"));
    let found = entries.iter().map(|entry| resource(&cluster, &owner, entry));
    cluster.pick(found.collect(), "name", "name")
}

pub(super) async fn of_all_topics(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let known = cluster.admin.list_topics().await?;
    let listed = known.topics.values().filter(|topic| {
        topic.error_code == 0
            && !topic.is_internal
            && cluster.call.may(AclOperation::DescribeConfigs, AclResourceType::Topic, &topic.name)
    });
    let owners = listed.map(|topic| Resource::Topic(topic.name.clone())).collect();
    Ok(of_all(cluster, "KafkaTopicConfig", owners))
}

pub(super) async fn of_all_brokers(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let known = cluster.admin.client().metadata(Some(&[])).await?;
    let owners = known.brokers.keys().map(|id| Resource::Broker(Some(*id))).collect();
    Ok(of_all(cluster, "KafkaBrokerConfig", owners))
}

/// Streams the response, because the settings of a thousand topics take 20 MB.
fn of_all(cluster: ClusterCall, kind: &'static str, owners: Vec<Resource>) -> HttpResponse {
    answer::stream(JSON, async move |sender| {
        sender.send(cluster.list_start(kind)).await;
        let sent = send_all(&cluster, &owners, &sender).await;
        sent.map_err(|error| io::Error::other(error.message))?;
        sender.send(LIST_END).await;
        Ok(())
    })
}

async fn send_all(
    cluster: &ClusterCall,
    owners: &[Resource],
    sender: &ChunkSender,
) -> HttpResult<()> {
    let node = cluster.call.node()?;
    let mut separator = "";
    for owner in owners {
        // The topic may have been deleted since it was listed.
        if matches!(owner, Resource::Topic(name) if topics::find(node, name).is_err()) {
            continue;
        }
        let mut piece = String::new();
        for entry in entries_of(cluster, owner).await? {
            piece.extend([separator, &resource(cluster, owner, &entry).to_string()]);
            separator = ",";
        }
        sender.send(node.memory.hold(piece.len())?.with(piece)).await;
    }
    Ok(())
}

pub(super) async fn set(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let Posted(SettingBody { value }) = cluster.call.json()?;
    apply(&cluster, &[change(cluster.call.parameter("name"), given(value))], false).await
}

pub(super) async fn reset(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    apply(&cluster, &[change(cluster.call.parameter("name"), None)], false).await
}

pub(super) async fn alter(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let Posted(ChangesBody { data, validate_only }) = cluster.call.json()?;
    apply(&cluster, &changes(data)?, given(validate_only).unwrap_or(false)).await
}

/// Changes the settings of several topics. The change can succeed for some topics and fail for others.
pub(super) async fn alter_topics(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let Posted(TopicsChangesBody { data, validate_only }) = cluster.call.json()?;
    let validate_only = given(validate_only).unwrap_or(false);
    let mut planned = Vec::new();
    for PostedTopicChanges { topic_name, configs } in data.0 {
        cluster.call.require(AclOperation::AlterConfigs, AclResourceType::Topic, &topic_name)?;
        planned.push((topic_name, changes(configs)?));
    }
    let mut failures = Vec::new();
    for (name, changes) in &planned {
        let altering = async {
            let topic = Resource::Topic(topics::find(cluster.call.node()?, name)?.name);
            HttpResult::Ok(cluster.admin.alter_configs(&topic, changes, validate_only).await?)
        };
        if let Err(HttpError { code, message, .. }) = altering.await {
            failures.push(json!({"topic_name": name, "error_code": code, "message": message}));
        }
    }
    if failures.is_empty() {
        return Ok(answer::empty());
    }
    let message = format!("{} of {} topics were refused", failures.len(), planned.len());
    let body = json!({"error_code": 207, "message": message, "failures": failures});
    Ok(answer::with_status(StatusCode::MULTI_STATUS, answer::json(JSON, &body)?))
}

fn changes(posted: PostedList<PostedChange>) -> HttpResult<Vec<ConfigChange>> {
    let changes = posted.0.into_iter().map(|one| match one.operation.as_deref() {
        None | Some("SET") => Ok(change(&one.name, given(one.value))),
        Some("DELETE") => Ok(change(&one.name, None)),
        Some(other) => {
            Err(HttpError::new(422, format!("the operation must be SET or DELETE, not {other:?}")))
        }
    });
    changes.collect()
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
    cluster.admin.alter_configs(&of_path(cluster).await?, changes, validate_only).await?;
    Ok(answer::empty())
}

async fn of_path(cluster: &ClusterCall) -> HttpResult<Resource> {
    Ok(match cluster.call.pattern {
        pattern if pattern.contains("{topic}") => {
            Resource::Topic(topics::of_path(&cluster.call)?.name)
        }
        pattern if pattern.contains("{broker}") => Resource::Broker(Some(cluster.broker().await?)),
        _ => Resource::Broker(None),
    })
}

async fn entries_of(cluster: &ClusterCall, owner: &Resource) -> HttpResult<Vec<ConfigEntry>> {
    let mut entries = cluster.admin.describe_configs(owner).await?;
    entries.indirect_sort_by(|one, other| one.name.cmp(&other.name));
    Ok(entries)
}

fn kind_of(owner: &Resource) -> &'static str {
    match owner {
        Resource::Topic(_) => "KafkaTopicConfig",
        Resource::Broker(Some(_)) => "KafkaBrokerConfig",
        _ => "KafkaClusterConfig",
    }
}

fn resource(cluster: &ClusterCall, owner: &Resource, entry: &ConfigEntry) -> Value {
    let synonyms = entry.synonyms.iter().map(|(name, value, source)| {
        json!({"name": name.as_str(), "value": value.as_deref(), "source": source_name(*source)})
    });
    let (field, value, path): (_, Value, _) = match owner {
        Resource::Topic(name) => {
            ("topic_name", name.as_str().into(), format!("/topics/{name}/configs"))
        }
        Resource::Broker(Some(id)) => ("broker_id", (*id).into(), format!("/brokers/{id}/configs")),
        _ => ("config_type", "BROKER".into(), "/broker-configs".to_owned()),
    };
    let fields = json!({
        field: value,
        "name": entry.name.as_str(),
        "value": entry.value.as_deref(),
        "is_default": entry.source == ConfigSource::Default,
        "is_read_only": entry.read_only,
        "is_sensitive": entry.sensitive,
        "source": source_name(entry.source),
        "synonyms": synonyms.collect::<Vec<_>>(),
    });
    cluster.resource(kind_of(owner), &format!("{path}/{}", entry.name), &[], fields)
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
