//! The broker, compiled once for the simulator, and the builder that starts simulated clusters for tests.
//!
//! The broker is generic over its environment, so each crate that calls `Broker::start` would compile all of it again.
//! The entry points here are not generic and box their futures: their callers only link (ADR 31).
//!
//! [`SimCluster`] creates the machines and the [`NodeSettings`] of their nodes. [`NodeLaunch`] starts one node.

// Lowest module first: a module uses only those listed above it.
mod settings;

mod node;

mod cluster;

pub use cluster::{ClusterMachine, SimCluster};
pub use node::{
    NodeLaunch, NodeProcess, StartResult, StartingSimNode, attach_tier, shutdown, shutdown_on,
    start, start_as,
};
pub use settings::{CLIENT_PORT, CONTROLLER_PORT, NodeSettings, ProcessRoles, quorum_voters};
