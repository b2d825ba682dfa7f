//! Consumer groups, their members and their lag.

use std::collections::BTreeMap;

use ottla_client::admin::{GroupDescription, GroupMember};
use ottla_client::{Isolation, OffsetSpec};
use ottla_protocol::Str;
use serde_json::{Value, json};

use super::links::ClusterCall;
use crate::answer::{self, HttpResponse, JSON};
use crate::call::escaped;
use crate::error::{HttpError, HttpResult};
use crate::records::topics;

pub(super) async fn list(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let listed = cluster.admin.list_groups().await?;
    // The assignor would take one more request for each group.
    let groups = listed
        .iter()
        .filter(|one| matches!(one.protocol_type.as_str(), "" | "consumer"))
        .map(|one| {
            let (group, state, protocol_type) =
                (one.group.clone(), one.state.clone(), one.protocol_type.clone());
            let (protocol, members) = (Str::default(), Vec::new());
            resource(
                &cluster,
                &GroupDescription {
                    group,
                    state,
                    protocol_type,
                    protocol,
                    coordinator: one.coordinator,
                    members,
                },
            )
        });
    cluster.list("KafkaConsumerGroup", groups)
}

pub(super) async fn get(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    answer::json(JSON, &resource(&cluster, &of_path(&cluster).await?))
}

pub(super) async fn consumers(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.list("KafkaConsumer", members(&cluster).await?)
}

pub(super) async fn consumer(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.pick(members(&cluster).await?, "consumer_id", "consumer")
}

pub(super) async fn lag(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let mut lags = all_lags(&cluster).await?;
    lags.retain(|one| one["topic_name"] == cluster.call.parameter("topic"));
    cluster.pick(lags, "partition_id", "partition")
}

pub(super) async fn lags(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.list("KafkaConsumerLag", all_lags(&cluster).await?)
}

pub(super) async fn lag_summary(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let (lags, group) = (all_lags(&cluster).await?, cluster.call.parameter("group"));
    let lag = |one: &Value| one["lag"].as_i64().unwrap_or(0);
    let worst = lags.iter().max_by_key(|one| lag(one));
    let worst = worst
        .ok_or_else(|| HttpError::new(404, format!("group {group:?} has committed no offsets")))?;
    let total = lags.iter().map(lag).fold(0, i64::saturating_add);
    let mut fields = json!({"consumer_group_id": group, "max_lag": lag(worst), "total_lag": total});
    for name in ["consumer_id", "instance_id", "client_id", "topic_name", "partition_id"] {
        fields[format!("max_lag_{name}")] = worst[name].clone();
    }
    let path = format!("{}/lag-summary", path_of(group));
    answer::json(JSON, &cluster.resource("KafkaConsumerGroupLagSummary", &path, &[], fields))
}

async fn of_path(cluster: &ClusterCall) -> HttpResult<GroupDescription> {
    let name = Str::copy_from(cluster.call.parameter("group"));
    let group =
        Some(cluster.admin.describe_group(&name).await?).filter(|group| group.state != "Dead");
    group.ok_or_else(|| HttpError::new(404, format!("group {name:?} does not exist")))
}

fn path_of(group: &str) -> String {
    format!("/consumer-groups/{}", escaped(group))
}

fn resource(cluster: &ClusterCall, group: &GroupDescription) -> Value {
    let fields = json!({
        "consumer_group_id": group.group.as_str(),
        "is_simple": group.protocol_type.is_empty(),
        "partition_assignor": group.protocol.as_str(),
        "state": group.state.replace("Rebalance", "_Rebalance").to_ascii_uppercase(),
        "coordinator": cluster.link(&format!("/brokers/{}", group.coordinator)),
    });
    cluster.resource(
        "KafkaConsumerGroup",
        &path_of(&group.group),
        &["consumers", "lag-summary"],
        fields,
    )
}

fn member_fields(group: &str, member: Option<&GroupMember>) -> Value {
    json!({
        "consumer_group_id": group,
        "consumer_id": member.map_or("", |member| &member.member_id),
        "instance_id": member.and_then(|member| member.instance_id.as_deref()),
        "client_id": member.map_or("", |member| &member.client_id),
    })
}

async fn members(cluster: &ClusterCall) -> HttpResult<Vec<Value>> {
    let GroupDescription { group, members, .. } = of_path(cluster).await?;
    let members = members.iter().map(|member| {
        let path = format!("{}/consumers/{}", path_of(&group), escaped(&member.member_id));
        cluster.resource("KafkaConsumer", &path, &[], member_fields(&group, Some(member)))
    });
    Ok(members.collect())
}

async fn all_lags(cluster: &ClusterCall) -> HttpResult<Vec<Value>> {
    let (GroupDescription { group, members, .. }, node) =
        (of_path(cluster).await?, cluster.call.node()?);
    let owners: BTreeMap<_, _> =
        members.iter().flat_map(|one| one.assignment.iter().map(move |at| (at, one))).collect();
    // The committed offsets first: read after the ends, they could be ahead of them.
    let mut committed = cluster.admin.group_offsets(&group).await?;
    committed.retain(|at, _| {
        topics::find(node, &at.topic).and_then(|topic| topic.partition(at.partition)).is_ok()
    });
    let wanted: Vec<_> = committed.keys().map(|at| (at.clone(), OffsetSpec::Latest)).collect();
    let ends = cluster.admin.list_offsets(&wanted, Isolation::ReadUncommitted).await?;
    let lags = committed.iter().filter_map(|(at, committed)| {
        let (end, mut fields) =
            (ends.get(at)?.offset, member_fields(&group, owners.get(at).copied()));
        (fields["topic_name"], fields["partition_id"]) =
            (at.topic.as_str().into(), at.partition.into());
        (fields["current_offset"], fields["log_end_offset"]) =
            (committed.offset.into(), end.into());
        fields["lag"] = end.saturating_sub(committed.offset).max(0).into();
        let path = format!("{}/lags/{}/partitions/{}", path_of(&group), at.topic, at.partition);
        Some(cluster.resource("KafkaConsumerLag", &path, &[], fields))
    });
    Ok(lags.collect())
}
