//! `ottla server`: loads the settings, starts a node, prints its addresses, and stops it at a signal. Contains none of
//! the node's logic.

use std::convert::Infallible;
use std::process::exit;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::{Broker, Claim, LifecycleError, StartError};
use ottla_config::{BrokerConfig, Remark, SettingOrigin, overridden_settings, remarks};
use ottla_env::Env;
use ottla_env::os::{self, OsEnv, ShutdownSignals};
use ottla_env::store::Store;
use ottla_http::HttpServer;
use ottla_http::sign_on::SignOn;
use ottla_tools::exit::Exit;
use ottla_tools::output::announce;

use crate::cli::ServerFlags;
use crate::drop_in::zookeeper::discovery::{self, Discovery};
use crate::drop_in::{container, volumes};
use crate::join::{self, JoinState};
use crate::loading::{self, Loaded};
use crate::logging::{self, report as log};
use crate::node_apply::{NodeApply, RunningApply};
use crate::node_backup::NodeBackup;
use crate::node_mirror::{NodeMirror, RunningMirror};
use crate::{exposure, features, readiness};

/// How often freed memory is returned to the operating system.
const GIVE_BACK_EVERY: Duration = Duration::from_secs(5);
/// The maximum number of times that a joining node asks for a new id. It is larger than the number of nodes that will ever join at
/// once.
const JOIN_TRIES: u32 = 100;

/// Runs a node until it is asked to stop.
pub(crate) fn run(flags: &ServerFlags) -> Exit {
    logging::start();
    if let Some(parent) = flags.with_parent {
        match os::end_with_parent(parent) {
            Ok(true) => {}
            Ok(false) => return refuse(&[format!("process {parent} has ended (--with-parent)")]),
            Err(error) => return refuse(&[format!("cannot watch process {parent}: {error}")]),
        }
    }
    let open_files = os::raise_file_limit();
    tracing::debug!(?open_files, "limit of open files");
    for _attempt in 0..JOIN_TRIES {
        let loaded = match loading::load(flags) {
            Ok(loaded) => loaded,
            Err(errors) => return refuse(&errors),
        };
        let config = match BrokerConfig::build(loaded.layers.clone()) {
            Ok(config) => config,
            Err(errors) => {
                let texts: Vec<String> =
                    errors.iter().map(ToString::to_string).chain(loaded.mistakes).collect();
                return refuse(&texts);
            }
        };
        report(&loaded);
        let workers = config.layers.is_set("num.io.threads").then_some(config.node.num_io_threads);
        let workers = workers.and_then(|workers| usize::try_from(workers).ok());
        let served = os::run(workers, |env| discover_and_serve(env, config, &loaded));
        match served {
            Ok(ServeOutcome::Ended(exit)) => return exit,
            Ok(ServeOutcome::TakenByOther) => {}
            Err(error) => return refuse(&[format!("cannot start threads: {error}")]),
        }
    }
    refuse(&["other joining nodes took every free id; start this node again".to_owned()])
}

/// Result of running a node.
enum ServeOutcome {
    Ended(Exit),
    /// Another node has the id or the port that this node got when it joined. Its settings have been deleted.
    TakenByOther,
}

/// Logs why the node does not start, one error per line.
fn refuse(errors: &[String]) -> Exit {
    let mut text = "ottla: cannot start\n".to_owned();
    for error in errors {
        text.push_str(&format!("  {}\n", error.replace('\n', "\n  ")));
    }
    log(&text);
    Exit::Failed
}

/// The reason why a node does not start, with the setting that caused it.
fn explain_start_error(error: &StartError, config: &BrokerConfig) -> Vec<String> {
    let mut lines = vec![error.to_string()];
    if matches!(error, StartError::DataDir(_)) {
        lines.push(join::origin(&config.layers));
    }
    lines
}

/// Logs remarks about the settings.
fn report(loaded: &Loaded) {
    for note in &loaded.notes {
        tracing::info!("{note}");
    }
    for remark in remarks(&loaded.layers) {
        match remark {
            Remark::Removed { ref setting, .. } if loaded.zookeeper.as_ref() == Some(setting) => {}
            Remark::Unknown { .. } => tracing::warn!("{remark}"),
            Remark::Removed { .. } | Remark::NoEffect { .. } => tracing::info!("{remark}"),
        }
    }
}

/// Runs the node. If it knows its cluster only by ZooKeeper's address, it first discovers the other brokers there.
async fn discover_and_serve(env: OsEnv, config: BrokerConfig, loaded: &Loaded) -> ServeOutcome {
    // From here on, signals stop the node gracefully, even while it starts.
    let mut signals = match os::shutdown_signal() {
        Ok(signals) => signals,
        Err(error) => {
            return ServeOutcome::Ended(refuse(&[format!("cannot listen for signals: {error}")]));
        }
    };
    let Some(connect) = loaded.zookeeper.as_ref().filter(|_| !discovery::has_old_data(&config))
    else {
        return match discovery::check_alone(&config) {
            Ok(()) => Box::pin(serve(env, config, loaded, signals)).await,
            Err(error) => ServeOutcome::Ended(refuse(&[error])),
        };
    };
    let met = tokio::select! {
        biased;
        met = Discovery::discover(&env, &config, connect) => met,
        _ = signals.next() => return ServeOutcome::Ended(Exit::Done),
    };
    let (mut discovery, config) = match met {
        Ok(met) => met,
        Err(error) => return ServeOutcome::Ended(refuse(&[error])),
    };
    let served = tokio::select! {
        biased;
        served = Box::pin(serve(env, config, loaded, signals)) => served,
        never = discovery.keep_registered() => match never {},
    };
    discovery.leave().await;
    served
}

async fn serve(
    env: OsEnv,
    config: BrokerConfig,
    loaded: &Loaded,
    mut signals: ShutdownSignals,
) -> ServeOutcome {
    let started = env.now();
    let joining = loaded.joining;
    let disk_limit = u64::try_from(config.ottla.disk_timeout_ms).unwrap_or(0);
    let watched = env.start_watchdog(Duration::from_millis(disk_limit), Exit::Failed as i32, log);
    if let Err(error) = watched {
        return ServeOutcome::Ended(refuse(&[format!("cannot start a thread: {error}")]));
    }
    let NodeCompanions { http, mirror, backup, tier, apply } = match prepare(&env, &config).await {
        Ok(prepared) => prepared,
        Err(error) => return ServeOutcome::Ended(refuse(&[error])),
    };
    let claim = if joining == JoinState::Now { Claim::FirstCome } else { Claim::Own };
    let starting = ottla_on_os::start_as(claim, env.clone(), config.layers.clone());
    let broker = tokio::select! {
        biased;
        never = readiness::extend_start(&env) => match never {},
        started = starting => started,
        (_, signal) = signals.next_named() => {
            tracing::info!(signal, "stopped while starting");
            return ServeOutcome::Ended(Exit::Done);
        }
    };
    let mut broker = match broker {
        Ok(broker) => broker,
        Err(error) => return not_started(&error, &config, joining),
    };
    tier.into_iter().for_each(|store| ottla_on_os::attach_tier(&mut broker, store));
    let parts = features::attach_schemas(&mut broker);
    let apply = apply.map(|apply| apply.start(&broker, &parts));
    logging::attach(&broker);
    let mut mirror = mirror.start(&broker);
    let backup = backup.map(|backup| backup.start(&broker));
    if let Some(http) = &http {
        http.attach(&broker, mirror.page(&env), parts);
    }
    if joining != JoinState::Done
        && let Err(error) = join::keep(&config)
    {
        // The node is running, so only warn. The next start finds the settings under the old file name and continues with them.
        tracing::warn!(%error, "cannot rename joining.properties to joined.properties; the next start tries again");
    }
    let console_url = http.as_ref().and_then(ottla_http::HttpServer::console_url);
    let report_ready = || {
        announce(&banner(&broker, &config, console_url, (env.now() - started).as_millis()));
        readiness::ready(config.node_id, loaded.as_kafka);
        http.iter().for_each(HttpServer::report_closed_console);
        warn_of_settings(&broker, &config, loaded);
    };
    let failed = tokio::select! {
        biased;
        (_, signal) = signals.next_named() => {
            tracing::info!("{signal}, stopping; a second signal stops at once");
            false
        }
        reason = broker.failed() => {
            tracing::error!(reason, "this node cannot go on and stops");
            true
        }
        never = become_ready(&env, apply, report_ready) => match never {},
        never = warn_of_stored_values(&env, &broker) => match never {},
        never = mirror.watch() => match never {},
        never = give_back_memory(&env) => match never {},
        never = readiness::feed_watchdog(&env) => match never {},
    };
    readiness::stopping();
    drop(backup);
    let failed_directories = broker.failed_directories();
    let failed_before = failed_directories();
    stop(broker, (!failed).then_some(mirror), signals).await;
    let failed = failed || failed_directories() > failed_before;
    tracing::info!("stopped");
    ServeOutcome::Ended(if failed { Exit::Failed } else { Exit::Done })
}

/// Reports that the node is ready, once it has applied its files.
async fn become_ready(
    env: &OsEnv,
    mut apply: Option<RunningApply>,
    report_ready: impl FnOnce(),
) -> Infallible {
    if let Some(apply) = &mut apply {
        tokio::select! {
            biased;
            never = readiness::extend_start(env) => match never {},
            () = apply.before_ready() => {}
        }
    }
    report_ready();
    if let Some(apply) = apply {
        apply.follow_differences().await;
    }
    std::future::pending().await
}

/// Logs notes and warnings about the settings. They come right after the startup banner, where people will see them.
fn warn_of_settings(broker: &Broker<OsEnv>, config: &BrokerConfig, loaded: &Loaded) {
    container::address_notes(config).iter().for_each(|note| tracing::info!("{note}"));
    let exposed = exposure::warnings(config, broker.local_addrs());
    let unused = volumes::warning(config);
    for warning in loaded.mistakes.iter().chain(&loaded.warnings).chain(&exposed).chain(&unused) {
        tracing::warn!("{warning}");
    }
}

/// Names the node's settings that a stored value overrides. A node that is only a controller is ready before it has read the metadata.
async fn warn_of_stored_values(env: &OsEnv, broker: &Broker<OsEnv>) -> Infallible {
    const METADATA_PAUSE: Duration = Duration::from_millis(100);
    let node = broker.callers();
    while !node.image().is_loaded() {
        env.sleep(METADATA_PAUSE).await;
    }
    let config = node.config();
    for setting in overridden_settings(&config.layers, config.node_id) {
        tracing::warn!("{setting}");
    }
    std::future::pending().await
}

/// The components that run beside the broker.
struct NodeCompanions {
    http: Option<HttpServer>,
    mirror: NodeMirror,
    backup: Option<NodeBackup>,
    tier: Option<Arc<dyn Store>>,
    apply: Option<NodeApply>,
}

/// Prepares the components besides the broker, whose invalid settings must prevent the start.
async fn prepare(env: &OsEnv, config: &BrokerConfig) -> Result<NodeCompanions, String> {
    features::check(config)?;
    let backup = NodeBackup::read(env, config)?;
    let tier = features::tier_store(env, config)?;
    let mirror = NodeMirror::read(env, config)?;
    let apply = NodeApply::read(config)?;
    let sign_on = SignOn::open(env, config).await?;
    let http = match HttpServer::start(env, config, features::routes(config), sign_on).await {
        // If only the image's default HTTP port fails, run without HTTP. Containers on the host's network compete for that port.
        Err(error) if container::is_default(config, "ottla.http.listen") => {
            tracing::warn!("this node runs without metrics and health checks: {error}");
            None
        }
        http => http?,
    };
    Ok(NodeCompanions { http, mirror, backup, tier, apply })
}

/// Handles a failed start. A joining node whose id or port was taken by another node deletes its settings, so that it can try
/// again. Any other node logs why it does not start.
fn not_started(error: &StartError, config: &BrokerConfig, joining: JoinState) -> ServeOutcome {
    let is_taken = joining != JoinState::Done && is_taken(error, config);
    if !is_taken {
        return ServeOutcome::Ended(refuse(&explain_start_error(error, config)));
    }
    tracing::info!(%error, "another node took this id or port first; asking the cluster again");
    match join::forget(config) {
        Ok(()) => ServeOutcome::TakenByOther,
        Err(error) => ServeOutcome::Ended(refuse(&[format!(
            "cannot remove the settings of node {}: {error}",
            config.node_id
        )])),
    }
}

/// Whether another node has the id or port, and the join chose it, not the user.
fn is_taken(error: &StartError, config: &BrokerConfig) -> bool {
    let chosen = |key: &str| {
        let set = config.layers.fixed(key);
        set.is_some_and(|set| match &set.origin {
            SettingOrigin::File { path, .. } => join::wrote(config, path),
            SettingOrigin::Environment { .. } | SettingOrigin::Flag { .. } => false,
        })
    };
    match error {
        StartError::Lifecycle(LifecycleError::DuplicateId { .. }) => chosen("node.id"),
        StartError::Listen { source, .. } => {
            source.kind() == std::io::ErrorKind::AddrInUse && chosen("listeners")
        }
        _ => false,
    }
}

/// Periodically returns freed memory to the operating system, so that an idle process does not keep the memory of an earlier peak.
async fn give_back_memory(env: &OsEnv) -> Infallible {
    loop {
        env.sleep(GIVE_BACK_EVERY).await;
        os::give_back_memory();
    }
}

/// Shuts down gracefully, or immediately at a second signal.
async fn stop(broker: Broker<OsEnv>, mirror: Option<RunningMirror>, mut signals: ShutdownSignals) {
    let stopping = async {
        if let Some(mirror) = mirror {
            mirror.stop().await;
        }
        ottla_on_os::shutdown(broker).await;
    };
    tokio::select! {
        biased;
        () = stopping => {}
        (_, signal) = signals.next_named() => {
            tracing::warn!("{signal} again, stopping at once; the next start recovers");
            exit(Exit::Interrupted as i32);
        }
    }
}

fn banner(
    broker: &Broker<OsEnv>,
    config: &BrokerConfig,
    console_url: Option<&str>,
    millis: u128,
) -> String {
    let difference = broker
        .monitor()
        .apply_status()
        .summary()
        .map(|text| format!(", but {text}"))
        .unwrap_or_default();
    let mut text =
        format!("Ottla {} is ready in {millis} ms{difference}\n", env!("CARGO_PKG_VERSION"));
    let width = broker.local_addrs().iter().map(|(name, _)| name.len()).max().unwrap_or(0).max(7);
    for (name, address) in broker.local_addrs() {
        text.push_str(&format!("  {name:width$}  {address}\n"));
    }
    text.extend(console_url.map(|url| format!("  {:width$}  {url}\n", "console")));
    text.push_str(&format!("  {:width$}  {}\n", "data", config.data_dir));
    text.push_str(&format!("  {:width$}  {}\n", "cluster", broker.cluster_id()));
    text
}
