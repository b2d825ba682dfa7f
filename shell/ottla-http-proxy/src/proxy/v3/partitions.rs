//! The routes of the REST proxy's API v3 for partitions: their offsets, their replicas and their reassignments.

use ottla_client::admin::Reassignment;
use ottla_client::cluster::{Partition, Topic};
use ottla_client::{Isolation, OffsetSpec, TopicPartition};
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::error::{HttpError, HttpResult};
use serde_json::{Value, json};

use super::links::ClusterCall;

const BOTH_ENDS: &str = "earliest_and_latest";
pub(super) const OFFSET_QUERY: &[(&str, &str, &str)] =
    &[("offset_type", "string", "Only earliest_and_latest, the default")];

pub(super) async fn list(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let Topic { name, partitions, .. } = &cluster.topic().await?;
    let all = || partitions.iter().map(|one| resource(&cluster, name, one));
    cluster.long_list("KafkaPartition", partitions.len(), all).await
}

pub(super) async fn get(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let topic = cluster.topic().await?;
    answer::json(JSON, &resource(&cluster, &topic.name, of_path(&cluster, &topic)?))
}

pub(super) async fn offsets(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    if cluster.call.queries("offset_type").any(|kind| kind != BOTH_ENDS) {
        return Err(HttpError::new(400, format!("offset_type must be {BOTH_ENDS}")));
    }
    let topic = cluster.topic().await?;
    let at = TopicPartition::new(&topic.name, of_path(&cluster, &topic)?.index);
    let mut fields = json!({"topic_name": at.topic.as_str(), "partition_id": at.partition});
    for (name, spec) in
        [("earliest_offset", OffsetSpec::Earliest), ("latest_offset", OffsetSpec::Latest)]
    {
        let wanted = [(at.clone(), spec)];
        let found = cluster.admin.list_offsets(&wanted, Isolation::ReadUncommitted).await?;
        fields[name] = json!(found.get(&at).map(|found| found.offset));
    }
    let path = format!("{}/offset", path_of(&at.topic, at.partition));
    answer::json(JSON, &cluster.resource("KafkaPartitionWithOffsets", &path, &[], fields))
}

pub(super) async fn replicas(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.list("KafkaReplica", all_replicas(&cluster).await?)
}

pub(super) async fn replica(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.pick(all_replicas(&cluster).await?, "broker_id", "broker")
}

pub(super) async fn of_broker(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let broker = cluster.broker().await?;
    let known = cluster.admin.list_topics().await?;
    let all = || {
        let listed = known.topics.values().filter(|one| one.error_code == 0 && !one.is_internal);
        let partitions =
            listed.flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)));
        let own = partitions.filter(|(_, one)| one.replicas.contains(&broker));
        own.map(|(topic, one)| replica_resource(&cluster, &topic.name, one, broker))
    };
    cluster.long_list("KafkaReplica", usize::MAX, all).await
}

/// Lists the reassignments of the topic in the path, or of all topics.
pub(super) async fn reassignments(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let mut moves = cluster.admin.list_reassignments().await?;
    let topic = cluster.call.parameter("topic");
    moves.retain(|at, _| topic.is_empty() || at.topic == topic);
    let all = || moves.iter().map(|(at, one)| move_resource(&cluster, at, one));
    cluster.long_list("KafkaReassignment", moves.len(), all).await
}

pub(super) async fn reassignment(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let [topic, partition] = ["topic", "partition"].map(|name| cluster.call.parameter(name));
    let moves = cluster.admin.list_reassignments().await?;
    let found =
        moves.iter().find(|(at, _)| at.topic == topic && partition.parse() == Ok(at.partition));
    let (at, one) = found.ok_or_else(|| {
        HttpError::new(404, format!("no replica of {topic}-{partition} is being moved"))
    })?;
    answer::json(JSON, &move_resource(&cluster, at, one))
}

pub(super) fn path_of(topic: &str, partition: i32) -> String {
    format!("/topics/{topic}/partitions/{partition}")
}

fn of_path<'a>(cluster: &ClusterCall, topic: &'a Topic) -> HttpResult<&'a Partition> {
    let wanted = cluster.call.parameter("partition");
    let found = wanted.parse().ok().and_then(|index| topic.partition(index));
    found.ok_or_else(|| HttpError::new(404, format!("there is no partition {wanted:?}")))
}

async fn all_replicas(cluster: &ClusterCall) -> HttpResult<Vec<Value>> {
    let topic = cluster.topic().await?;
    let partition = of_path(cluster, &topic)?;
    let described = |broker: &i32| replica_resource(cluster, &topic.name, partition, *broker);
    Ok(partition.replicas.iter().map(described).collect())
}

fn resource(cluster: &ClusterCall, topic: &str, partition: &Partition) -> Value {
    let Partition { index, leader, .. } = partition;
    let leader = (*leader >= 0).then(|| cluster.link(&format!("/brokers/{leader}")));
    let fields = json!({"topic_name": topic, "partition_id": index, "leader": leader});
    cluster.resource(
        "KafkaPartition",
        &path_of(topic, *index),
        &["replicas", "reassignment"],
        fields,
    )
}

fn replica_resource(cluster: &ClusterCall, topic: &str, of: &Partition, broker: i32) -> Value {
    let fields = json!({
        "topic_name": topic,
        "partition_id": of.index,
        "broker_id": broker,
        "is_leader": of.leader == broker,
        "is_in_sync": of.isr.contains(&broker),
        "broker": cluster.link(&format!("/brokers/{broker}")),
    });
    let path = format!("{}/replicas/{broker}", path_of(topic, of.index));
    cluster.resource("KafkaReplica", &path, &[], fields)
}

fn move_resource(cluster: &ClusterCall, at: &TopicPartition, one: &Reassignment) -> Value {
    let path = path_of(&at.topic, at.partition);
    let fields = json!({
        "topic_name": at.topic.as_str(),
        "partition_id": at.partition,
        "adding_replicas": one.adding,
        "removing_replicas": one.removing,
        "replicas": cluster.link(&format!("{path}/replicas")),
    });
    cluster.resource("KafkaReassignment", &format!("{path}/reassignment"), &[], fields)
}
