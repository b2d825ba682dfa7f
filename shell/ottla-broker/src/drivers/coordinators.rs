//! Creates the coordinators of a node, and the parts that they share.

use std::sync::Arc;

use ottla_env::Env;
use ottla_replica_manager::PartitionRegistry;

use super::NodeHandles;
use super::channel::ControllerChannel;
use super::groups::{GroupCoordinator, RebalanceLog};
use super::leader_offsets::LeaderOffsets;
use super::metadata::MetadataDriver;
use super::peers::BrokerConnections;
use super::share_groups::ShareGroupDriver;
use super::share_state::ShareCoordinator;
use super::share_state::link::ShareStateLink;
use super::share_state::prune::ShareStatePruner;
use super::transactions::TransactionCoordinator;
use super::transactions::markers::MarkerDriver;
use super::transactions::membership::TransactionMembership;

/// Connections to each broker for share state. Every acknowledgement of a share consumer waits for a commit, so each of the 50
/// partitions that the state topic has by default gets its own connection.
const SHARE_LANES: i64 = 64;

/// The coordinators of a node. They do nothing before they are started.
pub(crate) struct Coordinators<E: Env> {
    pub(crate) groups: Arc<GroupCoordinator<E>>,
    pub(crate) rebalances: Arc<RebalanceLog<E>>,
    pub(crate) leader_offsets: Arc<LeaderOffsets<E>>,
    pub(crate) transactions: Arc<TransactionCoordinator<E>>,
    /// Writes the markers that end transactions.
    pub(crate) markers: Arc<MarkerDriver<E>>,
    /// Verifies that partitions belong to open transactions, or adds them.
    pub(crate) membership: TransactionMembership<E>,
    pub(crate) shares: Arc<ShareCoordinator<E>>,
    pub(crate) share_pruner: ShareStatePruner<E>,
    /// The client for the share coordinators of all nodes.
    pub(crate) share_state: Arc<ShareStateLink<E>>,
    /// Takes the commands for share groups.
    pub(crate) share_groups: Arc<ShareGroupDriver<E>>,
}

impl<E: Env> Coordinators<E> {
    pub(crate) fn new(
        handles: &NodeHandles<E>,
        registry: &Arc<PartitionRegistry<E>>,
        metadata: &Arc<MetadataDriver<E>>,
        channel: &Arc<ControllerChannel<E>>,
    ) -> Coordinators<E> {
        let NodeHandles { env, identity, config, .. } = handles;
        // Each component has its own connections, so that none waits for the others.
        let peers = || BrokerConnections::new(env.clone(), config.clone(), Arc::clone(metadata));
        let (groups, member_events) = GroupCoordinator::new(
            handles,
            Arc::clone(registry),
            Arc::clone(metadata),
            Arc::clone(channel),
            peers(),
        );
        let (transactions, ended) = TransactionCoordinator::new(
            handles,
            Arc::clone(registry),
            Arc::clone(metadata),
            Arc::clone(channel),
            peers(),
        );
        let membership =
            TransactionMembership::new(identity.node_id, Arc::clone(&transactions), peers());
        let markers = MarkerDriver::new(
            handles.clone(),
            Arc::clone(registry),
            Arc::clone(&groups),
            Arc::clone(&transactions),
            peers(),
            ended,
        );
        let (shares, prunes) = ShareCoordinator::new(
            handles,
            Arc::clone(registry),
            Arc::clone(metadata),
            Arc::clone(channel),
            peers(),
        );
        let share_pruner = ShareStatePruner::new(Arc::clone(&shares), prunes);
        let lanes = BrokerConnections::with_lanes(
            env.clone(),
            config.clone(),
            Arc::clone(metadata),
            SHARE_LANES,
        );
        let share_state = ShareStateLink::new(identity.node_id, Arc::clone(&shares), lanes);
        let leader_offsets = LeaderOffsets::new(env.clone(), Arc::clone(registry), peers());
        let share_groups = ShareGroupDriver::new(
            Arc::clone(&groups),
            Arc::clone(&share_state),
            Arc::clone(&leader_offsets),
        );
        Coordinators {
            leader_offsets,
            groups,
            rebalances: RebalanceLog::new(env.clone(), member_events),
            transactions,
            markers,
            membership,
            shares,
            share_pruner,
            share_state,
            share_groups,
        }
    }
}
