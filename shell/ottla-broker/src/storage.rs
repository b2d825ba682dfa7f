//! Work on the data directories of a node that does not run, for `ottla storage`.

use std::path::Path;

use ottla_config::{BrokerConfig, VoterAddress};
use ottla_env::Env;
use ottla_metadata::MetadataRecord;
use ottla_protocol::Uuid;
use ottla_quorum::{METADATA_FOLDER, first_snapshot};

mod quorum;

pub use ottla_quorum::recovery::SavedMetadata;
pub use quorum::{give_up_metadata, recover_quorum, save_metadata};

/// The voters with which a metadata quorum begins (KIP-853).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FirstVoters {
    /// The voters are not written to the snapshot: the configuration names them, or the node joins an existing quorum.
    Elsewhere,
    /// This node alone, with the id of its metadata directory.
    Standalone(Uuid),
    /// These nodes, each with the id of its metadata directory.
    Listed(Vec<(VoterAddress, Uuid)>),
}

/// Writes the snapshot with the first voters and the first records of a cluster (KIP-1170).
///
/// # Errors
/// Those of the disk.
pub async fn write_first_snapshot<E: Env>(
    env: &E,
    config: &BrokerConfig,
    voters: &FirstVoters,
    records: &[MetadataRecord],
) -> std::io::Result<()> {
    let voters = match voters {
        FirstVoters::Elsewhere => None,
        FirstVoters::Standalone(id) => Some(first_snapshot::standalone(env, config, *id).await),
        FirstVoters::Listed(listed) => Some(first_snapshot::listed(config, listed)),
    };
    let folder = Path::new(&config.data_dir).join(METADATA_FOLDER);
    first_snapshot::write_first(env, &folder, 0, voters.as_ref(), records)
}

/// Writes a snapshot with all metadata of a single-node cluster. The node's metadata log then begins at the offset `end`.
///
/// # Errors
/// If the snapshot cannot be written.
pub fn write_rebuilt_snapshot<E: Env>(
    env: &E,
    config: &BrokerConfig,
    end: i64,
    records: &[MetadataRecord],
) -> std::io::Result<()> {
    let folder = Path::new(&config.data_dir).join(METADATA_FOLDER);
    first_snapshot::write_first(env, &folder, end, None, records)
}
