//! Reports the traffic of this node's topics, and of the clients that write to them, in a tagged field of ListOffsets (ADR 42).

use ottla_client::extensions::{TopicCounts, TrafficReport};
use ottla_env::{Env, MonoTime};
use ottla_protocol::ApiKey;
use ottla_protocol::acl::{AclOperation, AclResourceType, CLUSTER_NAME};

use super::access::RequestAccess;
use super::context::RequestContext;
use crate::meters::TopicMeters;
use crate::node::Node;

/// The client sees the topics that it may describe. It sees their writers if it may read the topic, as for
/// DescribeProducers, or describe the cluster.
pub(super) fn report<E: Env>(node: &Node<E>, context: &RequestContext) -> TrafficReport {
    let access = RequestAccess::of(node, context, ApiKey::ListOffsets);
    let now_ms = node.env.wall_ms();
    node.meters.writers.prolong(now_ms);
    let hosted = node.partitions.topics();
    let topics = hosted
        .iter()
        .filter_map(|topic| counts(&topic.name, &topic.meters, access.as_deref(), now_ms));
    let clock_ms = (node.env.now() - MonoTime::default()).as_millis() as u64;
    TrafficReport { clock_ms, topics: topics.collect() }
}

fn counts(
    name: &ottla_protocol::Str,
    meters: &TopicMeters,
    access: Option<&RequestAccess>,
    now_ms: i64,
) -> Option<TopicCounts> {
    use AclOperation::{Describe, Read};
    use AclResourceType::{Cluster, Topic};
    let may = |operation, kind, name: &str| {
        access.is_none_or(|access| access.requester.may(&access.image, operation, kind, name))
    };
    let bytes_in = meters.bytes_in.get();
    let bytes_out = meters.bytes_out.get();
    if (bytes_in, bytes_out) == (0, 0) || !may(Describe, Topic, name) {
        return None;
    }
    let sees_writers = may(Read, Topic, name) || may(Describe, Cluster, CLUSTER_NAME);
    let writers = if sees_writers { meters.writers.read(now_ms) } else { Vec::new() };
    let records_in = meters.records_in.get();
    Some(TopicCounts { topic: name.clone(), records_in, bytes_in, bytes_out, writers })
}
