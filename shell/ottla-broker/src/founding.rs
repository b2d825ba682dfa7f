//! Chooses the cluster id for a node with an empty data directory. Writes nothing: the caller creates the directory.
//!
//! The first row that applies decides:
//!
//! | node | cluster id |
//! |--|--|
//! | has data, and `CLUSTER_ID` or `KAFKA_KRAFT_CLUSTER_ID` | the id in the data directory, with a warning if they differ |
//! | has `CLUSTER_ID`, `KAFKA_KRAFT_CLUSTER_ID` or `ottla.cluster.id` | this one. Data of another cluster is rejected |
//! | has data | the id in the data directory |
//! | has no other nodes in its configuration | a random id |
//! | has data only in further directories, and no `ottla.log.dirs.lost` | the id in those |
//! | gets an answer from a controller | the controller's |
//! | is one of the static voters | waits for all voters. If they are empty, the one with the lowest node id chooses a random id |
//! | is the first of the bootstrap servers, and all others are up and empty | a random id: it founds the cluster |
//! | any other | waits until a controller answers |

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::ClientOptions;
use ottla_config::{BrokerConfig, SettingOrigin, VoterAddress};
use ottla_env::{Disk, Env};
use ottla_log::data_dir::read_identity;
use ottla_log::error::DiskError;
use ottla_log::kafka_dir::META_PROPERTIES;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use ottla_quorum::METADATA_FOLDER;
use tokio::sync::mpsc;

use crate::config::ConfigCell;
use crate::log::OpenError;
use crate::security::keyring::{Keyring, PeerRole};

mod founder;
mod listener;
mod voters;

/// The file that formatting writes to the metadata log's directory. It has the first voters of the quorum.
const FIRST_SNAPSHOT: &str = "00000000000000000000-0000000000.checkpoint";

/// Time limit for connecting to a controller, without the login, and for each response.
const ASK_MAX: Duration = Duration::from_secs(1);
/// Pause before the controllers are asked again.
const ASK_PAUSE: Duration = Duration::from_millis(100);
/// Number of rounds between two log lines about waiting.
const ROUNDS_BETWEEN_LINES: u32 = 50;
/// Response to DescribeCluster from a controller that belongs to no cluster yet.
const WAITING: ErrorCode = ErrorCode::BrokerNotAvailable;
/// Endpoint type for controllers in DescribeCluster.
const CONTROLLERS: i8 = 2;

/// The cluster id could not be determined.
#[derive(Debug)]
pub enum FormatError {
    /// The data directory cannot be read.
    DataDir(OpenError),
    /// The data directory is empty, and no controller answered within `waited`.
    NoController { asked: Vec<String>, waited: Duration },
    /// The node has no metadata and would elect itself, although its bootstrap servers belong to this cluster.
    SecondQuorum { cluster_id: String },
}

impl fmt::Display for FormatError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DataDir(error) => error.fmt(f),
            Self::NoController { asked, waited } => write!(
                f,
                "the data directory is empty, so this node must ask a controller which cluster to join, and none \
                 answered within {} s: asked {}; start the controllers, correct \
                 controller.quorum.bootstrap.servers or controller.quorum.voters, or set the cluster's id with \
                 ottla.cluster.id (CLUSTER_ID)",
                waited.as_secs(),
                asked.join(", ")
            ),
            Self::SecondQuorum { cluster_id } => write!(
                f,
                "this node has no metadata, and controller.quorum.voters names only itself, so it would begin a second \
                 quorum beside that of cluster {cluster_id}; remove that key, and it joins its bootstrap servers"
            ),
        }
    }
}

impl std::error::Error for FormatError {}

/// How a node starts: with which cluster id, and whether it creates the metadata quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Beginning {
    /// Cluster id for the data directory. `None` if the directory has one, or if the id shall be random.
    pub(crate) cluster_id: Option<String>,
    /// If the data directory is empty, this node creates a new metadata quorum.
    pub(crate) founds_quorum: bool,
}

/// Waits until the cluster id can be chosen. Meanwhile answers other controllers on `listeners`, so that they see that
/// this node is up.
pub(crate) async fn begin<E: Env>(
    env: &E,
    cell: &ConfigCell,
    listeners: &[(&str, &E::Listener)],
) -> Result<Beginning, FormatError> {
    let config = &*cell.get();
    let keyring = cell.keyring();
    let deciding = async {
        let has_peers = config.has_peers();
        if config.founds_quorum() && has_peers && !remembers(env, &config.data_dir) {
            return Ok(founder::decide(env, config, keyring).await);
        }
        if config.lists_only_itself()
            && has_peers
            && !remembers(env, &config.data_dir)
            && let Some(cluster_id) = founder::kept_cluster(env, config, keyring).await
        {
            return Err(FormatError::SecondQuorum { cluster_id });
        }
        let cluster_id = cluster_id(env, config, keyring).await?;
        Ok(Beginning { cluster_id, founds_quorum: config.founds_quorum() && !has_peers })
    };
    tokio::select! {
        biased;
        begun = deciding => prefer_disk(env, config, begun?),
        never = listener::answer(env, cell, listeners) => match never {},
    }
}

/// The id on the disk takes precedence over the environment variables of Kafka's container images. Those may have a new value in
/// each container, while the volume stays.
fn prefer_disk<E: Env>(
    env: &E,
    config: &BrokerConfig,
    begun: Beginning,
) -> Result<Beginning, FormatError> {
    let origin = config.layers.fixed("ottla.cluster.id").map(|set| &set.origin);
    let variable = match origin {
        Some(SettingOrigin::Environment { variable }) if !variable.contains("OTTLA_") => variable,
        _ => return Ok(begun),
    };
    let found = read_identity(env.disk(), Path::new(&config.data_dir));
    let found = found.map_err(|error| FormatError::DataDir(error.advised(env.disk())))?;
    let Some(on_disk) = found.map(|found| found.cluster_id) else { return Ok(begun) };
    if begun.cluster_id.as_ref() != Some(&on_disk) {
        tracing::warn!(
            "{variable} is ignored, because the data directory belongs to cluster {on_disk}; set it to this id, or \
             use an empty directory for a new cluster"
        );
    }
    Ok(Beginning { cluster_id: Some(on_disk), ..begun })
}

/// Whether this node has taken part in a metadata quorum, or was formatted for one. Also true if the disk cannot be
/// read: the caller then opens the data directory and reports the error.
fn remembers<E: Env>(env: &E, data_dir: &str) -> bool {
    let folder = Path::new(data_dir).join(METADATA_FOLDER);
    let files = [folder.join(ottla_raft::quorum_state::FILE), folder.join(FIRST_SNAPSHOT)];
    files.iter().any(|path| env.disk().try_exists(path).unwrap_or(true))
}

async fn cluster_id<E: Env>(
    env: &E,
    config: &BrokerConfig,
    keyring: &Arc<Keyring>,
) -> Result<Option<String>, FormatError> {
    let configured = config.ottla.cluster_id.clone();
    if configured.is_some() || !config.has_peers() || is_formatted(env, &config.data_dir)? {
        return Ok(configured);
    }
    // The disk with the metadata log may only be unmounted. The node reports that when it opens its directories, so it must not
    // wait for other nodes first. Only a node whose disk is declared lost asks them: if all voters have lost their metadata, they
    // must not form a cluster with the old id.
    if config.ottla.log_dirs_lost.is_empty() {
        let identity_of = |path| read_identity(env.disk(), Path::new(path)).ok().flatten();
        if let Some(identity) = config.more_data_dirs.iter().find_map(identity_of) {
            return Ok(Some(identity.cluster_id));
        }
    }
    if config.quorum.voters.iter().any(|voter| voter.id == config.node_id) {
        return Ok(voters::cluster_id(env, config, keyring).await);
    }
    let asked = controllers(config);
    let limit = config.node.initial_broker_registration_timeout_ms.try_into().unwrap_or(0);
    let mut began = env.now();
    let waited = Duration::from_millis(limit);
    for round in 1_u32.. {
        match ask_all(env, keyring, &asked).await {
            QuorumFindings::Cluster(found) => return Ok(Some(found)),
            // A controller is up and waits for the others, so the cluster is about to form. Restart the time limit.
            QuorumFindings::Waiting => began = env.now(),
            QuorumFindings::Nobody => {}
        }
        if config.founds_quorum() {
            return Ok(None);
        }
        if env.now() - began >= waited {
            break;
        }
        if round % ROUNDS_BETWEEN_LINES == 1 {
            tracing::info!(
                controllers = asked.join(", "),
                "empty node waits for a controller to learn which cluster to join"
            );
        }
        env.sleep(ASK_PAUSE).await;
    }
    Err(FormatError::NoController { asked, waited })
}

fn is_formatted<E: Env>(env: &E, data_dir: &str) -> Result<bool, FormatError> {
    let path = Path::new(data_dir).join(META_PROPERTIES);
    match env.disk().read_file_if_any(&path, 1 << 16) {
        Ok(bytes) => Ok(bytes.is_some_and(|bytes| !bytes.is_empty())),
        // Do not treat an unreadable directory as empty. The node could join a new cluster although it has data of another one.
        Err(error) => {
            let error = OpenError::from(DiskError::at("read", &path)(error));
            Err(FormatError::DataDir(error.advised(env.disk())))
        }
    }
}

/// Addresses of all controllers in the configuration, without this node's own.
fn controllers(config: &BrokerConfig) -> Vec<String> {
    let voters = config.quorum.voters.iter().filter(|voter| voter.id != config.node_id);
    let servers = config.quorum.bootstrap_servers.iter().filter(|server| !config.is_own(server));
    let mut addresses: Vec<String> = voters
        .map(VoterAddress::address)
        .chain(servers.cloned())
        .map(|to| to.to_string())
        .collect();
    addresses.sort();
    addresses.dedup();
    addresses
}

/// Responses of the controllers, combined.
enum QuorumFindings {
    /// A controller belongs to this cluster.
    Cluster(String),
    /// A controller answered, but belongs to no cluster yet.
    Waiting,
    /// No controller answered.
    Nobody,
}

/// Asks all controllers at once. Returns the first cluster that one of them names.
async fn ask_all<E: Env>(env: &E, keyring: &Arc<Keyring>, addresses: &[String]) -> QuorumFindings {
    let (tell, mut answers) = mpsc::channel(addresses.len().max(1));
    for address in addresses {
        let keyring = Arc::clone(keyring);
        let env_of_task = env.clone();
        let address = address.clone();
        let tell = tell.clone();
        let asking = async move {
            if let Some(id) = ask(&env_of_task, &keyring, &address).await {
                // Sending fails if the caller has already returned with another controller's cluster id.
                let _ = tell.send(id).await;
            }
        };
        drop(env.spawn("format", asking));
    }
    drop(tell);
    let mut findings = QuorumFindings::Nobody;
    // This ends with the last task, and each step of a task has a time limit.
    while let Some(id) = answers.recv().await {
        if !id.is_empty() {
            return QuorumFindings::Cluster(id);
        }
        findings = QuorumFindings::Waiting;
    }
    findings
}

/// Asks a controller for its cluster id. The id is empty if the controller belongs to no cluster yet.
async fn ask<E: Env>(env: &E, keyring: &Keyring, address: &str) -> Option<String> {
    let response = describe(env, keyring, address).await?;
    match response.error_code {
        0 => Some(response.cluster_id.to_string()),
        code if code == WAITING.code() => Some(String::new()),
        _ => None,
    }
}

/// The active controller of this cluster, if it is another node and one of the configured controllers knows it.
pub(crate) async fn active_controller<E: Env>(
    env: &E,
    config: &BrokerConfig,
    keyring: &Keyring,
    cluster_id: &str,
) -> Option<i32> {
    let addresses = controllers(config);
    let answers = join_all(addresses.iter().map(|address| describe(env, keyring, address))).await;
    let answers = answers.into_iter().flatten();
    let own = answers.filter(|answer| answer.error_code == 0 && *answer.cluster_id == *cluster_id);
    own.map(|answer| answer.controller_id).find(|id| *id >= 0 && *id != config.node_id)
}

async fn describe<E: Env>(
    env: &E,
    keyring: &Keyring,
    address: &str,
) -> Option<DescribeClusterResponse> {
    let options = ClientOptions {
        connect_timeout: ASK_MAX,
        request_timeout: ASK_MAX,
        ..ClientOptions::new(address)
    };
    let connection = keyring.connect(env, PeerRole::Controller, address, &options).await.ok()?;
    let request =
        DescribeClusterRequest { endpoint_type: CONTROLLERS, ..DescribeClusterRequest::default() };
    connection.call(&request, Duration::ZERO).await.ok()
}
