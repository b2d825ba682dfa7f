//! Replaces lost metadata: that of one node, or in two steps that of the whole quorum. Each step fails while the node runs.

use std::path::Path;

use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_log::data_dir::read_identity;
use ottla_log::{AsideLog, AsideReason, OpenError, inspect};
use ottla_quorum::first_snapshot;
use ottla_quorum::recovery::{SavedMetadata, give_up};
use ottla_raft::{NodeId, OffsetAndEpoch};

use crate::broker::open_stopped;

/// Sets the damaged metadata of a stopped node aside. Its next start copies that of the other controllers.
///
/// # Errors
/// A text that says what to do instead.
pub fn give_up_metadata<E: Env>(env: &E, config: &BrokerConfig) -> Result<AsideLog, String> {
    if !config.has_peers() || config.lists_only_itself() || config.founds_quorum() {
        return Err("this node may be the only voter, and the command cannot be undone. If another controller has the \
                    metadata, name it in controller.quorum.voters, or first in controller.quorum.bootstrap.servers. \
                    Otherwise see \"A node that refuses to start\" in the guide to recovery"
            .to_owned());
    }
    give_up(env, config, AsideReason::Unexplained).map_err(|error| error.to_string())
}

/// Reads the metadata of a stopped controller or broker.
///
/// # Errors
/// A text that says what is missing or damaged.
pub async fn save_metadata<E: Env>(
    env: &E,
    config: &BrokerConfig,
) -> Result<SavedMetadata, String> {
    let found = read_identity(env.disk(), Path::new(&config.data_dir));
    if found.map_err(|error| error.to_string())?.is_none() {
        return Err(format!(
            "{} is not a data directory: it has no meta.properties. Name the node's directories with --config or --data",
            config.data_dir
        ));
    }
    let data_dirs = open_stopped(env, config, None).await?;
    let saved = SavedMetadata::read(env, data_dirs.main()).await;
    data_dirs.close().await;
    saved
}

/// Makes `saved` the metadata of a stopped controller, whose directories are empty or belong to the same cluster.
/// Returns the offset and the epoch at which the new quorum begins.
///
/// # Errors
/// A text that says what to do instead.
pub async fn recover_quorum<E: Env>(
    env: &E,
    config: &BrokerConfig,
    saved: &SavedMetadata,
) -> Result<OffsetAndEpoch, String> {
    // Two nodes that each begin a quorum of one would split the cluster.
    let is_listed = config.quorum.voters.iter().any(|voter| voter.id == config.node_id);
    if !(config.is_controller() && is_listed || config.founds_quorum()) {
        return Err("this node cannot begin a quorum. Run the command on each of controller.quorum.voters, or, \
                    without that list, on the first of controller.quorum.bootstrap.servers"
            .to_owned());
    }
    let root = Path::new(&config.data_dir);
    // The data directory does not open while its metadata log is incomplete. So give up that log first. The saved metadata replaces
    // it anyway.
    if let Err(OpenError::MetadataMissing { .. }) = inspect::check(env.disk(), root)
        && read_identity(env.disk(), root)
            .is_ok_and(|own| own.is_some_and(|own| own.cluster_id == saved.cluster_id))
    {
        give_up(env, config, AsideReason::Unexplained).map_err(|error| error.to_string())?;
    }
    let data_dirs = open_stopped(env, config, Some(&saved.cluster_id)).await?;
    let main = data_dirs.main();
    // Others can join the quorum only if they can connect to this node.
    let is_reachable = config.controller_listeners().any(|listener| listener.port != 0);
    let voters = match !is_listed && is_reachable {
        true => Some(first_snapshot::standalone(env, config, main.directory_id()).await),
        false => None,
    };
    let listed: Vec<NodeId> = match is_listed {
        true => config.quorum.voters.iter().map(|voter| NodeId(voter.id)).collect(),
        false => vec![NodeId(config.node_id)],
    };
    let installed = saved.install(env, main.path(), voters.as_ref(), &listed);
    data_dirs.close().await;
    installed
}
