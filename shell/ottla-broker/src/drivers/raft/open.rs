//! Opens the metadata log at the start of the node: reads the election state, the snapshots and the set of voters
//! from the disk, and starts the consensus machine with them.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_env::{Disk, Env};
use ottla_log::error::DiskError;
use ottla_log::fault::METADATA_CURE;
use ottla_protocol::Uuid;
use ottla_protocol::records::{BatchError, batches};
use ottla_raft::{
    ElectionState, NodeId, QuorumSettings, Raft, RaftStart, ReplicaKey, RoleName, VoterSet,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::core::RaftCore;
use super::links::Links;
use super::metadata_log::MetadataLog;
use super::seen::AppliedByNode;
use super::twin::TwinCheck;
use super::{QuorumView, RaftDriver, endpoints, quorum_state, snapshot, voters};
use crate::drivers::NodeHandles;
use crate::drivers::warning_pause::WarningPause;
use crate::identity::NodeIdentity;
use crate::log::{DataDir, LogError, OpenError, ReadError};
use crate::meters::NodeMeters;
use crate::security::keyring::Keyring;

/// Longest wait for records that a fetch asks the leader for. Kafka's followers use the same.
const FETCH_WAIT_MAX_MS: i64 = 500;
/// Bytes to read at a time when the log is searched for sets of voters.
const READ_BYTES: usize = 1 << 20;

/// The reason why this node cannot take part in the quorum. Each text says what to do next.
#[derive(Debug)]
pub enum RaftStartError {
    Log(LogError),
    Read(ReadError),
    Batch {
        offset: i64,
        error: BatchError,
    },
    /// A disk call failed. The data may be intact.
    Disk(OpenError),
    /// A file beside the log is damaged.
    File {
        path: PathBuf,
        what: String,
    },
    /// Records are missing between the latest snapshot and the start of the log.
    Gap {
        log_start: i64,
        snapshot_end: i64,
    },
    Stopped,
}

impl fmt::Display for RaftStartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(error) => write!(f, "cannot open the metadata log: {error}"),
            Self::Read(error @ ReadError::Corrupt { .. }) => {
                write!(f, "cannot read the metadata log: {error}. {METADATA_CURE}")
            }
            Self::Read(error) => write!(f, "cannot read the metadata log: {error}"),
            Self::Batch { offset, error } => {
                write!(
                    f,
                    "the metadata log is damaged at offset {offset}: {error}. {METADATA_CURE}"
                )
            }
            Self::Disk(error) => error.fmt(f),
            Self::File { path, what } => write!(
                f,
                "{}: {what}. This node may not vote without the file. {METADATA_CURE}",
                path.display()
            ),
            Self::Gap { log_start, snapshot_end } => write!(
                f,
                "the metadata log begins at offset {log_start}, but its latest snapshot ends at {snapshot_end}: \
                 the records in between are missing. {METADATA_CURE}"
            ),
            Self::Stopped => f.write_str("this node was stopped during its start"),
        }
    }
}

impl std::error::Error for RaftStartError {}

impl RaftStartError {
    /// See [`OpenError::advised`].
    pub(crate) fn advised<D: Disk>(self, disk: &D) -> Self {
        match self {
            Self::Disk(error) => Self::Disk(error.advised(disk)),
            other => other,
        }
    }
}

impl From<LogError> for RaftStartError {
    fn from(error: LogError) -> Self {
        Self::Log(error)
    }
}

/// See [`RaftDriver::open`].
pub(super) async fn open<E: Env>(
    handles: &NodeHandles<E>,
    bound: &[(String, SocketAddr)],
    founds: bool,
) -> Result<Arc<RaftDriver<E>>, RaftStartError> {
    let NodeHandles { env, identity: node, data_dirs, meters, .. } = handles.clone();
    let (config, data_dir) = (&handles.config.get(), data_dirs.main().clone());
    let log = MetadataLog::open(&data_dir)?;
    let folder = data_dir.path().join(format!("{}", log.partition.id()));
    make_folder(&env, data_dir.path(), &folder)?;
    let file = read_election(&env, &folder)?;
    let snapshots = snapshot::open(&env, &data_dir, &log, &folder).await?;
    let (log_view, committed) = (log.view(&snapshots), log.committed);
    let own_endpoints = endpoints::named(&env, config, bound).await;
    let me = ReplicaKey::new(NodeId(node.node_id), node.directory_id);
    let is_empty = log_view.end == 0 && file.is_none();
    let is_alone = config.founds_quorum()
        && (founds || file.as_ref().is_some_and(|text| quorum_state::names_voter(text, me.id)));
    if is_empty
        && is_alone
        && let Some(founder) = voters::founder(config, me, &own_endpoints)
    {
        snapshot::format(&env, &folder, &founder).map_err(|error| file_error(&folder, &error))?;
    }
    let election = match &file {
        Some(text) => parse_election(&folder, text)?,
        // The command was interrupted before it wrote the file.
        None if is_empty && data_dir.aside().iter().any(|log| log.topic_id == Uuid::ONE) => {
            super::recovery::given_up(config)
        }
        None if is_empty => first_election(&env, data_dir.path(), &folder)?,
        None => ElectionState::default(),
    };
    let first = snapshot::voters(&env, &folder, snapshots.last().copied())?;
    let LoggedVoters { sets, elected_by } = voters_in(&env, &log, first).await?;
    let has_records = log_view.end > 0;
    let had_peers =
        quorum_state::had_other_voter(file.as_deref(), elected_by.as_deref(), has_records, me.id);
    // The file keeps its list until the next election, also if the log has the voters by now.
    if had_peers && sets.is_empty() && (is_alone || !config.has_peers()) {
        refuse_lone_start(&data_dir, config).map_err(RaftStartError::Disk)?;
    }
    warn_if_outgrown(config, &sets, me);
    let start = RaftStart {
        me,
        listener: endpoints::listener_name(config),
        settings: settings(config),
        bootstrap: voters::bootstrap(config, &own_endpoints),
        static_voters: voters::configured(config, &own_endpoints, is_alone && !had_peers),
        endpoints: own_endpoints,
        kraft_versions: voters::KRAFT_VERSIONS,
        auto_join: config.quorum.auto_join_enable && config.is_controller(),
        voters: sets,
        election,
        given_up: given_up(config),
        log: log_view,
        committed,
        seed: env.random_u64(),
    };
    let joins = config.joins_voters_once(start.election.is_blank());
    let keyring = Arc::clone(handles.config.keyring());
    let driver = driver(env, data_dir, node, (log, folder), start, keyring, meters);
    if joins {
        driver.core.lock().raft.join_once();
    }
    // A quorum of one elects its leader here, as it waits for no other voter.
    while driver.do_next().await {}
    Ok(driver)
}

/// A quorum may have grown from this voter alone. Only the metadata log knows that, and it goes with the disk.
fn warn_if_outgrown(config: &BrokerConfig, sets: &[(i64, VoterSet)], me: ReplicaKey) {
    let has_others = sets.last().is_some_and(|(_, set)| set.len() > usize::from(set.contains(&me)));
    if has_others && config.is_controller() && (config.lists_only_itself() || !config.has_peers()) {
        tracing::warn!(
            "the quorum has other voters, but this node's settings name none; with an empty disk it would begin a second \
             cluster. Remove controller.quorum.voters, and name all controllers in controller.quorum.bootstrap.servers"
        );
    }
}

/// A node of a larger cluster that starts without its list of voters would elect itself, and split the cluster. A list with
/// only this node is the operator's word that the others are gone, except while the directory may go back to Kafka.
fn refuse_lone_start<E: Env>(
    data_dir: &DataDir<E>,
    config: &BrokerConfig,
) -> Result<(), OpenError> {
    let what = if config.has_peers() {
        "its quorum has kraft.version 0, so controller.quorum.bootstrap.servers cannot replace the list of \
         voters; set controller.quorum.voters as before, and raise kraft.version to 1 before you remove it"
    } else if data_dir.is_on_trial()? {
        "it belongs to a cluster with other controllers, but the configuration names none; set \
         controller.quorum.voters as Kafka had it"
    } else if config.quorum.voters.is_empty() {
        "it belongs to a cluster with other controllers, but the configuration names none; set \
         controller.quorum.voters as before, or a broker's controller.quorum.bootstrap.servers. If the others are gone \
         for good, use `ottla storage save-metadata` and `ottla storage recover-quorum`"
    } else {
        return Ok(());
    };
    Err(OpenError::Foreign { path: data_dir.path().to_path_buf(), what: what.to_owned() })
}

/// Creates the machine and its driver, and carries out the machine's first actions.
fn driver<E: Env>(
    env: E,
    data_dir: DataDir<E>,
    node: NodeIdentity,
    (log, folder): (MetadataLog<E>, PathBuf),
    start: RaftStart,
    keyring: Arc<Keyring>,
    meters: Arc<NodeMeters>,
) -> Arc<RaftDriver<E>> {
    let mut actions = Vec::new();
    let now_ms = i64::try_from(env.now().as_millis()).unwrap_or(i64::MAX);
    let limit = u64::try_from(start.settings.request_timeout_ms).unwrap_or(1);
    let (listener, own_endpoints) = (start.listener.clone(), start.endpoints.clone());
    let raft = Raft::new(now_ms, start, &mut actions);
    let view = first_view(&raft, &listener);
    // A copy of the only voter is a cluster of its own: no other voter counts on it.
    let is_one_of_many = raft.voters().len() > 1 && !own_endpoints.is_empty();
    let known_at =
        raft.voters().endpoint(NodeId(node.node_id), &listener).filter(|_| is_one_of_many);
    let twin = TwinCheck::new(known_at.map(endpoints::host_and_port), env.random_u64());
    let driver = Arc::new_cyclic(|this| RaftDriver {
        meters,
        twin,
        links: Links::new(node.node_id, Duration::from_millis(limit), keyring),
        env,
        data_dir,
        node,
        log,
        folder,
        listener,
        own_endpoints,
        core: Mutex::new(RaftCore::new(raft)),
        view: watch::Sender::new(view),
        seen: AppliedByNode::new(),
        work: Notify::new(),
        drained: Notify::new(),
        resignation_known: Notify::new(),
        read_warning: WarningPause::new(),
        is_history_unbroken: Default::default(),
        this: this.clone(),
    });
    driver.take(&mut driver.core.lock(), actions);
    driver
}

/// The view at the start. A leader that the election state already names causes no later change of the view.
fn first_view(raft: &Raft, listener: &str) -> QuorumView {
    let log = raft.log();
    let follows = raft.role() == RoleName::Follower;
    let endpoint = raft.leader_endpoints().get(listener).filter(|_| follows);
    QuorumView {
        epoch: raft.election().epoch,
        leader: raft.election().leader.filter(|_| follows).map(|leader| leader.0),
        leader_address: endpoint.map(endpoints::host_and_port),
        high_watermark: log.start,
        log_start: log.start,
        log_end: log.end,
        ..QuorumView::default()
    }
}

/// Creates the log's folder, because `quorum-state` is written before the log's first flush creates it.
fn make_folder<E: Env>(env: &E, root: &Path, folder: &Path) -> Result<(), RaftStartError> {
    let disk = env.disk();
    let made = disk.try_exists(folder).and_then(|there| {
        if there { Ok(()) } else { disk.create_dir_all(folder).and_then(|()| disk.sync_dir(root)) }
    });
    made.map_err(|error| file_error(folder, &error))
}

fn read_election<E: Env>(env: &E, folder: &Path) -> Result<Option<Vec<u8>>, RaftStartError> {
    let path = folder.join(quorum_state::FILE);
    match env.disk().read_file(&path, quorum_state::BYTES_MAX) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(file_error(&path, &error)),
    }
}

fn parse_election(folder: &Path, text: &[u8]) -> Result<ElectionState, RaftStartError> {
    let path = folder.join(quorum_state::FILE);
    quorum_state::parse(text).map_err(|what| RaftStartError::File { path, what })
}

/// The election state of a node without a `quorum-state` file. A formatted directory means that the node is new, so
/// it may vote at once. Otherwise the node may have lost its data, and with them the votes that it gave.
fn first_election<E: Env>(
    env: &E,
    root: &Path,
    folder: &Path,
) -> Result<ElectionState, RaftStartError> {
    let is_formatted = snapshot::is_formatted(env, root, folder)?;
    let votes_from = if is_formatted { 0 } else { ElectionState::BLANK };
    Ok(ElectionState { votes_from, ..ElectionState::default() })
}

/// Voters named in `--begin-without`.
fn given_up(config: &BrokerConfig) -> BTreeSet<NodeId> {
    let words = config.ottla.begin_without.iter();
    words.filter_map(|word| word.parse().ok()).map(NodeId).collect()
}

pub(super) fn file_error(path: &Path, error: &io::Error) -> RaftStartError {
    let copy = match error.raw_os_error() {
        Some(number) => io::Error::from_raw_os_error(number),
        None => io::Error::new(error.kind(), error.to_string()),
    };
    RaftStartError::Disk(DiskError::at("use", path)(copy).into())
}

/// The voters that the latest snapshot and the log name.
struct LoggedVoters {
    /// Each set with the offset of its record. Empty with `kraft.version` 0.
    sets: Vec<(i64, VoterSet)>,
    /// The voters of the last election, if the log still has it.
    elected_by: Option<Vec<NodeId>>,
}

/// Reads the voters from the log. `first` is the set in the latest snapshot.
async fn voters_in<E: Env>(
    env: &E,
    log: &MetadataLog<E>,
    first: Option<(i64, VoterSet)>,
) -> Result<LoggedVoters, RaftStartError> {
    let offsets = log.partition.offsets();
    let after = first.as_ref().map_or(i64::MIN, |(offset, _)| *offset);
    let (mut sets, mut elected_by) = (Vec::from_iter(first), None);
    let mut from = offsets.log_start;
    while from < offsets.log_end {
        let read = log.read(env, from, READ_BYTES, offsets.log_end).await;
        let chunk = read.map_err(RaftStartError::Read)?;
        let before = from;
        for batch in batches(&chunk) {
            let damaged = |error| RaftStartError::Batch { offset: before, error };
            let (header, batch) = batch.map_err(damaged)?;
            let set = voters::of_batch(&header, &batch).map_err(damaged)?;
            sets.extend(set.filter(|(offset, _)| *offset > after));
            elected_by = voters::of_election(&header, &batch).map_err(damaged)?.or(elected_by);
            from = header.next_offset();
        }
        if from <= before {
            let error = BatchError::Truncated { needed: 1, remaining: 0 };
            return Err(RaftStartError::Batch { offset: from, error });
        }
    }
    Ok(LoggedVoters { sets, elected_by })
}

fn settings(config: &BrokerConfig) -> QuorumSettings {
    let quorum = &config.quorum;
    let ms = |value: i32| i64::from(value.max(1));
    QuorumSettings {
        election_timeout_ms: ms(quorum.election_timeout_ms),
        fetch_timeout_ms: ms(quorum.fetch_timeout_ms),
        election_backoff_max_ms: ms(quorum.election_backoff_max_ms),
        request_timeout_ms: ms(quorum.request_timeout_ms),
        retry_backoff_ms: ms(quorum.retry_backoff_ms),
        fetch_max_wait_ms: FETCH_WAIT_MAX_MS,
        fetch_max_bytes: quorum.fetch_max_bytes,
        snapshot_max_bytes: quorum.fetch_snapshot_max_bytes,
    }
}
