//! The state and the health of a whole cluster, from the responses of all its nodes.

use ottla_env::{Env, compile_once};

use super::Admin;
use crate::error::Result;

mod questions;
mod ask;
mod scrub;
mod view;
mod problems;

pub use ask::NodeContact;
pub use problems::ClusterProblem;
pub use questions::LogDirStatus;
pub use scrub::ScrubStatus;
pub use view::{BrokerStatus, ClusterStatus, NodeStatus, PartitionStates};

impl<E: Env> Admin<E> {
    /// Asks all nodes at once, each on a new connection and without retries. Returns within two seconds even if nodes
    /// hang, so the client need not be connected. [`ClusterStatus::problems`] judges the result.
    ///
    /// # Errors
    /// If no bootstrap address answers, or the user may not describe the cluster.
    pub async fn cluster_status(&self) -> Result<ClusterStatus> {
        compile_once(ask::ask_cluster(&self.client)).await.map(view::view)
    }
}
