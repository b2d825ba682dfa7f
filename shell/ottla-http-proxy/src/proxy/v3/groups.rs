//! The routes of the REST proxy's API v3 for consumer groups, their members and their lag.

use std::time::Duration;

use hyper::StatusCode;
use ottla_client::admin::{GroupDescription, GroupListing, GroupMember};
use ottla_client::{Isolation, Lane, OffsetSpec, Target, TopicPartition};
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::escaped;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::topics;
use ottla_protocol::Str;
use ottla_protocol::messages::ConsumerGroupDescribeRequest;
use ottla_trees::{CollectTree, IndirectSort};
use serde_json::{Value, json};

use super::links::ClusterCall;
use super::partitions;

pub(super) async fn list(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let mut listed = cluster.admin.list_groups().await?;
    let mut groups = Vec::new();
    listed.retain(|one| matches!(one.protocol_type.as_str(), "" | "consumer"));
    for one in listed {
        match described(&cluster, &one.group).await {
            // The group has ended since it was listed.
            Err(error) if error.status == StatusCode::NOT_FOUND => {}
            // With DESCRIBE on the cluster, the list also has groups that the caller may not describe. They are returned with fewer
            // details.
            Err(error) if error.status == StatusCode::FORBIDDEN => {
                let text =
                    "partition_assignor is empty where the caller may not DESCRIBE the group";
                cluster.call.warn(text.to_owned());
                groups.push(TypedGroup::of_listing(one));
            }
            found => groups.push(found?),
        }
    }
    let all = || groups.iter().map(|group| resource(&cluster, group));
    cluster.long_list("KafkaConsumerGroup", groups.len(), all).await
}

pub(super) async fn get(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let name = Str::copy_from(cluster.call.parameter("group"));
    answer::json(JSON, &resource(&cluster, &described(&cluster, &name).await?))
}

pub(super) async fn assignments(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let assigned = assigned(&cluster).await?;
    let all = || assigned.iter().map(|at| assignment_resource(&cluster, at));
    cluster.long_list("KafkaConsumerAssignment", assigned.len(), all).await
}

pub(super) async fn assignment(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let mut assigned = assigned(&cluster).await?;
    assigned.retain(|at| is_of_path(&cluster, at));
    let found = assigned.iter().map(|at| assignment_resource(&cluster, at));
    cluster.pick(found.collect(), "partition_id", "partition")
}

pub(super) async fn consumers(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.list("KafkaConsumer", members(&cluster).await?)
}

pub(super) async fn consumer(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    cluster.pick(members(&cluster).await?, "consumer_id", "consumer")
}

pub(super) async fn lag(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let group = of_path(&cluster).await?;
    let mut lags = all_lags(&cluster, &group).await?;
    lags.retain(|one| is_of_path(&cluster, &one.at));
    let found = lags.iter().map(|one| lag_resource(&cluster, one));
    cluster.pick(found.collect(), "partition_id", "partition")
}

pub(super) async fn lags(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let group = of_path(&cluster).await?;
    let lags = all_lags(&cluster, &group).await?;
    let all = || lags.iter().map(|one| lag_resource(&cluster, one));
    cluster.long_list("KafkaConsumerLag", lags.len(), all).await
}

pub(super) async fn lag_summary(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let described = of_path(&cluster).await?;
    let group = cluster.call.parameter("group");
    let lags = all_lags(&cluster, &described).await?;
    let worst = lags.iter().max_by_key(|one| one.lag());
    let worst = worst
        .ok_or_else(|| HttpError::new(404, format!("group {group:?} has committed no offsets")))?;
    let total = lags.iter().map(CommittedLag::lag).fold(0, i64::saturating_add);
    let mut fields = json!({
        "consumer_group_id": group,
        "max_lag": worst.lag(),
        "total_lag": total,
        "max_lag_consumer": cluster.link(&member_path(group, worst.owner.map_or("", |one| &one.member_id))),
        "max_lag_partition": cluster.link(&partitions::path_of(&worst.at.topic, worst.at.partition)),
    });
    let worst = lag_resource(&cluster, worst);
    for name in ["consumer_id", "instance_id", "client_id", "topic_name", "partition_id"] {
        fields[format!("max_lag_{name}")] = worst[name].clone();
    }
    let path = format!("{}/lag-summary", path_of(group));
    answer::json(JSON, &cluster.resource("KafkaConsumerGroupLagSummary", &path, &[], fields))
}

async fn of_path(cluster: &ClusterCall) -> HttpResult<GroupDescription> {
    Ok(typed(cluster, &Str::copy_from(cluster.call.parameter("group"))).await?.1)
}

async fn typed(cluster: &ClusterCall, name: &Str) -> HttpResult<(&'static str, GroupDescription)> {
    let found = Some(cluster.admin.describe_typed_group(name).await?);
    let found = found.filter(|(_, group)| group.state != "Dead");
    found.ok_or_else(|| HttpError::new(404, format!("group {name:?} does not exist")))
}

/// A group without its members.
struct TypedGroup {
    group: GroupDescription,
    kind: &'static str,
    /// The group uses the `consumer` protocol, but some of its members still use `classic`.
    is_mixed: bool,
}

impl TypedGroup {
    fn of_listing(listing: GroupListing) -> TypedGroup {
        let GroupListing { group, protocol_type, state, kind, coordinator } = listing;
        let protocol = Str::default();
        let members = Vec::new();
        let group =
            GroupDescription { group, state, protocol_type, protocol, coordinator, members };
        TypedGroup {
            group,
            kind: if kind == "consumer" { "consumer" } else { "classic" },
            is_mixed: false,
        }
    }
}

async fn described(cluster: &ClusterCall, name: &Str) -> HttpResult<TypedGroup> {
    const CLASSIC_MEMBER: i8 = 0;
    let (kind, group) = typed(cluster, name).await?;
    let mut is_mixed = false;
    if kind == "consumer" && !group.members.is_empty() {
        let request =
            ConsumerGroupDescribeRequest { group_ids: vec![name.clone()], ..Default::default() };
        let client = cluster.admin.client();
        let to = Target::Broker(group.coordinator);
        for one in client.call(to, Lane::default(), &request, Duration::ZERO).await?.groups {
            ottla_client::Error::check(
                one.error_code,
                || format!("describe group {name:?}"),
                None,
            )?;
            is_mixed |= one.members.iter().any(|member| member.member_type == CLASSIC_MEMBER);
        }
    }
    Ok(TypedGroup { group: GroupDescription { members: Vec::new(), ..group }, kind, is_mixed })
}

/// The partitions of the member in the path.
async fn assigned(cluster: &ClusterCall) -> HttpResult<Vec<TopicPartition>> {
    let wanted = cluster.call.parameter("consumer");
    let members = of_path(cluster).await?.members;
    let member = members.into_iter().find(|member| member.member_id == wanted);
    let missing = || HttpError::new(404, format!("there is no consumer {wanted:?}"));
    let mut assigned = member.ok_or_else(missing)?.assignment;
    assigned.sort();
    Ok(assigned)
}

fn is_of_path(cluster: &ClusterCall, at: &TopicPartition) -> bool {
    let [topic, partition] = ["topic", "partition"].map(|name| cluster.call.parameter(name));
    at.topic == topic && partition.parse() == Ok(at.partition)
}

fn assignment_resource(cluster: &ClusterCall, at: &TopicPartition) -> Value {
    let [group, member] = ["group", "consumer"].map(|name| cluster.call.parameter(name));
    let TopicPartition { topic, partition } = at;
    let fields = json!({
        "consumer_group_id": group,
        "consumer_id": member,
        "topic_name": topic.as_str(),
        "partition_id": partition,
        "partition": cluster.link(&partitions::path_of(topic, *partition)),
        "lag": cluster.link(&format!("{}/lags/{topic}/partitions/{partition}", path_of(group))),
    });
    let path = format!("{}/assignments/{topic}/partitions/{partition}", member_path(group, member));
    cluster.resource("KafkaConsumerAssignment", &path, &[], fields)
}

fn member_path(group: &str, member: &str) -> String {
    format!("{}/consumers/{}", path_of(group), escaped(member))
}

fn path_of(group: &str) -> String {
    format!("/consumer-groups/{}", escaped(group))
}

fn resource(cluster: &ClusterCall, TypedGroup { group, kind, is_mixed }: &TypedGroup) -> Value {
    let fields = json!({
        "consumer_group_id": group.group.as_str(),
        "is_simple": group.protocol_type.is_empty(),
        "partition_assignor": group.protocol.as_str(),
        "state": group.state.replace("Rebalance", "_Rebalance").to_ascii_uppercase(),
        "type": kind.to_ascii_uppercase(),
        "is_mixed_consumer_group": is_mixed,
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
        let path = member_path(&group, &member.member_id);
        cluster.resource(
            "KafkaConsumer",
            &path,
            &["assignments"],
            member_fields(&group, Some(member)),
        )
    });
    Ok(members.collect())
}

struct CommittedLag<'a> {
    at: TopicPartition,
    owner: Option<&'a GroupMember>,
    committed: i64,
    end: i64,
}

impl CommittedLag<'_> {
    fn lag(&self) -> i64 {
        self.end.saturating_sub(self.committed).max(0)
    }
}

/// Returns the group's lag in each partition, with the largest lag first.
async fn all_lags<'a>(
    cluster: &ClusterCall,
    GroupDescription { group, members, .. }: &'a GroupDescription,
) -> HttpResult<Vec<CommittedLag<'a>>> {
    let node = cluster.call.node()?;
    let owners =
        members.iter().flat_map(|one| one.assignment.iter().map(move |at| (at, one))).collect_map();
    // Read the committed offsets before the end offsets. In the other order they could be higher than the end offsets.
    let mut committed = cluster.admin.group_offsets(group).await?;
    committed.retain(|at, _| {
        topics::find(node, &at.topic).and_then(|topic| topic.partition(at.partition)).is_ok()
    });
    let wanted: Vec<_> = committed.keys().map(|at| (at.clone(), OffsetSpec::Latest)).collect();
    let ends = cluster.admin.list_offsets(&wanted, Isolation::ReadUncommitted).await?;
    let lags = committed.into_iter().filter_map(|(at, committed)| {
        let end = ends.get(&at)?.offset;
        let owner = owners.get(&at).copied();
        Some(CommittedLag { at, owner, committed: committed.offset, end })
    });
    let mut lags: Vec<_> = lags.collect();
    lags.indirect_sort_by_key(|one| std::cmp::Reverse(one.lag()));
    Ok(lags)
}

fn lag_resource(cluster: &ClusterCall, one: &CommittedLag<'_>) -> Value {
    let group = cluster.call.parameter("group");
    let TopicPartition { topic, partition } = &one.at;
    let mut fields = member_fields(group, one.owner);
    (fields["topic_name"], fields["partition_id"]) = (topic.as_str().into(), (*partition).into());
    (fields["current_offset"], fields["log_end_offset"]) = (one.committed.into(), one.end.into());
    fields["lag"] = one.lag().into();
    let path = format!("{}/lags/{topic}/partitions/{partition}", path_of(group));
    cluster.resource("KafkaConsumerLag", &path, &[], fields)
}
