//! The replication throttles of a leader. In-sync replicas are never throttled.

use ottla_env::Env;
use ottla_replica_manager::{HostedPartition, ReplicationThrottle};

use crate::node::Node;

/// Milliseconds until a throttled follower may get records.
pub(super) fn wait_ms<E: Env>(
    node: &Node<E>,
    partition: &HostedPartition<E>,
    follower: i32,
) -> Option<i64> {
    let is_listed = partition.sends_throttled();
    let is_moving = partition.is_reassigning();
    if !is_listed && !is_moving || is_in_sync(partition, follower) {
        return None;
    }
    let wait_ms = |kind| node.partitions.node_wide().throttled_for(kind);
    let listed_ms = if is_listed { wait_ms(ReplicationThrottle::Leader) } else { None };
    let moving_ms = if is_moving { wait_ms(ReplicationThrottle::MoveLeader) } else { None };
    listed_ms.max(moving_ms)
}

/// Charges the bytes of a response to the throttles. Kafka's throttle also counts the bytes for in-sync replicas (KIP-73). The
/// throttle for reassignments does not, so a reassignment only has to outpace the writes to its own partition.
pub(super) fn count<E: Env>(
    node: &Node<E>,
    partition: &HostedPartition<E>,
    follower: i32,
    bytes: usize,
) {
    let node_wide = node.partitions.node_wide();
    if partition.sends_throttled() {
        node_wide.count_throttled(ReplicationThrottle::Leader, bytes);
    }
    if partition.is_reassigning() && !is_in_sync(partition, follower) {
        node_wide.count_throttled(ReplicationThrottle::MoveLeader, bytes);
    }
}

fn is_in_sync<E: Env>(partition: &HostedPartition<E>, follower: i32) -> bool {
    partition.with_leader(|leader| leader.isr().committed().contains(&follower)).unwrap_or(true)
}
