//! Migration to and from Apache Kafka: `ottla storage export` and `ottla storage stay`.

use std::path::Path;

use ottla_config::BrokerConfig;
use ottla_env::os::{self, OsDisk, OsEnv};
use ottla_log::data_dir::read_identity;
use ottla_log::{DataDirOptions, migration};
use ottla_tools::output;

use crate::logging;

/// The maximum number of open segment files during recovery. It is well below the usual file descriptor limit.
const HANDLES_MAX: usize = 512;

pub(super) async fn export(env: &OsEnv, config: &BrokerConfig) -> Result<(), String> {
    logging::start();
    let _limit = os::raise_file_limit();
    let node_id = owner(config)?;
    let options = super::directories(config).into_iter().map(|path| DataDirOptions {
        node_id,
        expects_kafka: true,
        handles_max: HANDLES_MAX,
        aside_retention_ms: config.ottla.aside_retention_ms,
        ..super::roll_options(config, path)
    });
    let done = match ottla_on_os::export(env, options.collect())
        .await
        .map_err(|error| error.to_string())?
    {
        0 => "There is nothing to export".to_owned(),
        1 => "Exported 1 log".to_owned(),
        logs => format!("Exported {logs} logs"),
    };
    output::print(&format!("{done}. Apache Kafka can start on this data as node {node_id}.\n"));
    Ok(())
}

pub(super) fn stay(config: &BrokerConfig) -> Result<(), String> {
    owner(config)?;
    migration::stay(&OsDisk, Path::new(&config.data_dir)).map_err(|error| error.to_string())?;
    output::print(
        "The data stays with Ottla. `ottla storage export` still leads back to Apache Kafka.\n",
    );
    Ok(())
}

/// The node that the first directory belongs to. Fails if a directory has no data: its disk may not be mounted.
pub(super) fn owner(config: &BrokerConfig) -> Result<i32, String> {
    let mut node_id = config.node_id;
    for path in super::directories(config).into_iter().rev() {
        let found = read_identity(&OsDisk, path).map_err(|error| error.to_string())?;
        let missing = format!(
            "{} is not a data directory: it has no meta.properties. Name the node's directories with --config or --data",
            path.display()
        );
        node_id = found.ok_or(missing)?.node_id;
    }
    Ok(node_id)
}
