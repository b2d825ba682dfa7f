//! Checks whether another node has loaded a shard. FindCoordinator may only name a node that can serve the group or transactional
//! id, so this node asks that node, once for each leader epoch.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`.

use std::collections::BTreeMap;

use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};
use ottla_replica_manager::PartitionKey;
use parking_lot::Mutex;

use super::CoordinatedTopic;
use crate::drivers::peers::BrokerConnections;

/// The leader epoch in which a shard of another node was last seen to work, by topic id and partition.
#[derive(Default)]
pub(super) struct RemoteShards {
    served: Mutex<BTreeMap<PartitionKey, i32>>,
}

impl RemoteShards {
    /// Whether a broker serves the key's shard in this leader epoch.
    pub(super) async fn serves<E: Env, K: CoordinatedTopic>(
        &self,
        peers: &BrokerConnections<E>,
        broker: i32,
        place: PartitionKey,
        epoch: i32,
        key: &Str,
    ) -> bool {
        if self.served.lock().get(&place).is_some_and(|known| *known >= epoch) {
            return true;
        }
        let Some(connection) = peers.connection(broker, 0).await else { return false };
        // Any other response, even another error, proves that the shard is loaded there.
        let Some(code) = K::probe(&connection, key).await else { return false };
        let serves = !matches!(
            ErrorCode::from_code(code),
            None | Some(
                ErrorCode::NotCoordinator
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::CoordinatorLoadInProgress
            )
        );
        if serves {
            self.served.lock().insert(place, epoch);
        }
        serves
    }
}
