//! `ottla storage accept --metadata`, `ottla storage save-metadata` and `ottla storage recover-quorum`.

use std::path::PathBuf;

use clap::Args;
use ottla_broker::storage::{SavedMetadata, give_up_metadata};
use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_env::os::{self, OsDisk, OsEnv};
use ottla_on_os::{recover_quorum, save_metadata};
use ottla_tools::output;

use super::StorageSources;
use crate::logging;

/// Size limit: the file is read into memory as a whole. No real cluster has this much metadata.
const BYTES_MAX: u64 = 8 << 30;

#[derive(Debug, Args)]
pub(super) struct MetadataFile {
    /// The file with the saved metadata.
    #[arg(value_name = "METADATA_FILE")]
    file: PathBuf,
    #[command(flatten)]
    sources: StorageSources,
}

pub(super) async fn save(env: &OsEnv, flags: &MetadataFile) -> Result<(), String> {
    logging::start();
    let _limit = os::raise_file_limit();
    let saved = save_metadata(env, &flags.sources.load()?).await?;
    let file = flags.file.display();
    // Never overwrite a file, because it may be a newer copy. The metadata contains credentials, so only the owner may read the
    // file.
    let written = saved
        .encode(env.wall_ms())
        .and_then(|bytes| OsDisk.create_private_file(&flags.file, &bytes));
    written.map_err(|error| format!("cannot write the new file {file}: {error}"))?;
    output::print(&format!(
        "Saved the metadata of cluster {} to {file}: epoch={} offset={} topics={}\nThe newest copy has the highest \
         epoch, and among those the highest offset. Leave out a copy whose offset is about a billion below \
         another's: it has missed an earlier recovery.\n",
        saved.cluster_id,
        saved.end.epoch,
        saved.end.offset,
        saved.topics()
    ));
    Ok(())
}

pub(super) async fn recover(env: &OsEnv, flags: &MetadataFile) -> Result<(), String> {
    logging::start();
    let _limit = os::raise_file_limit();
    let config = flags.sources.load()?;
    let bytes = os::read_input(&flags.file, BYTES_MAX).map_err(|error| error.to_string());
    let saved = bytes.and_then(SavedMetadata::decode);
    let saved = saved.map_err(|why| format!("cannot read {}: {why}", flags.file.display()))?;
    let base = recover_quorum(env, &config, &saved).await?;
    let next = match config.quorum.voters.len() {
        0 => {
            "Start this node first, and the others once it is ready: old voters that do not find it form the old quorum \
             again. This node is the only voter; add the other controllers to the quorum again."
        }
        1 => "Start all nodes.",
        _ => "Run this command with the same file on the other voters, then start all nodes.",
    };
    output::print(&format!(
        "Recovered the metadata of cluster {} on node {}: epoch={} offset={} topics={}\n{next}\nA partition gets a \
         leader once all its replicas are up. If a broker is gone for good, start all others and run `ottla cluster \
         elect --unclean TOPIC` for each topic.\n",
        saved.cluster_id,
        config.node_id,
        base.epoch,
        base.offset,
        saved.topics()
    ));
    Ok(())
}

pub(super) fn give_up(env: &OsEnv, config: &BrokerConfig) -> Result<(), String> {
    super::handover::owner(config)?;
    let aside = give_up_metadata(env, config)?;
    output::print(&format!(
        "The metadata is set aside in {}. Start the node: it copies the metadata from the other controllers.\n",
        aside.path.display()
    ));
    Ok(())
}
