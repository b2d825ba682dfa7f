//! This node's current configuration, with the certificates and credentials that it names.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_env::{Env, Task};
use ottla_replica_manager::SharedConfig;
use tokio::sync::watch;

use crate::security::keyring::Keyring;

/// Time between two reads of the keystores and truststores.
const STORES_EVERY: Duration = Duration::from_secs(2);

/// The current configuration. Readers get a snapshot. A change of a dynamic setting replaces it.
#[derive(Clone)]
pub(crate) struct ConfigCell {
    current: SharedConfig,
    keyring: Arc<Keyring>,
}

impl ConfigCell {
    pub(crate) fn new(config: BrokerConfig, keyring: Arc<Keyring>) -> ConfigCell {
        ConfigCell { current: SharedConfig::new(config), keyring }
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
                cell.keyring.learn_own_claims(&env_of_task, &cell.get()).await;
                let _either = env_of_task.timeout(STORES_EVERY, changes.changed()).await;
                cell.refresh_keyring(&env_of_task).await;
                cell.keyring.refresh_issuers(&env_of_task, &cell.get().layers).await;
            }
        };
        self.keyring.is_used().then(|| env.spawn_lasting("keyring", following))
    }

    /// The current snapshot.
    pub(crate) fn get(&self) -> Arc<BrokerConfig> {
        self.current.get()
    }

    /// The configuration without the keyring, for the replica manager.
    pub(crate) fn shared(&self) -> SharedConfig {
        self.current.clone()
    }

    /// Watches for changes.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<BrokerConfig>> {
        self.current.watch()
    }
}
