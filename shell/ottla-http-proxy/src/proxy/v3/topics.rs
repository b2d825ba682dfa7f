//! The routes of the REST proxy's API v3 for topics and their partitions.

use std::collections::BTreeMap;

use hyper::StatusCode;
use hyper::header::{HeaderValue, LOCATION};
use ottla_client::NewTopic;
use ottla_client::cluster::Topic;
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::fields::{BodyObject, Posted, PostedList, Unquoted, given};
use ottla_http_records::topics;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use serde::Deserialize;
use serde_json::{Value, json};

use super::links::ClusterCall;

/// Confluent's proxy spells this parameter differently for a list and for one topic, so both spellings are accepted.
pub(super) const QUERY: &[(&str, &str, &str)] = &[
    ("include_authorized_operations", "boolean", "Fills authorized_operations"),
    ("includeAuthorizedOperations", "boolean", "The same"),
];

#[derive(Deserialize)]
struct NewTopicBody {
    topic_name: String,
    partitions_count: Option<Unquoted<i32>>,
    replication_factor: Option<Unquoted<i16>>,
    replicas_assignments: Option<BTreeMap<usize, Vec<i32>>>,
    #[serde(default)]
    configs: PostedList<NewTopicSetting>,
    validate_only: Option<Unquoted<bool>>,
}

impl BodyObject for NewTopicBody {
    fn refusal(name: &str) -> Option<&'static str> {
        let is_setting = name.contains('.')
            || ["retention", "cleanup", "setting"].iter().any(|word| name.starts_with(word));
        is_setting.then_some("the settings of a topic belong into configs")
    }
}

#[derive(Deserialize)]
struct NewTopicSetting {
    name: String,
    value: Option<Unquoted<String>>,
}

impl BodyObject for NewTopicSetting {
    const DECISIVE: &'static [&'static str] = &["value"];
}

#[derive(Deserialize)]
struct AddPartitionsBody {
    partitions_count: Unquoted<i32>,
}

impl BodyObject for AddPartitionsBody {
    fn refusal(name: &str) -> Option<&'static str> {
        let is_change =
            name.contains('.') || name.starts_with("replica") || name.starts_with("config");
        is_change.then_some("this route only adds partitions")
    }
}

pub(super) fn schema() -> Value {
    json!({"type": "object", "required": ["topic_name"], "properties": {
        "topic_name": {"type": "string", "pattern": "^[a-zA-Z0-9._-]{1,249}$"},
        "partitions_count": {"type": "integer"},
        "replication_factor": {"type": "integer"},
        "replicas_assignments": {"type": "object", "additionalProperties": {"type": "array", "items": {"type": "integer"}}},
        "configs": {"type": "array", "items": {"type": "object", "required": ["name"], "properties": {
            "name": {"type": "string"}, "value": {"type": ["string", "null"]},
        }}},
        "validate_only": {"type": "boolean"},
    }})
}

pub(super) fn add_partitions_schema() -> Value {
    json!({"type": "object", "required": ["partitions_count"], "properties": {"partitions_count": {"type": "integer"}}})
}

pub(super) async fn list(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let wants_authorized_operations = wants_authorized_operations(&cluster)?;
    let known = cluster.admin.list_topics().await?;
    let all = || {
        let listed = known.topics.values().filter(|one| one.error_code == 0 && !one.is_internal);
        listed.map(|topic| resource(&cluster, topic, wants_authorized_operations))
    };
    cluster.long_list("KafkaTopic", known.topics.len(), all).await
}

pub(super) async fn get(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    answer::json(
        JSON,
        &resource(&cluster, &cluster.topic().await?, wants_authorized_operations(&cluster)?),
    )
}

pub(super) async fn create(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let Posted::<NewTopicBody>(body) = cluster.call.json()?;
    let assignments = body.replicas_assignments.unwrap_or_default();
    if !assignments.keys().copied().eq(0..assignments.len()) {
        return Err(HttpError::new(
            422,
            "replicas_assignments must name the partitions from 0 on, without a gap",
        ));
    }
    let setting = |one: NewTopicSetting| Some((one.name.into(), given(one.value)?.into()));
    let topic = NewTopic {
        name: body.topic_name.into(),
        partitions: given(body.partitions_count),
        replication_factor: given(body.replication_factor),
        assignments: assignments.into_values().collect(),
        configs: body.configs.0.into_iter().filter_map(setting).collect(),
    };
    check_counts(&topic)?;
    let validate_only = given(body.validate_only).unwrap_or(false);
    cluster.admin.create_topic(&topic, validate_only).await?;
    // Read the new topic from this node's metadata, because the caller may lack the permission to describe it.
    let image = cluster.call.node()?.gateway.image();
    let created =
        image.topics.get(&topic.name).map(|one| (one.partitions.len(), one.replication_factor()));
    let described = outline(&cluster, &topic.name, false, created.unwrap_or(asked_counts(&topic)));
    let mut answer = answer::json(JSON, &described)?;
    let location = described["metadata"]["self"].as_str().map(HeaderValue::from_str);
    answer.headers_mut().extend(location.and_then(Result::ok).map(|url| (LOCATION, url)));
    Ok(answer::with_status(
        if validate_only { StatusCode::OK } else { StatusCode::CREATED },
        answer,
    ))
}

/// The numbers of partitions and of replicas. 0 stands for the cluster's default.
fn asked_counts(topic: &NewTopic) -> (usize, usize) {
    let count = |number: Option<i32>| number.and_then(|one| one.try_into().ok()).unwrap_or(0);
    match topic.assignments.first() {
        Some(replicas) => (topic.assignments.len(), replicas.len()),
        None => (count(topic.partitions), count(topic.replication_factor.map(i32::from))),
    }
}

/// Checks that the counts agree with the explicit assignments, because the client sends only the assignments.
fn check_counts(topic: &NewTopic) -> HttpResult<()> {
    let (partitions, replicas) = asked_counts(topic);
    let differs = |number: Option<i32>, count: usize| {
        number.and_then(|one| usize::try_from(one).ok()).is_some_and(|one| one != count)
    };
    if differs(topic.partitions, partitions)
        || differs(topic.replication_factor.map(i32::from), replicas)
    {
        let text = "partitions_count or replication_factor contradicts replicas_assignments";
        return Err(HttpError::new(422, text));
    }
    Ok(())
}

pub(super) async fn grow(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let name = topics::of_path(&cluster.call)?.name;
    let Posted(AddPartitionsBody { partitions_count: Unquoted(count) }) = cluster.call.json()?;
    cluster.admin.create_partitions(&name, count, false).await?;
    get(cluster).await
}

pub(super) async fn delete(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.admin.delete_topic(&topics::of_path(&cluster.call)?.name).await?;
    Ok(answer::empty())
}

fn wants_authorized_operations(cluster: &ClusterCall) -> HttpResult<bool> {
    let [one, other] = [0, 1].map(|at| cluster.call.query(QUERY[at].0));
    Ok(one?.or(other?).unwrap_or(false))
}

fn resource(cluster: &ClusterCall, topic: &Topic, wants_authorized_operations: bool) -> Value {
    use AclOperation::{
        Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
    };
    let replicas = topic.partitions.first().map_or(0, |first| first.replicas.len());
    let mut described =
        outline(cluster, &topic.name, topic.is_internal, (topic.partitions.len(), replicas));
    if wants_authorized_operations {
        let all = [Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
        let may = |one: &AclOperation| cluster.call.may(*one, AclResourceType::Topic, &topic.name);
        described["authorized_operations"] =
            all.into_iter().filter(may).map(|one| one.name()).collect();
    }
    described
}

fn outline(
    cluster: &ClusterCall,
    name: &str,
    is_internal: bool,
    (partitions, replicas): (usize, usize),
) -> Value {
    let fields = json!({
        "topic_name": name,
        "is_internal": is_internal,
        "replication_factor": replicas,
        "partitions_count": partitions,
        "authorized_operations": [],
        "partition_reassignments": cluster.link(&format!("/topics/{name}/partitions/-/reassignment")),
    });
    cluster.resource("KafkaTopic", &format!("/topics/{name}"), &["partitions", "configs"], fields)
}
