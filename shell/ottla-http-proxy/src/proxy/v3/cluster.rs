//! The routes of the REST proxy's API v3 that describe the cluster and its brokers.

use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use serde_json::{Value, json};

use super::links::ClusterCall;

pub(super) async fn list(call: HttpCall) -> HttpResult<HttpResponse> {
    let cluster = ClusterCall::new(call)?;
    cluster.list("KafkaCluster", [described(&cluster).await?])
}

pub(super) async fn get(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    answer::json(JSON, &described(&cluster).await?)
}

pub(super) async fn brokers(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.list("KafkaBroker", all_brokers(&cluster).await?)
}

pub(super) async fn broker(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.pick(all_brokers(&cluster).await?, "broker_id", "broker")
}

async fn described(cluster: &ClusterCall) -> HttpResult<Value> {
    let controller = cluster.admin.client().metadata(Some(&[])).await?.controller_id;
    let fields = json!({
        "controller": (controller >= 0).then(|| cluster.link(&format!("/brokers/{controller}"))),
        "partition_reassignments": cluster.link("/topics/-/partitions/-/reassignment"),
    });
    Ok(cluster.resource(
        "KafkaCluster",
        "",
        &["acls", "brokers", "broker-configs", "consumer-groups", "topics"],
        fields,
    ))
}

async fn all_brokers(cluster: &ClusterCall) -> HttpResult<Vec<Value>> {
    let known = cluster.admin.client().metadata(Some(&[])).await?;
    let brokers = known.brokers.values().map(|one| {
        let fields = json!({"broker_id": one.id, "host": one.host.as_str(), "port": one.port, "rack": one.rack.as_deref()});
        cluster.resource("KafkaBroker", &format!("/brokers/{}", one.id), &["configs", "partition-replicas"], fields)
    });
    Ok(brokers.collect())
}
