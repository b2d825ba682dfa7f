//! The state and the settings from which `advise` and `may-stop` judge a cluster. A part that cannot be read is an error, because a
//! verdict without it could be too optimistic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_client::admin::{ClusterStatus, NodeContact};
use ottla_client::cluster::{Cluster, Topic};
use ottla_client::{Admin, Error, Target};
use ottla_env::os::OsEnv;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::{DescribeConfigsRequest, DescribeLogDirsRequest};
use ottla_protocol::{ErrorCode, Str};

use super::{CommandResult, Failure};

/// The number of topics in one DescribeConfigs request.
const TOPICS_AT_ONCE: usize = 1000;
/// The resource type of a topic in DescribeConfigs.
const TOPIC: i8 = 2;
/// The maximum number of partitions, topics or nodes that one line of output names. The rest are only counted.
const NAMED_MAX: usize = 10;

/// Each topic with its `min.insync.replicas`.
pub(super) type TopicsWithMinIsr = Vec<(Topic, usize)>;

/// The topics for which `is_wanted` is true. Fails if one of the brokers in `holders` has a topic that the user may not describe.
pub(super) async fn topics(
    admin: &Admin<OsEnv>,
    holders: &[i32],
    is_wanted: impl Fn(&Topic) -> bool,
) -> CommandResult<TopicsWithMinIsr> {
    let cluster = all_topics(admin, holders, "DESCRIBE and DESCRIBE_CONFIGS").await?;
    let wanted: Vec<&Topic> = cluster.topics.values().filter(|topic| is_wanted(topic)).collect();
    let mut facts = Vec::new();
    for some in wanted.chunks(TOPICS_AT_ONCE) {
        let least = min_insync(admin, some).await?;
        // A topic for which no `min.insync.replicas` came back has been deleted in the meantime, so it is left out.
        facts.extend(
            some.iter().filter_map(|topic| Some(((*topic).clone(), *least.get(&topic.name)?))),
        );
    }
    Ok(facts)
}

/// The brokers that answer.
pub(super) fn responsive_brokers(status: &ClusterStatus) -> Vec<i32> {
    let answers = |broker: &ottla_client::admin::BrokerStatus| {
        broker.contact == NodeContact::Answers && broker.is_unfenced
    };
    status
        .nodes
        .iter()
        .filter(|node| node.broker.as_ref().is_some_and(answers))
        .map(|node| node.id)
        .collect()
}

/// Joins the names for a message, and only counts those beyond the limit: "a,b,c and 7 more".
pub(super) fn named(places: &[String]) -> String {
    match places.split_at(places.len().min(NAMED_MAX)) {
        (all, []) => all.join(","),
        (first, more) => format!("{} and {} more", first.join(","), more.len()),
    }
}

/// Returns the metadata of all topics, or fails if the user may not describe one of them. A Metadata response silently omits such
/// topics, so it is compared with the logs that the brokers in `holders` report. The error asks for `rights`.
pub(super) async fn all_topics(
    admin: &Admin<OsEnv>,
    holders: &[i32],
    rights: &str,
) -> CommandResult<Arc<Cluster>> {
    let before = admin.list_topics().await?;
    let mut held = BTreeSet::new();
    for id in holders {
        let request = DescribeLogDirsRequest { topics: None, ..DescribeLogDirsRequest::default() };
        let answer = admin.client().retry(Target::Broker(*id), &request, |answer| {
            Error::check(answer.error_code, || format!("list the logs of broker {id}"), None)
        });
        held.extend(
            answer.await?.results.into_iter().flat_map(|dir| dir.topics).map(|topic| topic.name),
        );
    }
    held.retain(|name| before.topic(name).is_none());
    if held.is_empty() {
        return Ok(before);
    }
    // A topic that is missing from the metadata for another reason than authorization is being created or deleted.
    let asked = admin.client().metadata(Some(&Vec::from_iter(held))).await?;
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    match asked.topics.values().filter(|topic| topic.error_code == denied).count() {
        0 => Ok(admin.list_topics().await?),
        count => Err(Failure::Denied(format!(
            "you may not describe {count} of the topics of this cluster, so it cannot be judged; an administrator must allow \
             {rights} on all topics"
        ))),
    }
}

async fn min_insync(
    admin: &Admin<OsEnv>,
    topics: &[&Topic],
) -> CommandResult<BTreeMap<Str, usize>> {
    let resources = topics.iter().map(|topic| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: topic.name.clone(),
        configuration_keys: Some(vec![Str::from_static("min.insync.replicas")]),
        ..DescribeConfigsResource::default()
    });
    let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
    let mut least = BTreeMap::new();
    for result in admin.client().retry(Target::Any, &request, |_| Ok(())).await?.results {
        let name = result.resource_name;
        if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            continue;
        }
        let doing = || format!("read min.insync.replicas of {name}");
        Error::check(result.error_code, doing, result.error_message.as_deref())?;
        let value =
            result.configs.first().and_then(|config| config.value.as_ref()?.trim().parse().ok());
        let value =
            value.ok_or_else(|| Failure::Other(format!("cannot {}: it is no number", doing())))?;
        least.insert(name, value);
    }
    Ok(least)
}

/// A topic whose partitions have these replicas, all in sync.
#[cfg(test)]
pub(super) fn test_topic(
    name: &'static str,
    replicas: &[&[i32]],
    min_insync: usize,
) -> (Topic, usize) {
    let partition = |(index, replicas): (i32, &&[i32])| ottla_client::cluster::Partition {
        index,
        leader: replicas[0],
        leader_epoch: 0,
        replicas: replicas.to_vec(),
        isr: replicas.to_vec(),
        offline: Vec::new(),
        error_code: 0,
    };
    let partitions = (0..).zip(replicas).map(partition).collect();
    let name = Str::from_static(name);
    let id = ottla_protocol::Uuid::ONE;
    (Topic { name, id, is_internal: false, error_code: 0, partitions }, min_insync)
}
