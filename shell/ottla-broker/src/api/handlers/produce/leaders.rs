//! Leaders of partitions that this node does not lead (KIP-951). The producer then needs no Metadata request to find
//! them.

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ProduceResponse;
use ottla_protocol::messages::produce_response::{LeaderIdAndEpoch, NodeEndpoint};

use crate::api::context::RequestContext;
use crate::api::named_topic::NamedTopic;
use crate::api::nodes;
use crate::node::Node;

/// First version whose responses can name leaders.
const SINCE: i16 = 10;

/// Adds to each NOT_LEADER_OR_FOLLOWER the partition's leader and its address.
pub(super) fn add<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    response: &mut ProduceResponse,
) {
    if context.version < SINCE {
        return;
    }
    let image = node.metadata.image();
    for topic in &mut response.responses {
        let named = match topic.topic_id.is_zero() {
            true => NamedTopic::Name(&topic.name),
            false => NamedTopic::Id(topic.topic_id),
        };
        let Ok(known) = named.in_cluster(&image) else { continue };
        for answered in &mut topic.partition_responses {
            if answered.error_code != ErrorCode::NotLeaderOrFollower.code() {
                continue;
            }
            let Some(state) = known.partitions.get(&answered.index) else { continue };
            answered.current_leader = LeaderIdAndEpoch {
                leader_id: state.leader,
                leader_epoch: state.leader_epoch,
                ..LeaderIdAndEpoch::default()
            };
            let is_named = response.node_endpoints.iter().any(|node| node.node_id == state.leader);
            if !is_named
                && let Some(broker) = image.brokers.get(state.leader)
                && let Some(node) = nodes::address_of(node, context, broker)
            {
                response.node_endpoints.push(NodeEndpoint {
                    node_id: node.id,
                    host: node.host,
                    port: node.port,
                    rack: node.rack,
                    ..NodeEndpoint::default()
                });
            }
        }
    }
}
