//! The identity of this node, and its configuration.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_env::{Env, Task};
use ottla_log::DataDir;
use ottla_log::data_dir::random_id;
use ottla_protocol::Uuid;
use tokio::sync::watch;

use crate::security::keyring::Keyring;

/// Time between two reads of the keystores and truststores.
const STORES_EVERY: Duration = Duration::from_secs(2);

/// The ids of this node. They do not change while it runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeIdentity {
    pub(crate) node_id: i32,
    pub(crate) cluster_id: Arc<str>,
    pub(crate) directory_id: Uuid,
    /// A random id of this process.
    pub(crate) incarnation_id: Uuid,
}

impl NodeIdentity {
    /// The ids of a new process on the directory of the metadata log.
    pub(crate) fn new<E: Env>(env: &E, main: &DataDir<E>) -> NodeIdentity {
        NodeIdentity {
            node_id: main.node_id(),
            cluster_id: Arc::from(main.cluster_id()),
            directory_id: main.directory_id(),
            incarnation_id: random_id(env),
        }
    }
}

/// The current configuration. Readers get a snapshot. A change of a dynamic setting replaces it.
#[derive(Clone)]
pub(crate) struct ConfigCell {
    current: Arc<watch::Sender<Arc<BrokerConfig>>>,
    keyring: Arc<Keyring>,
}

impl ConfigCell {
    pub(crate) fn new(config: BrokerConfig, keyring: Arc<Keyring>) -> ConfigCell {
        ConfigCell { current: Arc::new(watch::Sender::new(Arc::new(config))), keyring }
    }

    /// The certificates and logins that the configuration names.
    pub(crate) fn keyring(&self) -> &Arc<Keyring> {
        &self.keyring
    }

    /// Brings the keyring up to the current settings and files.
    pub(crate) async fn refresh_keyring<E: Env>(&self, env: &E) {
        self.keyring.refresh(env, || self.get().layers.clone()).await;
    }

    /// Starts the task that keeps the keyring current, if the node has keys.
    pub(crate) fn follow_keyring<E: Env>(&self, env: &E) -> Option<Task> {
        let cell = self.clone();
        let env_of_task = env.clone();
        let following = async move {
            let mut changes = cell.watch();
            loop {
                let _either = env_of_task.timeout(STORES_EVERY, changes.changed()).await;
                cell.refresh_keyring(&env_of_task).await;
                cell.keyring.refresh_issuers(&env_of_task, &cell.get().layers).await;
            }
        };
        self.keyring.is_used().then(|| env.spawn_lasting("keyring", following))
    }

    /// The current snapshot.
    pub(crate) fn get(&self) -> Arc<BrokerConfig> {
        Arc::clone(&self.current.borrow())
    }

    /// Replaces the snapshot.
    pub(crate) fn set(&self, config: BrokerConfig) {
        self.current.send_replace(Arc::new(config));
    }

    /// Watches for changes.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<BrokerConfig>> {
        self.current.subscribe()
    }
}
