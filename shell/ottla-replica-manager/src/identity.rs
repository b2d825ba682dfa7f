//! The identity of this node, and its current configuration.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_log::DataDir;
use ottla_log::data_dir::random_id;
use ottla_protocol::Uuid;
use tokio::sync::watch;

/// The ids of this node, and a property of its disks. They do not change while it runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeIdentity {
    pub node_id: i32,
    pub cluster_id: Arc<str>,
    pub directory_id: Uuid,
    /// A random id of this process.
    pub incarnation_id: Uuid,
    /// One of the node's data directories takes `Orders-0` and `orders-0` for one name.
    pub disks_ignore_case: bool,
}

impl NodeIdentity {
    /// The ids of a new process on the directory of the metadata log.
    pub fn new<E: Env>(env: &E, main: &DataDir<E>, disks_ignore_case: bool) -> NodeIdentity {
        NodeIdentity {
            node_id: main.node_id(),
            cluster_id: Arc::from(main.cluster_id()),
            directory_id: main.directory_id(),
            incarnation_id: random_id(env),
            disks_ignore_case,
        }
    }
}

/// The current configuration. Readers get a snapshot. A change of a dynamic setting replaces it.
#[derive(Clone)]
pub struct SharedConfig(Arc<watch::Sender<Arc<BrokerConfig>>>);

impl SharedConfig {
    pub fn new(config: BrokerConfig) -> SharedConfig {
        SharedConfig(Arc::new(watch::Sender::new(Arc::new(config))))
    }

    /// The current snapshot.
    #[inline]
    pub fn get(&self) -> Arc<BrokerConfig> {
        Arc::clone(&self.0.borrow())
    }

    /// Replaces the snapshot.
    pub(crate) fn set(&self, config: BrokerConfig) {
        self.0.send_replace(Arc::new(config));
    }

    /// Watches for changes.
    pub fn watch(&self) -> watch::Receiver<Arc<BrokerConfig>> {
        self.0.subscribe()
    }
}
