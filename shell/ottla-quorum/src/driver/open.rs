//! Opens the metadata log at the start of the node: reads the election state, the snapshots and the set of voters
//! from the disk, and starts the consensus machine with them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_env::probe::machine_name;
use ottla_env::{Disk, Env, WarningPause};
use ottla_log::{DataDir, OpenError};
use ottla_protocol::Uuid;
use ottla_protocol::private_fields::NodeProcess;
use ottla_raft::opening::{self, LoggedVoters, QuorumOpening};
use ottla_raft::replica::Endpoints;
use ottla_raft::{ElectionState, NodeId, QuorumSettings, Raft, RaftStart, ReplicaKey, RoleName};
use ottla_raft::{clone_check, endpoints, voter_sources};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::clone_check::CloneCheck;
use super::core::RaftCore;
use super::links::Links;
use super::seen::AppliedByNode;
use super::{QuorumView, RaftDriver, damage, snapshot};
use crate::host::QuorumHost;
use crate::metadata_log::MetadataLog;
use crate::start_error::{RaftStartError, file_error};

/// Opens the metadata log and creates its driver; see [`RaftDriver::open`].
pub(super) async fn open<E: Env>(
    env: E,
    config: &BrokerConfig,
    data_dir: DataDir<E>,
    host: Arc<dyn QuorumHost<E>>,
    bound: &[(String, SocketAddr)],
    founds: bool,
) -> Result<Arc<RaftDriver<E>>, RaftStartError> {
    let log = MetadataLog::open(&data_dir)?;
    let folder = data_dir.path().join(format!("{}", log.partition.id()));
    make_folder(&env, data_dir.path(), &folder)?;
    let file = damage::read_election(&env, &folder)?;
    let mut snapshots = snapshot::open(&env, &data_dir, &log, &folder).await?;
    let own = &own_endpoints(&env, config, bound).await;
    let me = ReplicaKey::new(NodeId(data_dir.node_id()), data_dir.directory_id());
    let stored = file.as_ref().map(|(_, election)| election.clone());
    let file = file.as_ref().map(|(text, _)| text.as_slice());
    let log_end = log.partition.offsets().log_end;
    let opening = QuorumOpening { config, me, own, founds, file, log_end };
    if let Some(founder) = opening.founder() {
        snapshot::format(&env, &folder, &founder).map_err(|error| file_error(&folder, &error))?;
    }
    let logged = damage::read_voters(&env, &log, &folder, &mut snapshots).await?;
    let log_view = log.view(&snapshots);
    check_peers(&opening, &logged, &data_dir).map_err(RaftStartError::Disk)?;
    let static_voters = opening.static_voters(&logged);
    let voters = logged.sets.last().map_or(&static_voters, |(_, set)| set);
    let has_other_voters =
        config.is_controller() && voters.len() > usize::from(voters.contains(&me));
    let election = match stored {
        Some(election) => election,
        None if !opening.is_empty() && has_other_voters => {
            opening::without_votes(log_view.last_epoch())
        }
        None if !opening.is_empty() => ElectionState::default(),
        // The command that discards the metadata log was interrupted before it wrote `quorum-state`.
        None if data_dir.aside().iter().any(|log| log.topic_id == Uuid::ONE) => {
            opening::given_up(config)
        }
        None => opening::first_election(snapshot::is_formatted(&env, data_dir.path(), &folder)?),
    };
    let listed = logged.sets.is_empty().then(|| Vec::from_iter(voters.ids()));
    let election = damage::handle_incomplete_log(
        &env,
        &folder,
        election,
        has_other_voters,
        listed.as_deref(),
    )?;
    let start = RaftStart {
        me,
        listener: endpoints::listener_name(config),
        settings: QuorumSettings::of(config),
        bootstrap: voter_sources::bootstrap(config, own),
        static_voters,
        endpoints: own.clone(),
        kraft_versions: voter_sources::KRAFT_VERSIONS,
        auto_join: config.quorum.auto_join_enable && config.is_controller(),
        voters: logged.sets,
        election,
        given_up: opening.begins_without(),
        log: log_view,
        committed: log.committed,
        seed: env.random_u64(),
    };
    let joins = config.joins_voters_once(start.election.is_blank());
    let driver = driver(env, data_dir, host, log, folder, start);
    if joins {
        driver.core.lock().raft.join_once();
    }
    // A quorum of one elects its leader here, as it waits for no other voter.
    while driver.do_next().await {}
    Ok(driver)
}

/// This node's controller listeners by name. One without a host gets this machine's name if other machines can resolve it.
pub(crate) async fn own_endpoints<E: Env>(
    env: &E,
    config: &BrokerConfig,
    bound: &[(String, SocketAddr)],
) -> Endpoints {
    let mut own = endpoints::own(config, bound);
    for listener in endpoints::nameless(config) {
        if let Some(endpoint) = own.get_mut(listener)
            && let Some(name) = machine_name(env).await
        {
            endpoint.host = name;
        }
    }
    own
}

/// Refuses to start if that would split the cluster, and warns of settings with which a later start could.
fn check_peers<E: Env>(
    opening: &QuorumOpening,
    logged: &LoggedVoters,
    data_dir: &DataDir<E>,
) -> Result<(), OpenError> {
    if opening.leaves_peers(logged)
        && let Some(what) = opening.lone_refusal(data_dir.is_on_trial()?)
    {
        return Err(OpenError::Foreign {
            path: data_dir.path().to_path_buf(),
            what: what.to_owned(),
        });
    }
    if opening.is_outgrown(logged) {
        tracing::warn!(
            "the quorum has other voters, but this node's settings name none; with an empty disk it would begin a second \
             cluster. Remove controller.quorum.voters, and name all controllers in controller.quorum.bootstrap.servers"
        );
    }
    Ok(())
}

/// Creates the state machine and its driver, and carries out the state machine's first actions.
fn driver<E: Env>(
    env: E,
    data_dir: DataDir<E>,
    host: Arc<dyn QuorumHost<E>>,
    log: MetadataLog<E>,
    folder: PathBuf,
    start: RaftStart,
) -> Arc<RaftDriver<E>> {
    let mut actions = Vec::new();
    let now_ms = i64::try_from(env.now().as_millis()).unwrap_or(i64::MAX);
    let limit = u64::try_from(start.settings.request_timeout_ms).unwrap_or(1);
    let node_id = data_dir.node_id();
    let listener = start.listener.clone();
    let own_endpoints = start.endpoints.clone();
    let raft = Raft::new(now_ms, start, &mut actions);
    let view = first_view(&raft, &listener);
    let original = clone_check::original(raft.voters(), NodeId(node_id), &listener, &own_endpoints);
    let process = NodeProcess { node_id, process: env.random_u64() };
    let clone_check = CloneCheck::new(original.map(endpoints::host_and_port), process);
    let driver = Arc::new_cyclic(|this| RaftDriver {
        clone_check,
        links: Links::new(node_id, Duration::from_millis(limit), Arc::clone(&host)),
        host,
        env,
        data_dir,
        node_id,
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

/// The view at startup. It must already have the leader from the election state, because no later event announces that leader.
fn first_view(raft: &Raft, listener: &str) -> QuorumView {
    let log = raft.log();
    let follows = raft.role() == RoleName::Follower;
    let endpoint = if follows { raft.leader_endpoints().get(listener) } else { None };
    QuorumView {
        epoch: raft.election().epoch,
        leader: if follows { raft.election().leader.map(|leader| leader.0) } else { None },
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
