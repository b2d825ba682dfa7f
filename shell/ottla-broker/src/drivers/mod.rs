//! The node's background tasks, called drivers. A driver feeds events to a state machine from `pure/`, and carries out that
//! machine's decisions with real I/O. It decides nothing itself. A driver may use only those above it in this list.

use std::sync::Arc;

use ottla_env::Env;
use ottla_replica_manager::NodeIdentity;

use crate::config::ConfigCell;
use crate::log::DataDirs;
use crate::meters::NodeMeters;

mod retrying_read;

pub(crate) mod quorum_host;

pub(crate) mod metadata;

pub(crate) mod controller;

pub(crate) mod channel;

pub(crate) mod directories;

pub(crate) mod disk;

pub(crate) mod peers;

pub(crate) mod leader_offsets;

pub(crate) mod replica_host;

pub(crate) mod balancer;

pub(crate) mod lifecycle;

pub(crate) mod producer_ids;

mod producer;

pub(crate) mod coordinator;

pub(crate) mod groups;

pub(crate) mod transactions;

pub(crate) mod share_state;

pub(crate) mod share_groups;

pub(crate) mod coordinators;

pub(crate) mod queues;

pub(crate) mod audit;

/// Handles that each driver of a node clones.
#[derive(Clone)]
pub(crate) struct NodeHandles<E: Env> {
    pub(crate) env: E,
    pub(crate) identity: NodeIdentity,
    pub(crate) config: ConfigCell,
    pub(crate) data_dirs: DataDirs<E>,
    pub(crate) meters: Arc<NodeMeters>,
}

impl<E: Env> NodeHandles<E> {
    /// The handles for a driver that keeps this node in its cluster, and so must never wait for clients (ADR 67).
    pub(crate) fn on_control_plane(&self) -> NodeHandles<E> {
        NodeHandles { env: self.env.control_plane(), ..self.clone() }
    }
}
