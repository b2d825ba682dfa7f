//! Leaders of partitions that this node does not lead (KIP-951). The client then needs no Metadata request to find
//! them.

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use smallvec::SmallVec;

use crate::api::context::RequestContext;
use crate::api::fetch_response::{CurrentLeader, FetchedPartition};
use crate::api::named_topic::NamedTopic;
use crate::api::nodes::{self, NodeAddress};
use crate::fetch_session::CachedPartitionKey;
use crate::node::Node;

/// First version whose responses have the addresses of leaders.
pub(super) const WITH_NODES: i16 = 16;

/// The partition's leader, if `error` says that the client knows another leader or another leader epoch.
pub(super) fn leader_of<E: Env>(
    node: &Node<E>,
    key: &CachedPartitionKey,
    error: ErrorCode,
) -> Option<CurrentLeader> {
    if !matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
        return None;
    }
    let image = node.metadata.image();
    let topic = NamedTopic::from(key).in_cluster(&image).ok()?;
    let state = topic.partitions.get(&key.partition)?;
    Some(CurrentLeader { id: state.leader, epoch: state.leader_epoch })
}

/// Addresses of the leaders that a response names.
pub(super) fn nodes<E: Env, F>(
    node: &Node<E>,
    context: &RequestContext,
    fetched: &[FetchedPartition<F>],
) -> Vec<NodeAddress> {
    let named = fetched.iter().filter_map(|fetched| fetched.current_leader);
    let mut ids: SmallVec<i32, 4> = named.map(|leader| leader.id).collect();
    if ids.is_empty() {
        return Vec::new();
    }
    ids.sort_unstable();
    ids.dedup();
    let image = node.metadata.image();
    let brokers = ids.iter().filter_map(|id| image.brokers.get(*id));
    brokers.filter_map(|broker| nodes::address_of(node, context, broker)).collect()
}
