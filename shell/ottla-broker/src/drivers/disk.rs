//! Fails the node if its disks do not let it work: the data directory of the metadata log or all those for partitions
//! are offline, or a disk call hangs. Before a hanging call fails the node, [`super::lifecycle`] gives up its
//! leaderships.

use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_replica_manager::milliseconds;

use crate::log::DataDirs;

/// Pause between two checks of the running disk calls.
const CHECK_PAUSE: Duration = Duration::from_millis(500);

/// Fails the node when a disk call takes longer than `ottla.disk.timeout.ms`. Runs until it is aborted.
pub(crate) async fn watch_calls<E: Env>(env: E, config: BrokerConfig) {
    let limit = milliseconds(config.ottla.disk_timeout_ms);
    while env.longest_disk_call() < limit {
        env.sleep(CHECK_PAUSE).await;
    }
    env.fail_node(&format!(
        "the disk has not answered for {} s; check the kernel's log for disk errors and restart this node. If \
         the disk is only slow, raise ottla.disk.timeout.ms",
        limit.as_secs()
    ));
    std::future::pending().await
}

/// Fails the node when it has lost a data directory that it needs. Runs until it is aborted.
pub(crate) async fn watch_directories<E: Env>(env: E, data_dirs: DataDirs<E>) {
    let failed = data_dirs.until_lost().await;
    env.fail_node(&failed);
    std::future::pending().await
}
