//! The routes of the REST proxy's API v2 that describe brokers, topics and partitions.

use ottla_client::admin::Resource;
use ottla_client::cluster::Partition;
use ottla_client::{Admin, Isolation, OffsetSpec};
use ottla_http::answer::{self, HttpResponse};
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http_records::topics;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use serde_json::{Map, Value, json};

use super::media::V2;

pub(super) async fn brokers(call: HttpCall) -> HttpResult<HttpResponse> {
    let cluster = call.client()?.metadata(Some(&[])).await?;
    answer::json(V2, &json!({"brokers": cluster.brokers.keys().collect::<Vec<_>>()}))
}

pub(super) async fn topics(call: HttpCall) -> HttpResult<HttpResponse> {
    let cluster = call.client()?.metadata(None).await?;
    let listed =
        cluster.topics.values().filter(|topic| topic.error_code == 0 && !topic.is_internal);
    answer::json(V2, &listed.map(|topic| topic.name.as_str()).collect::<Vec<_>>())
}

pub(super) async fn topic(call: HttpCall) -> HttpResult<HttpResponse> {
    let name = topics::of_path(&call)?.name;
    let mut configs = Map::new();
    if call.may(AclOperation::DescribeConfigs, AclResourceType::Topic, &name) {
        let entries =
            Admin::new(call.client()?).describe_configs(&Resource::Topic(name.clone())).await?;
        configs.extend(
            entries.iter().map(|entry| (entry.name.to_string(), json!(entry.value.as_deref()))),
        );
    } else {
        call.warn("configs is empty, because the caller may not DESCRIBE_CONFIGS".to_owned());
    }
    answer::json(
        V2,
        &json!({"name": name.as_str(), "configs": configs, "partitions": described(&call).await?}),
    )
}

pub(super) async fn partitions(call: HttpCall) -> HttpResult<HttpResponse> {
    answer::json(V2, &described(&call).await?)
}

pub(super) async fn partition(call: HttpCall) -> HttpResult<HttpResponse> {
    let index = topics::of_path(&call)?.partition_of_path(&call)?.partition;
    answer::json(V2, &described(&call).await?.iter().find(|one| one["partition"] == index))
}

pub(super) async fn offsets(call: HttpCall) -> HttpResult<HttpResponse> {
    let partition = topics::of_path(&call)?.partition_of_path(&call)?;
    let admin = Admin::new(call.client()?);
    let mut ends = Map::new();
    for (name, spec) in
        [("beginning_offset", OffsetSpec::Earliest), ("end_offset", OffsetSpec::Latest)]
    {
        let found =
            admin.list_offsets(&[(partition.clone(), spec)], Isolation::ReadUncommitted).await?;
        ends.insert(name.to_owned(), json!(found.get(&partition).map(|found| found.offset)));
    }
    answer::json(V2, &ends)
}

async fn described(call: &HttpCall) -> HttpResult<Vec<Value>> {
    let topic = Admin::new(call.client()?).describe_topic(&topics::of_path(call)?.name).await?;
    let describe = |Partition { index, leader, replicas, isr, .. }: &Partition| {
        let replica =
            |id: &i32| json!({"broker": id, "leader": id == leader, "in_sync": isr.contains(id)});
        json!({"partition": index, "leader": leader, "replicas": replicas.iter().map(replica).collect::<Vec<_>>()})
    };
    Ok(topic.partitions.iter().map(describe).collect())
}
