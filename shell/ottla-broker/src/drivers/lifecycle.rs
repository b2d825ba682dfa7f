//! The broker's membership in the cluster: registration, heartbeats and orderly shutdown. The broker reports its
//! state, and the controller decides whether it is fenced.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use ottla_config::FlushMode;
use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::ErrorCode;
use ottla_quorum::RaftDriver;
use ottla_replica_manager::{NodeIdentity, ReplicaContext};
use tokio::sync::watch;

use super::NodeHandles;
use super::channel::ControllerChannel;
use super::metadata::{MetadataDriver, MetadataError};
use crate::config::ConfigCell;
use crate::log::{DataDirs, RunStage};

mod clients;
mod cordon;
mod controllers;
mod endpoints;
mod full_disk;
mod heartbeat;
mod leaving;
mod log_reports;
mod quorum_watch;
mod registration;
mod slow_disks;
mod successor;

use clients::ClientConnections;

/// The broker epoch before the registration.
const NO_EPOCH: i64 = -1;

/// The reason why this node cannot join its cluster. Each text says what to do next.
#[derive(Debug)]
pub enum LifecycleError {
    /// Another live broker has this node's id.
    DuplicateId { node_id: i32 },
    /// The controllers belong to another cluster.
    OtherCluster {
        own: String,
        /// The id of their cluster, if known.
        theirs: Option<String>,
    },
    /// The controller rejected the registration.
    Refused(String),
    /// This node cannot follow the metadata.
    Metadata(MetadataError),
}

impl std::fmt::Display for LifecycleError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::DuplicateId { node_id } => write!(
                f,
                "another live broker has node.id {node_id}; give this node another node.id. If its data \
                 is a copy of that broker's, give it an empty data directory too, or stop that broker \
                 (DUPLICATE_BROKER_REGISTRATION)"
            ),
            Self::OtherCluster { own, theirs } => write!(
                f,
                "this node's data belongs to cluster {own}, but the controllers belong to {}; correct \
                 controller.quorum.voters or controller.quorum.bootstrap.servers, or start with an \
                 empty data directory (INCONSISTENT_CLUSTER_ID)",
                theirs.as_deref().unwrap_or("another one")
            ),
            Self::Refused(message) => {
                write!(f, "the controller rejected this broker's registration: {message}")
            }
            Self::Metadata(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for LifecycleError {}

/// This node's broker, as the cluster knows it.
pub(crate) struct LifecycleDriver<E: Env> {
    env: E,
    node: NodeIdentity,
    data_dirs: DataDirs<E>,
    config: ConfigCell,
    raft: Arc<RaftDriver<E>>,
    metadata: Arc<MetadataDriver<E>>,
    channel: Arc<ControllerChannel<E>>,
    /// The real port of each listener.
    bound: Vec<(String, SocketAddr)>,
    broker_epoch: watch::Sender<i64>,
    /// The id of the controllers' cluster, if it is not this node's.
    other_cluster: watch::Sender<Option<String>>,
    wants_shutdown: watch::Sender<bool>,
    /// The controller allows this broker to stop.
    may_shut_down: watch::Sender<bool>,
    /// Changes with each heartbeat that a controller has accepted.
    heartbeat_answers: watch::Sender<()>,
    /// When a controller has last answered a heartbeat.
    answered_at: parking_lot::Mutex<Option<MonoTime>>,
    /// The controller answers again after a silence, and the metadata may still lack what has happened meanwhile.
    is_catching_up: AtomicBool,
    /// A disk call hangs, and this broker has asked to be fenced.
    has_hung_disk: AtomicBool,
    pub(crate) clients: ClientConnections,
    replicas: Arc<ReplicaContext<E>>,
    report_round: parking_lot::Mutex<log_reports::ReportRound>,
}

impl<E: Env> LifecycleDriver<E> {
    /// `bound` has the real port of each listener.
    pub(crate) fn new(
        handles: &NodeHandles<E>,
        bound: &[(String, SocketAddr)],
        metadata: Arc<MetadataDriver<E>>,
        channel: Arc<ControllerChannel<E>>,
        replicas: Arc<ReplicaContext<E>>,
    ) -> Arc<Self> {
        let NodeHandles { env, identity: node, config, data_dirs, .. } = handles.clone();
        Arc::new(Self {
            env,
            node,
            data_dirs,
            config,
            raft: Arc::clone(channel.raft()),
            metadata,
            channel,
            bound: bound.to_vec(),
            broker_epoch: watch::Sender::new(NO_EPOCH),
            other_cluster: watch::Sender::new(None),
            wants_shutdown: watch::Sender::new(false),
            may_shut_down: watch::Sender::new(false),
            heartbeat_answers: watch::Sender::new(()),
            answered_at: parking_lot::Mutex::default(),
            is_catching_up: AtomicBool::new(false),
            has_hung_disk: AtomicBool::new(false),
            clients: ClientConnections::default(),
            replicas,
            report_round: parking_lot::Mutex::default(),
        })
    }

    pub(crate) fn broker_id(&self) -> i32 {
        self.node.node_id
    }

    /// The epoch of this broker's registration; -1 before it is registered.
    pub(crate) fn broker_epoch(&self) -> i64 {
        *self.broker_epoch.borrow()
    }

    /// Starts the task that warns if the quorum has no leader and, on a controller, the one that registers it.
    pub(crate) fn start(self: &Arc<Self>) -> Vec<Task> {
        let mut tasks =
            vec![self.env.spawn_lasting("quorum watch", quorum_watch::run(Arc::clone(self)))];
        if self.config.get().listeners.iter().any(|listener| listener.is_controller) {
            let register = controllers::register(Arc::clone(self));
            tasks.push(self.env.spawn_lasting("controller registration", register));
        }
        tasks
    }

    /// Registers the broker, and returns once it is unfenced. If another live broker has this id, waits at most `time_limit` for it
    /// to go.
    pub(crate) async fn join(
        self: &Arc<Self>,
        time_limit: Duration,
    ) -> Result<Task, LifecycleError> {
        let joined = async {
            self.metadata.loaded().await.map_err(LifecycleError::Metadata)?;
            self.register(time_limit).await?;
            self.unfence().await?;
            // `time_limit` is zero only if the node has chosen a free id itself, which means that it is new.
            self.check_cordon(time_limit.is_zero()).await;
            self.renew_leader_epochs().await
        };
        tokio::select! {
            biased;
            joined = joined => joined?,
            error = self.metadata.until_failed() => return Err(LifecycleError::Metadata(error)),
            error = self.until_other_cluster() => return Err(error),
        }
        Ok(self.env.spawn_lasting("heartbeats", heartbeat::run(Arc::clone(self))))
    }

    /// Writes the broker epoch and the stage of this run, such as running or stopping, to the data directories. The next start
    /// reports them to the controller.
    async fn note_run(&self, stage: RunStage) {
        let data_dirs = self.data_dirs.clone();
        let epoch = self.broker_epoch();
        let _stopped = self.env.run_blocking(move || data_dirs.note_run(epoch, stage)).await;
    }

    /// Waits until the controllers turn out to belong to another cluster.
    async fn until_other_cluster(&self) -> LifecycleError {
        let mut other = self.other_cluster.subscribe();
        match other.wait_for(Option::is_some).await {
            Ok(other) => self.other_cluster_error(other.clone()),
            Err(_) => LifecycleError::Metadata(MetadataError::Stopped),
        }
    }

    fn other_cluster_error(&self, theirs: Option<String>) -> LifecycleError {
        LifecycleError::OtherCluster { own: self.node.cluster_id.to_string(), theirs }
    }

    /// Raises the leader epochs if the last run may have lost records. Otherwise new records would reuse offsets within the same
    /// epoch, and clients could not detect the truncation. Only the active controller's own node needs this, because it stays the
    /// leader of partitions with one replica when it registers.
    async fn renew_leader_epochs(&self) -> Result<(), LifecycleError> {
        let is_alone = self.metadata.image().brokers.len() == 1;
        let may_lose = is_alone && self.config.get().ottla.flush == FlushMode::None;
        if !may_lose && self.data_dirs.intact_run().is_some() {
            return Ok(());
        }
        let refused = |text: String| Err(LifecycleError::Refused(text));
        loop {
            match self.channel.renew_leader_epochs(self.node.node_id).await {
                Ok(0) => return Ok(()),
                Ok(_) => {}
                // The active controller is on another node, so the registration has begun new epochs.
                Err(ErrorCode::NotController) => return Ok(()),
                Err(code) => return refused(code.name().to_owned()),
            }
        }
    }
}
