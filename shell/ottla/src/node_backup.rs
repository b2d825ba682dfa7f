//! The backup that runs inside a node, configured by `ottla.backup.*`. It needs no credentials, and ACLs do not apply to it.

use std::time::Duration;

use ottla_archive::expiry::RetentionWish;
use ottla_backup::{BackupOptions, BackupSchedule, BackupVault, BackupWriter};
use ottla_broker::Broker;
use ottla_broker::callers::HttpCaller;
use ottla_config::BrokerConfig;
use ottla_env::os::OsEnv;
use ottla_env::{Env, Task};
use ottla_store::StoreVariables;

/// A backup whose settings have been checked. A store that fails does not keep the node from starting.
pub(crate) struct NodeBackup {
    vault: BackupVault<OsEnv>,
    every: Duration,
    keep: RetentionWish,
    node_id: i32,
}

/// Ends the backup when it is dropped. The next start reuses the objects that were already uploaded.
pub(crate) struct RunningBackup(Task);

impl NodeBackup {
    /// `None` if the node makes no backup.
    pub(crate) fn read(env: &OsEnv, config: &BrokerConfig) -> Result<Option<NodeBackup>, String> {
        let keys = &config.ottla;
        let Some(url) = &keys.backup_url else { return Ok(None) };
        if !config.is_broker() {
            return Err(
                "ottla.backup.url: this node is only a controller; set the key on a broker"
                    .to_owned(),
            );
        }
        let store = ottla_store::open(env, url, &StoreVariables::of_process());
        let store = store.map_err(|fault| format!("ottla.backup.url: {fault}"))?;
        crate::drop_in::volumes::warn_of_store(url);
        let time = |ms: i64| Duration::from_millis(ms.unsigned_abs());
        Ok(Some(NodeBackup {
            vault: BackupVault::new(env.clone(), store),
            every: time(keys.backup_interval_ms),
            keep: match config.layers.is_set("ottla.backup.retention.ms") {
                true => RetentionWish::Exactly(keys.backup_retention_ms),
                false => RetentionWish::Unchanged,
            },
            node_id: config.node_id,
        }))
    }

    /// The backup gets a thread of its own, so that its checksums delay no client. If it panics, the node fails.
    pub(crate) fn start(self, broker: &Broker<OsEnv>) -> RunningBackup {
        let NodeBackup { vault, every, keep, node_id } = self;
        let client = ottla_on_os::client_of(&broker.callers(), &HttpCaller::node());
        let env = client.env().clone();
        let usual = BackupOptions::default();
        // The backup may use an eighth of the node's memory budget: half of the quarter that `memory_bytes` returns.
        let memory_bytes = (broker.callers().memory_bytes() / 2).min(usual.memory_bytes);
        // This node may be a copy for a test, whose shorter retention must not expire the restore points of its original.
        let shortens_after = Duration::from_secs(12 * 3600);
        let options = BackupOptions { keep, shortens_after, memory_bytes, ..usual };
        let mut schedule = BackupSchedule::new(BackupWriter::new(client, vault, options));
        RunningBackup(env.spawn_dedicated("ottla-backup", async move {
            let report_created = |created: &ottla_backup::CreatedPoint| {
                tracing::debug!(point = created.head.number, pause = ?created.pause, "the backup has a new point");
            };
            match schedule.run(every, i64::from(node_id) + 1, &report_created).await {}
        }))
    }
}

impl Drop for RunningBackup {
    fn drop(&mut self) {
        self.0.abort();
    }
}
