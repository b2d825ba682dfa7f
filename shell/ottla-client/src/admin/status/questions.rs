//! The requests from which the cluster status is built. Each is sent on an open connection and is never retried.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::findings::NodeFinding;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::{
    DescribeClusterRequest, DescribeConfigsRequest, DescribeLogDirsRequest,
    ListPartitionReassignmentsRequest, MetadataRequest,
};
use ottla_protocol::private_fields::{BalancerFinding, BuildName, ControllerBuild, SlowBroker};
use ottla_trees::CollectTree;

use super::scrub::ScrubStatus;
use crate::admin::cordon::{ALL_LOG_DIRS, CORDONED_LOG_DIRS};
use crate::admin::{BrokerListing, Quorum, Reassignment};
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::node_build::NodeBuild;
use crate::topic_partition::TopicPartition;

/// Kinds of resources in configuration requests.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// A log directory of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogDirStatus {
    /// The directory's path on the node.
    pub path: String,
    /// The node reports an error for the directory, and serves no replica from it.
    pub is_offline: bool,
    /// Free and total bytes, if the node reports them.
    pub space: Option<(u64, u64)>,
    /// The state of the directory's background check for corruption. `None` for Apache Kafka and for earlier releases of Ottla.
    pub scrub: Option<ScrubStatus>,
}

/// The cluster's id and all of its brokers, fenced ones included.
pub(super) async fn cluster(peer: &Connection<impl Env>) -> Result<(String, Vec<BrokerListing>)> {
    // Before version 2, DescribeCluster lists only unfenced brokers (KIP-1073).
    let include_fenced_brokers = peer.version_of::<DescribeClusterRequest>()? >= 2;
    let request = DescribeClusterRequest { include_fenced_brokers, ..Default::default() };
    let answer = peer.call(&request, Duration::ZERO).await?;
    let message = answer.error_message.as_deref();
    Error::check(answer.error_code, || "describe the cluster".to_owned(), message)?;
    let brokers = answer.brokers.into_iter().map(|broker| BrokerListing {
        id: broker.broker_id,
        host: broker.host,
        port: broker.port,
        rack: broker.rack,
        fenced: broker.is_fenced,
    });
    Ok((answer.cluster_id.to_string(), brokers.collect()))
}

pub(super) async fn topics(peer: &Connection<impl Env>) -> Result<Cluster> {
    let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
    Ok(Cluster::from_response(peer.call(&request, Duration::ZERO).await?))
}

pub(super) async fn quorum(peer: &Connection<impl Env>) -> Result<Quorum> {
    Quorum::from_response(peer.call(&Quorum::request(), Duration::ZERO).await?)
}

/// The things that only the active controller knows.
#[derive(Debug, Default)]
pub(super) struct ControllerReport {
    pub(super) moving: BTreeMap<TopicPartition, Reassignment>,
    pub(super) slow: Vec<SlowBroker>,
    pub(super) balancer_findings: Vec<BalancerFinding>,
}

pub(super) async fn controller_report(peer: &Connection<impl Env>) -> Result<ControllerReport> {
    let request = ListPartitionReassignmentsRequest {
        topics: None,
        unknown_tagged_fields: vec![BalancerFinding::question(), SlowBroker::question()],
        ..Default::default()
    };
    let answer = peer.call(&request, Duration::ZERO).await?;
    Error::check(answer.error_code, || "list moves of replicas".to_owned(), None)?;
    let mut moving = BTreeMap::new();
    for topic in answer.topics {
        for partition in topic.partitions {
            let key = TopicPartition::new(topic.name.clone(), partition.partition_index);
            let adding = partition.adding_replicas;
            let removing = partition.removing_replicas;
            moving.insert(key, Reassignment { replicas: partition.replicas, adding, removing });
        }
    }
    let fields = &answer.unknown_tagged_fields;
    Ok(ControllerReport {
        moving,
        slow: SlowBroker::among(fields).unwrap_or_default(),
        balancer_findings: BalancerFinding::among(fields).unwrap_or_default(),
    })
}

/// The log directories, without the partitions in them, and the problems that the node itself has found.
pub(super) async fn log_dirs(
    peer: &Connection<impl Env>,
) -> Result<(Vec<LogDirStatus>, Vec<NodeFinding>)> {
    // Versions before 2 have no tagged fields.
    let has_tags = peer.version_of::<DescribeLogDirsRequest>()? >= 2;
    let unknown_tagged_fields = has_tags.then(NodeFinding::question).into_iter().collect();
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()), unknown_tagged_fields };
    let answer = peer.call(&request, Duration::ZERO).await?;
    Error::check(answer.error_code, || "describe the log directories".to_owned(), None)?;
    let bytes = |count: i64| u64::try_from(count).ok();
    let dirs = answer.results.into_iter().map(|dir| LogDirStatus {
        path: dir.log_dir.to_string(),
        is_offline: dir.error_code != 0,
        space: bytes(dir.usable_bytes).zip(bytes(dir.total_bytes)),
        scrub: ScrubStatus::among(&dir.unknown_tagged_fields),
    });
    Ok((dirs.collect(), NodeFinding::among(&answer.unknown_tagged_fields).unwrap_or_default()))
}

/// The build that the node runs. `None` if it does not say, as Apache Kafka and Ottla before 0.4.0.
pub(super) async fn build(peer: &Connection<impl Env>) -> Option<NodeBuild> {
    // Versions before 2 have no tagged fields.
    if peer.version_of::<DescribeLogDirsRequest>().ok()? < 2 {
        return None;
    }
    let unknown_tagged_fields = vec![BuildName::question()];
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()), unknown_tagged_fields };
    let answer = peer.call(&request, Duration::ZERO).await.ok()?;
    BuildName::among(&answer.unknown_tagged_fields).as_ref().map(NodeBuild::named)
}

/// The builds and the problems of the nodes that are only controllers. The broker asks them, because clients cannot log in there.
pub(super) async fn controller_builds(
    peer: &Connection<impl Env>,
) -> Option<(BTreeMap<i32, NodeBuild>, Vec<NodeFinding>)> {
    let unknown_tagged_fields = vec![ControllerBuild::question()];
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()), unknown_tagged_fields };
    // Versions before 2 have no tagged fields.
    if peer.version_of::<DescribeLogDirsRequest>().ok()? < 2 {
        return None;
    }
    let answer = peer.call(&request, Duration::ZERO).await.ok()?;
    let builds = ControllerBuild::among(&answer.unknown_tagged_fields)?;
    let builds = builds.iter().map(|one| (one.node_id, NodeBuild::named(&one.build)));
    Some((
        builds.collect_map(),
        NodeFinding::among(&answer.unknown_tagged_fields).unwrap_or_default(),
    ))
}

/// Whether the broker takes no new replicas.
pub(super) async fn is_closed(peer: &Connection<impl Env>, id: i32) -> Result<bool> {
    let own = asked(BROKER, Str::from(id.to_string()), CORDONED_LOG_DIRS);
    let values = configs(peer, vec![own]).await?;
    Ok(values.values().any(|value| value == ALL_LOG_DIRS))
}

pub(super) async fn min_insync(
    peer: &Connection<impl Env>,
    topics: &[Str],
) -> Result<BTreeMap<Str, usize>> {
    let all = topics.iter().map(|name| asked(TOPIC, name.clone(), MIN_INSYNC_REPLICAS));
    let values = configs(peer, all.collect()).await?;
    let numbers = values.into_iter().filter_map(|(name, value)| Some((name, value.parse().ok()?)));
    Ok(numbers.collect_map())
}

fn asked(resource_type: i8, resource_name: Str, key: &'static str) -> DescribeConfigsResource {
    let configuration_keys = Some(vec![Str::from_static(key)]);
    DescribeConfigsResource {
        resource_type,
        resource_name,
        configuration_keys,
        ..DescribeConfigsResource::default()
    }
}

/// The value of the one key that each resource is asked for.
async fn configs(
    peer: &Connection<impl Env>,
    resources: Vec<DescribeConfigsResource>,
) -> Result<BTreeMap<Str, Str>> {
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    let answer = peer.call(&request, Duration::ZERO).await?;
    let mut values = BTreeMap::new();
    for result in answer.results {
        let value = result.configs.into_iter().next().and_then(|config| config.value);
        values.extend(value.map(|value| (result.resource_name, value)));
    }
    Ok(values)
}
