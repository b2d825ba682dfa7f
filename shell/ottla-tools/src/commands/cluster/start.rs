//! `ottla cluster start`: runs a whole cluster on this machine until Ctrl-C.
//!
//! Each node is a process of its own, so that one can be killed and restarted while the others go on. Each node's
//! settings are in a file beside its data directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use ottla_client::{Admin, Client, ClientOptions};
use ottla_env::os::{self, OsEnv, OsProcess, ShutdownSignals};
use ottla_env::{Disk, Env};

use super::{CommandResult, Failure, table};
use crate::exit::{self, Exit};
use crate::output;

mod layout;

use layout::{Layout, LocalNode};

/// Limit for all nodes to be ready.
const READY_MAX: Duration = Duration::from_secs(60);
/// Limit for all nodes to stop.
const STOP_MAX: Duration = Duration::from_secs(30);
/// Pause between two checks of the nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Lines of its log that are shown if a node does not start.
const LOG_LINES: usize = 10;

#[derive(Debug, Args)]
pub struct StartFlags {
    /// Number of nodes: 3 for a new cluster.
    #[arg(short, long, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: Option<u16>,
    /// Directory for the nodes' data, settings and logs. If it already holds a cluster, that cluster is started.
    #[arg(short, long, value_name = "DIR", default_value = "ottla-cluster")]
    dir: PathBuf,
    /// Port of the first node of a new cluster, 9092 by default. The other nodes use the next ports, and controllers use
    /// ports 100 higher. HTTP is 312 higher, if that port is free. 0 takes free ports.
    #[arg(short, long)]
    port: Option<u16>,
    /// A setting for every node of a new cluster; repeat the flag for more.
    #[arg(short, long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
}

/// A node that was started.
struct StartedProcess {
    member: LocalNode,
    process: OsProcess,
    ended: bool,
}

/// Runs the cluster until it gets a signal.
pub(super) fn run(flags: &StartFlags) -> Exit {
    let ran = os::run(Some(2), |env| serve(env, flags));
    match ran {
        Ok(Ok(exit)) => exit,
        Ok(Err(failure)) => exit::report(failure),
        Err(error) => exit::report(Failure::Io(error)),
    }
}

async fn serve(env: OsEnv, flags: &StartFlags) -> CommandResult {
    let began = env.now();
    let mut signals = os::shutdown_signal()?;
    let layout = Layout::prepare(&env, flags).await?;
    let mut nodes = Vec::new();
    for member in &layout.members {
        match start(&env, &layout, member) {
            Ok(node) => nodes.push(node),
            Err(failure) => {
                stop(&env, &mut nodes, &mut signals).await;
                return Err(failure);
            }
        }
    }
    let ready = tokio::select! {
        biased;
        ready = wait_until_ready(&env, &layout, &mut nodes) => Some(ready),
        _signal = signals.next() => None,
    };
    match ready {
        Some(Ok(cluster_id)) => {
            let millis = (env.now() - began).as_millis();
            output::print(&banner(&layout, &nodes, &cluster_id, millis)?);
            watch(&env, &mut nodes, &mut signals).await;
        }
        Some(Err(failure)) => {
            stop(&env, &mut nodes, &mut signals).await;
            return Err(failure);
        }
        None => {}
    }
    output::eprint_line("stopping all nodes; a second signal kills them");
    Ok(stop(&env, &mut nodes, &mut signals).await)
}

/// Starts the process of one node. Call it on the main thread, because the node ends together with the thread that started it.
fn start(env: &OsEnv, layout: &Layout, member: &LocalNode) -> CommandResult<StartedProcess> {
    let log = layout.log_of(member);
    let config = layout.settings_of(member);
    env.disk().create_dir_all(&layout.dir)?;
    let arguments = [
        "server".to_owned(),
        "--config".to_owned(),
        config.display().to_string(),
        "--with-parent".to_owned(),
        std::process::id().to_string(),
    ];
    // Hide the environment variables that configure a node, because the same value would apply to all nodes.
    let without = |name: &str| {
        let is_ours = name.starts_with("KAFKA_") || name.starts_with("OTTLA_");
        (is_ours && !matches!(name, "OTTLA_LOG" | "OTTLA_LOG_FORMAT" | "OTTLA_PORTABLE"))
            || name == "CLUSTER_ID"
    };
    let process = OsProcess::again(&arguments, &log, without)?;
    Ok(StartedProcess { member: member.clone(), process, ended: false })
}

/// Waits until every node is unfenced. Returns the cluster's id.
async fn wait_until_ready(
    env: &OsEnv,
    layout: &Layout,
    nodes: &mut [StartedProcess],
) -> CommandResult<String> {
    let deadline = env.now() + READY_MAX;
    let options = ClientOptions {
        api_timeout: Duration::from_secs(1),
        request_timeout: Duration::from_secs(1),
        connect_timeout: Duration::from_secs(1),
        ..ClientOptions::new(&layout.bootstrap())
    };
    let admin = Admin::new(Client::new(env.clone(), options));
    loop {
        for node in nodes.iter_mut() {
            if let Some(status) = node.process.ended() {
                node.ended = true;
                let id = node.member.id;
                let tail = tail(env, &layout.log_of(&node.member));
                return Err(Failure::Other(format!("node {id} did not start: {status}\n{tail}")));
            }
        }
        if let Ok(described) = admin.describe_brokers().await {
            let serving = described.brokers.iter().filter(|broker| !broker.fenced).count();
            if serving >= nodes.len() {
                return Ok(described.cluster_id.to_string());
            }
        }
        if env.now() >= deadline {
            let logs = layout.dir.join("node-*.log");
            let text = format!(
                "the nodes are not ready after {} s; see their logs {}",
                READY_MAX.as_secs(),
                logs.display()
            );
            return Err(Failure::Other(text));
        }
        env.sleep(POLL_INTERVAL).await;
    }
}

/// The last lines of a node's log.
fn tail(env: &OsEnv, log: &Path) -> String {
    const BYTES_MAX: u64 = 1 << 20;
    let bytes = env.disk().read_file(log, BYTES_MAX).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    let last = &lines[lines.len().saturating_sub(LOG_LINES)..];
    last.iter().map(|line| format!("  {line}\n")).collect()
}

fn banner(
    layout: &Layout,
    nodes: &[StartedProcess],
    cluster_id: &str,
    millis: u128,
) -> CommandResult<String> {
    let count = nodes.len();
    let mut text = format!("Ottla cluster of {count} nodes is ready in {millis} ms\n\n");
    let mut table = table::table(&["NODE", "ADDRESS", "PROCESS", "SETTINGS", "LOG", "CONSOLE"]);
    for node in nodes {
        table.add_row([
            node.member.id.to_string(),
            node.member.address.clone(),
            node.process.id().to_string(),
            layout.settings_of(&node.member).display().to_string(),
            layout.log_of(&node.member).display().to_string(),
            node.member.console.clone().unwrap_or_else(|| "-".to_owned()),
        ]);
    }
    text.push_str(&table::text(&table));
    text.push_str(&format!("\n  bootstrap  {}\n", layout.bootstrap()));
    let console = nodes.iter().find_map(|node| node.member.console.as_ref());
    text.extend(console.map(|url| format!("  console    {url}\n")));
    text.push_str(&format!("  cluster    {cluster_id}\n"));
    text.push_str("Ctrl-C stops the cluster; the same command starts it again.\n");
    Ok(text)
}

/// Waits for a signal or until no node is left, and reports each node that ends.
async fn watch(env: &OsEnv, nodes: &mut [StartedProcess], signals: &mut ShutdownSignals) {
    loop {
        for node in nodes.iter_mut().filter(|node| !node.ended) {
            if let Some(status) = node.process.ended() {
                node.ended = true;
                output::eprint_line(&format!("node {} ended: {status}", node.member.id));
            }
        }
        if nodes.iter().all(|node| node.ended) {
            return;
        }
        tokio::select! {
            biased;
            _signal = signals.next() => return,
            () = env.sleep(POLL_INTERVAL) => {}
        }
    }
}

/// Asks all nodes to stop and waits. Kills them at a second signal, or after [`STOP_MAX`].
async fn stop(env: &OsEnv, nodes: &mut [StartedProcess], signals: &mut ShutdownSignals) -> Exit {
    let deadline = env.now() + STOP_MAX;
    nodes.iter().for_each(|node| node.process.terminate());
    loop {
        for node in nodes.iter_mut() {
            node.ended |= node.process.ended().is_some();
        }
        if nodes.iter().all(|node| node.ended) {
            return Exit::Done;
        }
        let again = tokio::select! {
            biased;
            _signal = signals.next() => true,
            () = env.sleep(POLL_INTERVAL) => false,
        };
        if again || env.now() >= deadline {
            nodes.iter_mut().for_each(|node| node.process.kill());
            return if again { Exit::Interrupted } else { Exit::TimedOut };
        }
    }
}
