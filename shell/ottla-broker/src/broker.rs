//! Starts and stops a node. Starting opens the data directories, starts the node's parts in order, and then accepts
//! clients. Stopping does the same in reverse.
//!
//! The same code runs on the operating system and in simulation.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{BrokerConfig, ConfigError, FlushMode, Layers, ReplicaSelector};
use ottla_env::store::Store;
use ottla_env::{Disk, Env};
use ottla_protocol::findings::NodeFinding;
use ottla_replica_manager::{NodeTier, TierDriver, TierOwnership, start_cleaner, start_repairs};
use ottla_validation::SchemaJudge;

use crate::callers::CallerGateway;
use crate::config::ConfigCell;
use crate::drivers::audit;
use crate::drivers::disk::{watch_calls, watch_directories};
use crate::founding::{self, Beginning};
use crate::log::{self, DataDirOptions, DataDirs};
use crate::metrics::Monitor;
use crate::net::bound::{self, BoundListener};
use crate::net::budget::Budget;
use crate::net::controller_limits;
use crate::net::gate::{Gate, GateLimits};
use crate::net::listener::{ListenerContext, serve};
use crate::net::named_limits::{self, NamedLimits};
use crate::node::Node;
use crate::node_tasks::NodeTasks;
use crate::phase::{NodePhase, PhaseSender};
use crate::resource_limits::ResourceLimits;
use crate::security::keyring::Keyring;
use crate::security::users;
use crate::stall_watch::watch_stalls;

mod damaged_files;
mod start_error;
mod tier_host;
mod wiring;

pub use start_error::StartError;
use wiring::{
    create_parts, directory_driver, isr_driver, start_cluster_drivers, start_coordinators,
};

/// Time limit for requests in progress to finish after the node begins to stop.
const DRAIN_MAX: Duration = Duration::from_secs(5);
/// The shorter time limit if no controller has approved the shutdown. Requests then wait for replicas that have stopped too.
const DRAIN_ALONE_MAX: Duration = Duration::from_secs(1);
/// Time limit for the controller to move this broker's leaderships to others before it stops.
const LEAVE_MAX: Duration = Duration::from_secs(10);
/// Time limit for connections to close after [`DRAIN_MAX`].
const CLOSE_MAX: Duration = Duration::from_secs(1);
/// Time limit for the last lines of the audit log.
const AUDIT_MAX: Duration = Duration::from_secs(2);
/// Time limit for the object store to abort the unfinished uploads of tiered storage.
const ABORT_MAX: Duration = Duration::from_secs(2);
/// Limit for the memory of requests that arrive on the controller listeners, in bytes.
const CONTROLLER_REQUESTS: usize = 64 << 20;

/// A running node.
pub struct Broker<E: Env> {
    node: Arc<Node<E>>,
    /// The state and the limits that the listeners for clients and brokers share.
    listening: Arc<ListenerContext<E>>,
    phase: PhaseSender,
    /// The phase of the controller listeners. They stay open until this node has left the quorum.
    controller_phase: PhaseSender,
    bound: Vec<(String, SocketAddr)>,
    tasks: NodeTasks<E>,
    /// Keeps the schema registry alive, because `Node` has only a weak reference to it.
    schemas: Option<Arc<dyn SchemaJudge>>,
}

/// Source of a node's id. This decides how long it waits if another live broker has the same id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claim {
    /// The id was configured. The other broker may be this node's previous process, so the node waits for its session
    /// to end.
    Own,
    /// The node chose an id that was free a moment ago. If another broker has that id now, it has registered first, so waiting does
    /// not help.
    FirstCome,
}

impl<E: Env> Broker<E> {
    /// Starts a node. When this returns, it serves clients.
    ///
    /// # Errors
    /// If the configuration, a data directory, an address or the cluster does not allow it.
    pub async fn start(env: E, layers: Layers) -> Result<Broker<E>, StartError> {
        Self::start_as(Claim::Own, env, layers).await
    }

    /// Starts a node. `claim` says where its `node.id` comes from.
    ///
    /// # Errors
    /// See [`Broker::start`].
    pub async fn start_as(claim: Claim, env: E, layers: Layers) -> Result<Broker<E>, StartError> {
        match Self::start_once(claim, &env, layers.clone()).await {
            Err(error) if error.is_metadata_damage() => {
                damaged_files::give_up_metadata(&env, layers.clone(), error).await?;
                Self::start_once(claim, &env, layers).await
            }
            started => started,
        }
    }

    async fn start_once(claim: Claim, env: &E, layers: Layers) -> Result<Broker<E>, StartError> {
        let env = env.for_new_node();
        tokio::select! {
            biased;
            reason = env.node_failed() => Err(StartError::Failed(reason)),
            started = Self::start_parts(claim, env.clone(), layers) => started,
        }
    }

    async fn start_parts(claim: Claim, env: E, layers: Layers) -> Result<Broker<E>, StartError> {
        let config = damaged_files::restore_identities(&env, layers)?;
        let keyring = open_keyring(&env, &config).map_err(StartError::Config)?;
        audit::check(&env, &config).map_err(StartError::Config)?;
        let cell = ConfigCell::new(config.clone(), keyring);
        let mut tasks = NodeTasks::new(env.clone());
        tasks.drivers.extend(cell.follow_keyring(&env));
        let listeners = bind(&env, &config).await?;
        let beginning = founding::begin(&env, &cell, &controller_sockets(&listeners)).await;
        let Beginning { cluster_id, founds_quorum } = beginning.map_err(StartError::Format)?;
        let limits = resource_limits(&env, &config);
        tasks.drivers.push(
            env.control_plane().spawn_lasting("disk", watch_calls(env.clone(), config.clone())),
        );
        let options = data_dir_options(env.disk(), &config, cluster_id.as_deref(), &limits);
        let data_dirs = open_data_dirs(&env, options, config.is_data_dir_apart, &mut tasks).await?;
        let bound: Vec<(String, SocketAddr)> =
            listeners.iter().map(|bound| (bound.name.clone(), bound.address)).collect();
        let gate = Gate::new(GateLimits::of(&config), limits.connections);
        let budget = Budget::new(limits.requests);
        let created =
            create_parts(env.clone(), cell, data_dirs, &bound, founds_quorum, &limits).await;
        let (node, mut tasks) = tasks.or_abandon(created).await?;
        let phase = PhaseSender::new(NodePhase::Serving);
        let controller_phase = PhaseSender::new(NodePhase::Serving);
        let listening = ListenerContext::new(env.clone(), &node, gate, budget, &phase);
        // The controller listeners have limits of their own, so that many clients cannot lock the quorum out.
        let controller_listening = ListenerContext::new(
            env.control_plane(),
            &node,
            Gate::new(controller_limits::of(&config), limits.controller_connections),
            Budget::new(CONTROLLER_REQUESTS.min(limits.requests)),
            &controller_phase,
        );
        let accept = |listener: BoundListener<E>| {
            let listening = if listener.is_controller { &controller_listening } else { &listening };
            serve(listening, listener)
        };
        // Controller listeners open first, because the quorum needs them. Clients have to wait until it has a leader.
        let (controllers, clients): (Vec<_>, Vec<_>) =
            listeners.into_iter().partition(|listener| listener.is_controller);
        tasks.tasks.extend(controllers.into_iter().flat_map(accept));
        tasks.drivers.extend(start_cluster_drivers(&node));
        if node.config.get().is_broker() {
            let patience = match claim {
                Claim::Own => node.lifecycle.time_limit(),
                Claim::FirstCome => Duration::ZERO,
            };
            match node.lifecycle.join(patience).await {
                Ok(heartbeats) => tasks.drivers.push(heartbeats),
                Err(error) => {
                    stop_parts(&node, &controller_phase, tasks).await;
                    return Err(StartError::Lifecycle(error));
                }
            }
        }
        tasks.drivers.extend([isr_driver(&node).start(), directory_driver(&node).start()]);
        tasks.drivers.extend([node.moves.start(), node.queues.start()]);
        let handles = node.handles().for_replicas();
        tasks.drivers.extend(start_cleaner(&handles, limits.requests));
        tasks.drivers.extend(start_repairs(&handles, &node.cluster, node.partitions.node_wide()));
        // The dynamic settings may have other keystores, truststores and limits than the static ones.
        node.config.refresh_keyring(&env).await;
        let mut named = NamedLimits::default();
        set_limits(&listening, &controller_listening.gate, &mut named).await;
        tasks.tasks.extend(clients.into_iter().flat_map(accept));
        let limits =
            apply_limits(Arc::clone(&listening), Arc::clone(&controller_listening.gate), named);
        tasks.tasks.push(env.spawn_lasting("limits", limits));
        tasks.tasks.extend(start_coordinators(&node));
        tasks.drivers.extend(node.coordinators.markers.start());
        tasks.drivers.extend(node.coordinators.rebalances.start());
        tasks.drivers.push(wiring::replica_shutdown(&node).watch_quorum());
        tasks.drivers.push(env.spawn_lasting("stall watch", watch_stalls(Arc::clone(&node))));
        Ok(Broker { node, listening, phase, controller_phase, bound, tasks, schemas: None })
    }

    /// The name and address of each listener, with its real port. If it has several addresses, the first.
    pub fn local_addrs(&self) -> &[(String, SocketAddr)] {
        &self.bound
    }

    /// Gives access to this node's metrics and health. The node measures times only after the first call.
    pub fn monitor(&self) -> Monitor<E> {
        Monitor::new(Arc::clone(&self.node), Arc::clone(&self.listening.budget))
    }

    /// Lets the HTTP server check logins, and call Kafka's APIs for its callers.
    pub fn callers(&self) -> CallerGateway<E> {
        CallerGateway::new(Arc::clone(&self.listening), &self.bound)
    }

    /// Lets clients read and change the levels of this log. Only the first call has an effect.
    pub fn attach_loggers(&self, loggers: Box<dyn crate::Loggers>) {
        let _first_stays = self.node.loggers.set(loggers);
    }

    /// Adds the problems of a mirror, which copies topics from another cluster, to `ottla cluster health` and the console. Only the
    /// first call has an effect.
    pub fn attach_mirror(&self, findings: Box<dyn Fn() -> Vec<NodeFinding> + Send + Sync>) {
        let _first_stays = self.node.mirror_findings.set(findings);
    }

    /// Gives this node the registry with which it validates records. Until then, topics with validation ask their
    /// producers to retry. Only the first call has an effect.
    pub fn attach_schemas(&mut self, schemas: Arc<dyn SchemaJudge>) {
        if self.node.schemas.set(Arc::downgrade(&schemas)).is_ok() {
            self.schemas = Some(schemas);
        }
    }

    /// Gives this node the store of `ottla.tier.url`. Until then, readers of the tier are asked to retry. Only the first
    /// call has an effect.
    pub fn attach_tier(&mut self, store: Arc<dyn Store>) {
        let node = &self.node;
        let config = self.node.config.get();
        // The tier gets as much memory as requests do: a quarter of `ottla.memory.budget`.
        let memory_bytes = resource_limits(&node.env, &config).requests;
        let host = Box::new(tier_host::WeakNode(Arc::downgrade(node)));
        let ownership = TierOwnership::new(&node.env, &node.identity, host);
        let tier = NodeTier::new(
            node.env.clone(),
            store,
            &node.identity,
            node.config.shared(),
            ownership,
            memory_bytes,
        );
        if config.is_broker() && node.partitions.node_wide().tier.set(Arc::clone(&tier)).is_ok() {
            let driver = || TierDriver::new(tier, Arc::clone(&node.partitions));
            self.tasks.drivers.push(node.tier.get_or_init(driver).start());
        }
    }

    /// Returns a function that counts the data directories that have failed in this run. It still works after the shutdown, whose last
    /// sync may fail.
    pub fn failed_directories(&self) -> impl Fn() -> usize + use<E> {
        let dirs = self.node.data_dirs.clone();
        move || dirs.iter().filter(|dir| dir.failed().is_some()).count()
    }

    /// The id of this node's cluster.
    pub fn cluster_id(&self) -> &str {
        &self.node.identity.cluster_id
    }

    /// Waits until this node cannot continue, and returns the reason: a task panicked or ended, a data directory that
    /// it needs is offline, a disk call hangs, or a metadata record cannot be applied. The node stops serving and
    /// other nodes take over. The caller has to stop it.
    pub async fn failed(&self) -> String {
        tokio::select! {
            biased;
            error = self.node.metadata.until_failed() => {
                format!("it cannot follow the cluster's metadata: {error}")
            }
            reason = self.node.env.node_failed() => reason,
        }
    }

    /// Stops the node: rejects new work, finishes requests in progress, and makes everything durable. A node that has
    /// failed only aborts its tasks, and its next start recovers.
    pub async fn shutdown(mut self) {
        let env = self.node.env.clone();
        env.stop_node();
        if env.is_node_failed() {
            return self.abandon().await;
        }
        // The audit topic can be written only while this node still serves.
        self.finish_audit().await;
        let replicas = wiring::replica_shutdown(&self.node);
        replicas.before_leaving().await;
        let has_left = self.node.lifecycle.leave(LEAVE_MAX).await;
        replicas.after_leaving().await;
        let drain_max = if has_left { DRAIN_MAX } else { DRAIN_ALONE_MAX };
        self.phase.send_replace(NodePhase::Draining);
        self.node.coordinators.groups.stop().await;
        self.node.coordinators.transactions.stop().await;
        self.node.coordinators.shares.stop().await;
        if env.timeout(drain_max, self.listening.gate.empty()).await.is_err() {
            self.phase.send_replace(NodePhase::Closing);
            let closed = env.timeout(CLOSE_MAX, self.listening.gate.empty()).await;
            if closed.is_err() {
                tracing::warn!(
                    connections = self.listening.gate.count(),
                    "closed connections before their requests were complete, because these took \
                     too long after the node began to stop"
                );
            }
        }
        self.finish_audit().await;
        if let Some(driver) = self.node.tier.get() {
            let _a_lifecycle_rule_must = env.timeout(ABORT_MAX, driver.tier.abort_uploads()).await;
        }
        self.node.raft.resign().await;
        self.controller_phase.send_replace(NodePhase::Closing);
        self.tasks.drained().await;
        self.tasks.end().await;
        self.node.replica.stop().await;
        self.node.data_dirs.close().await;
    }
}

impl<E: Env> Broker<E> {
    async fn finish_audit(&self) {
        let env = &self.node.env;
        let audit = &self.node.security.audit;
        if audit.is_on() && env.timeout(AUDIT_MAX, audit.written()).await.is_err() {
            tracing::warn!("the node stops, and the last lines of its audit log are not written");
        }
    }

    /// Aborts all tasks without a flush, as if the process had been killed.
    async fn abandon(mut self) {
        self.phase.send_replace(NodePhase::Closing);
        self.controller_phase.send_replace(NodePhase::Closing);
        let env = self.node.env.clone();
        let ending = async {
            self.tasks.end().await;
            self.node.data_dirs.abandon().await;
        };
        // A thread in a hanging disk call may never end.
        let _left_behind = env.timeout(CLOSE_MAX, ending).await;
    }
}

/// Stops the parts of a node whose start has failed.
async fn stop_parts<E: Env>(node: &Node<E>, phase: &PhaseSender, mut tasks: NodeTasks<E>) {
    // Mark the node as stopping before the listeners end. Otherwise their end could fail the node, and the user would see that
    // reason instead of the error of the start.
    node.env.stop_node();
    phase.send_replace(NodePhase::Closing);
    node.raft.leave();
    tasks.end().await;
    node.data_dirs.close().await;
}

/// Checks users, keystores, truststores and the audit log as the start of a node does. Leaves no file behind.
///
/// # Errors
/// The faults that would prevent the start.
pub fn check_security<E: Env>(env: &E, config: &BrokerConfig) -> Result<(), Vec<ConfigError>> {
    open_keyring(env, config)?;
    audit::check_only(env, config)
}

// The commands call this too, and share this copy (ADR 31).
#[inline(never)]
fn open_keyring<E: Env>(env: &E, config: &BrokerConfig) -> Result<Arc<Keyring>, Vec<ConfigError>> {
    users::check(config)?;
    let error =
        |message| ConfigError { key: "listeners".into(), origin: None, message, expected: None };
    Keyring::open(env, config).map_err(|faults| faults.into_iter().map(error).collect())
}

/// Binds the listeners that this node's roles need.
async fn bind<E: Env>(env: &E, config: &BrokerConfig) -> Result<Vec<BoundListener<E>>, StartError> {
    let mut listeners = Vec::new();
    for listener in config.served_listeners() {
        let env = if listener.is_controller { env.control_plane() } else { env.clone() };
        let bound = bound::bind(&env, listener, &config.listeners).await;
        listeners.push(bound.map_err(|source| StartError::Listen {
            listener: listener.name.clone(),
            address: format!("{}:{}", listener.host, listener.port),
            source,
        })?);
    }
    Ok(listeners)
}

/// The sockets of the controller listeners, each with its listener's name.
fn controller_sockets<E: Env>(listeners: &[BoundListener<E>]) -> Vec<(&str, &E::Listener)> {
    let controllers = listeners.iter().filter(|bound| bound.is_controller);
    controllers
        .flat_map(|bound| bound.sockets.iter().map(|socket| (&*bound.name, socket)))
        .collect()
}

/// Opens the data directories, and starts the task that watches them.
async fn open_data_dirs<E: Env>(
    env: &E,
    options: Vec<DataDirOptions>,
    is_apart: bool,
    tasks: &mut NodeTasks<E>,
) -> Result<DataDirs<E>, StartError> {
    let opening = env.clone();
    // Open the directories on a blocking thread. If a disk call hung in this task, the task could not notice it.
    let opened = env.run_blocking(move || DataDirs::open(&opening, options, is_apart)).await;
    let stopped = |_| {
        StartError::Failed(
            "the data directories were not opened, because the node was stopped".to_owned(),
        )
    };
    let data_dirs = opened.map_err(stopped)?.map_err(StartError::DataDir)?;
    tasks.data_dirs = Some(data_dirs.clone());
    let watch = watch_directories(env.clone(), data_dirs.clone());
    tasks.drivers.push(env.control_plane().spawn_lasting("directories", watch));
    Ok(data_dirs)
}

/// Opens the data directories for a command that works on a stopped node.
pub(crate) async fn open_stopped<E: Env>(
    env: &E,
    config: &BrokerConfig,
    cluster_id: Option<&str>,
) -> Result<DataDirs<E>, String> {
    let options = data_dir_options(env.disk(), config, cluster_id, &resource_limits(env, config));
    let opening = env.clone();
    let is_apart = config.is_data_dir_apart;
    let opened = env.run_blocking(move || DataDirs::open(&opening, options, is_apart)).await;
    opened.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

/// Divides the machine's memory and open files among the parts of this node.
fn resource_limits<E: Env>(env: &E, config: &BrokerConfig) -> ResourceLimits {
    let memory = env.memory_bytes();
    let files = env.open_files_max();
    let data_dir_count = 1 + config.more_data_dirs.len();
    let budget = config.ottla.memory_budget;
    let limits = ResourceLimits::new(budget, memory, files, data_dir_count, config.is_broker());
    tracing::debug!(memory, files, ?limits, "limits for the memory and open files of this node");
    limits
}

/// The options for each data directory. The first has the metadata log.
fn data_dir_options(
    disk: &impl Disk,
    config: &BrokerConfig,
    cluster_id: Option<&str>,
    limits: &ResourceLimits,
) -> Vec<DataDirOptions> {
    let folders = std::iter::once(&config.data_dir).chain(&config.more_data_dirs);
    let of = |folder: &String| DataDirOptions {
        flush: match config.ottla.flush {
            FlushMode::Wal => log::FlushMode::Wal,
            FlushMode::None => log::FlushMode::None,
        },
        node_id: config.node_id,
        cluster_id: cluster_id.map(str::to_owned),
        is_controller: config.is_controller(),
        is_broker: config.is_broker(),
        has_peers: config.has_peers(),
        lost_directories: config.ottla.log_dirs_lost.clone(),
        expects_kafka: disk.is_shared(),
        serves_from_followers: config.replication.replica_selector != ReplicaSelector::Leader,
        is_wal_cap_fixed: config.layers.is_set("ottla.wal.size.max"),
        retention_check_ms: u64::try_from(config.log.retention_check_interval_ms).unwrap_or(1),
        aside_retention_ms: config.ottla.aside_retention_ms,
        producer_check_ms: config.log.producer_check_interval_ms.unsigned_abs().into(),
        handles_max: limits.log_files,
        buffer_budget_bytes: limits.buffers,
        ..DataDirOptions::new(folder)
    };
    let wal_cap_bytes = config.ottla.wal_size_max.unsigned_abs();
    folders.map(|folder| of(folder).with_wal_cap(wal_cap_bytes)).collect()
}

/// Applies changed limits, and logs when memory delays clients, until the node drains.
async fn apply_limits<E: Env>(
    listening: Arc<ListenerContext<E>>,
    controller_gate: Arc<Gate>,
    mut named: NamedLimits,
) {
    let env = &listening.node.env;
    let mut changes = listening.node.config.watch();
    let mut phase = listening.phase.clone();
    let mut warnings = std::pin::pin!(listening.budget.warn_of_delays(env));
    loop {
        set_limits(&listening, &controller_gate, &mut named).await;
        tokio::select! {
            biased;
            () = crate::phase::reached(&mut phase, NodePhase::Draining) => return,
            changed = changes.changed() => if changed.is_err() { return },
            () = &mut warnings => return,
            () = async { env.sleep(named_limits::RETRY_PAUSE).await }, if named.has_failed() => {}
        }
        let slots = listening.node.config.get().listener.max_incremental_fetch_session_cache_slots;
        listening.node.sessions.set_capacity(usize::try_from(slots).unwrap_or(0));
    }
}

async fn set_limits<E: Env>(
    listening: &ListenerContext<E>,
    controller_gate: &Gate,
    named: &mut NamedLimits,
) {
    let config = listening.node.config.get();
    named.look_up(&listening.node.env, &config).await;
    listening.gate.set_limits(named.added_to(GateLimits::of(&config), &config));
    controller_gate.set_limits(named.added_to(controller_limits::of(&config), &config));
}
