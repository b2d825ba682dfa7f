//! Topics and their partitions.

use std::collections::BTreeMap;

use hyper::StatusCode;
use ottla_client::NewTopic;
use ottla_client::cluster::Topic;
use serde::Deserialize;
use serde_json::{Value, json};

use super::links::ClusterCall;
use crate::answer::{self, HttpResponse, JSON};
use crate::error::{HttpError, HttpResult};
use crate::records::topics;

#[derive(Deserialize)]
struct NewTopicBody {
    topic_name: String,
    partitions_count: Option<i32>,
    replication_factor: Option<i16>,
    #[serde(default)]
    replicas_assignments: BTreeMap<usize, Vec<i32>>,
    #[serde(default)]
    configs: Vec<NewTopicSetting>,
    #[serde(default)]
    validate_only: bool,
}

#[derive(Deserialize)]
struct NewTopicSetting {
    name: String,
    value: Option<String>,
}

#[derive(Deserialize)]
struct GrowthBody {
    partitions_count: i32,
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

pub(super) fn growth_schema() -> Value {
    json!({"type": "object", "required": ["partitions_count"], "properties": {"partitions_count": {"type": "integer"}}})
}

pub(super) async fn list(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let known = cluster.admin.list_topics().await?;
    let listed = known.topics.values().filter(|topic| topic.error_code == 0 && !topic.is_internal);
    cluster.list("KafkaTopic", listed.map(|topic| resource(&cluster, topic)))
}

pub(super) async fn get(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    answer::json(JSON, &resource(&cluster, &of_path(&cluster).await?))
}

pub(super) async fn create(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let body: NewTopicBody = cluster.call.json()?;
    if !body.replicas_assignments.keys().copied().eq(0..body.replicas_assignments.len()) {
        return Err(HttpError::new(
            422,
            "replicas_assignments must name the partitions from 0 on, without a gap",
        ));
    }
    let topic = NewTopic {
        name: body.topic_name.into(),
        partitions: body.partitions_count,
        replication_factor: body.replication_factor,
        assignments: body.replicas_assignments.into_values().collect(),
        configs: body
            .configs
            .into_iter()
            .filter_map(|one| Some((one.name.into(), one.value?.into())))
            .collect(),
    };
    cluster.admin.create_topic(&topic, body.validate_only).await?;
    // The caller may lack the right to describe its new topic.
    let image = cluster.call.node()?.gateway.image();
    let created =
        image.topics.get(&topic.name).map(|one| (one.partitions.len(), one.replication_factor()));
    let status = if body.validate_only { StatusCode::OK } else { StatusCode::CREATED };
    let answer =
        answer::json(JSON, &outline(&cluster, &topic.name, false, created.unwrap_or_default()))?;
    Ok(answer::with_status(status, answer))
}

pub(super) async fn grow(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let (name, body) = (topics::of_path(&cluster.call)?.name, cluster.call.json::<GrowthBody>()?);
    cluster.admin.create_partitions(&name, body.partitions_count, false).await?;
    get(cluster).await
}

pub(super) async fn delete(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.admin.delete_topic(&topics::of_path(&cluster.call)?.name).await?;
    Ok(answer::empty())
}

pub(super) async fn partitions(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.list("KafkaPartition", all_partitions(&cluster).await?)
}

pub(super) async fn partition(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.pick(all_partitions(&cluster).await?, "partition_id", "partition")
}

async fn of_path(cluster: &ClusterCall) -> HttpResult<Topic> {
    Ok(cluster.admin.describe_topic(&topics::of_path(&cluster.call)?.name).await?)
}

fn resource(cluster: &ClusterCall, topic: &Topic) -> Value {
    let replicas = topic.partitions.first().map_or(0, |first| first.replicas.len());
    outline(cluster, &topic.name, topic.is_internal, (topic.partitions.len(), replicas))
}

fn outline(
    cluster: &ClusterCall,
    name: &str,
    is_internal: bool,
    (partitions, replicas): (usize, usize),
) -> Value {
    let fields = json!({"topic_name": name, "is_internal": is_internal, "replication_factor": replicas, "partitions_count": partitions});
    cluster.resource("KafkaTopic", &format!("/topics/{name}"), &["partitions", "configs"], fields)
}

async fn all_partitions(cluster: &ClusterCall) -> HttpResult<Vec<Value>> {
    let Topic { name, partitions, .. } = of_path(cluster).await?;
    let partitions = partitions.iter().map(|one| {
        let leader = (one.leader >= 0).then(|| cluster.link(&format!("/brokers/{}", one.leader)));
        let fields =
            json!({"topic_name": name.as_str(), "partition_id": one.index, "leader": leader});
        cluster.resource(
            "KafkaPartition",
            &format!("/topics/{name}/partitions/{}", one.index),
            &[],
            fields,
        )
    });
    Ok(partitions.collect())
}
