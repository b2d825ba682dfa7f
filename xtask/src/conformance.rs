//! `cargo xtask conformance`: runs real clients against the real binary. Each client's program prints one line `ok` or
//! `not ok` per check, and this task counts them. Clients are installed with their package managers.

mod clients;
mod several;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use clients::{CLIENTS, ConformanceClient, LONG_ONLY, SETTINGS, WITH_OWN_NODES};
use harness::SingleNode;

use crate::source;

#[derive(clap::Args)]
pub(crate) struct ConformanceOptions {
    /// By default, all that fit the number of nodes
    #[arg(value_parser = client_named)]
    clients: Vec<&'static ConformanceClient>,
    /// Leave this client out; repeat for more
    #[arg(long, value_name = "CLIENT", value_parser = client_named)]
    except: Vec<&'static ConformanceClient>,
    /// Use this running broker
    #[arg(long, value_name = "HOST:PORT")]
    against: Option<String>,
    /// The broker; built with --release by default
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Start a cluster of so many nodes; all are bootstrap servers
    #[arg(long, default_value_t = 1)]
    nodes: u16,
    /// Restart one node after the other
    #[arg(long)]
    restarting: bool,
    /// The same, but the nodes are killed
    #[arg(long)]
    killing: bool,
    /// Time between restarts
    #[arg(long, value_name = "MS", default_value_t = 10_000)]
    every: u64,
    /// Run Kafka Streams, Kafka Connect, Kafka's copier and large groups for minutes, and kill their processes often
    #[arg(long)]
    long: bool,
    /// With --nodes: run Apache Kafka on the nodes, for comparison
    #[arg(long, value_name = "VERSION")]
    kafka: Option<String>,
    /// With --nodes: run this bash command instead of clients; the addresses are in BOOTSTRAP
    #[arg(long, value_name = "COMMAND")]
    run: Option<String>,
}

/// The broker or cluster that clients are run against.
struct ConformanceTarget {
    /// host:port of the brokers, separated by commas.
    bootstrap: String,
    /// Data directory of node 1; empty if it is unknown.
    data: PathBuf,
    nodes: u16,
    /// Whether nodes are being restarted.
    restarting: bool,
}

/// Starts the binary on a free port, runs the clients, and prints the table.
pub(crate) fn run(mut options: ConformanceOptions) -> Result<(), String> {
    options.restarting |= options.killing;
    if options.clients.is_empty() {
        let fitting = CLIENTS.iter().filter(|client| client.nodes <= options.nodes);
        let chosen = fitting.filter(|client| options.long || !LONG_ONLY.contains(&client.name));
        options.clients = chosen.collect();
    }
    options.clients.retain(|client| options.except.iter().all(|other| other.name != client.name));
    if options.clients.is_empty() {
        return Err("conformance: --except leaves no client".to_string());
    }
    let on = |target: ConformanceTarget| run_on(&target, &options.clients, &options);
    let rows = match &options.against {
        None if options.nodes > 1 || options.restarting => several::run(&options)?,
        Some(address) => on(ConformanceTarget::of(address, Path::new(""))),
        None => {
            let node =
                SingleNode::temporary(&harness::ottla_binary(options.binary.as_ref())?, &SETTINGS)?;
            on(ConformanceTarget::of(&node.address, &node.data))
        }
    };
    println!("\n{:<16} {:>6} {:>6}  failures", "client", "passed", "failed");
    let mut named = Vec::new();
    for ClientResult { name, passed, failed } in &rows {
        let failures = failed.join("; ");
        println!("{name:<16} {passed:>6} {:>6}  {failures}", failed.len());
        if !failed.is_empty() {
            named.push(format!("{name}: {failures}"));
        }
    }
    let passed: usize = rows.iter().map(|row| row.passed).sum();
    let failed: usize = rows.iter().map(|row| row.failed.len()).sum();
    println!("{passed} passed, {failed} failed");
    // Repeat the failures at the end of the output, because people read a log from its end.
    if failed == 0 { Ok(()) } else { Err(format!("conformance: {}", named.join("\n"))) }
}

pub(crate) fn client_named(name: &str) -> Result<&'static ConformanceClient, String> {
    let names = CLIENTS.map(|client| client.name).join(", ");
    let client = CLIENTS.iter().find(|client| client.name == name);
    client.ok_or_else(|| format!("unknown client {name}; there are {names}"))
}

impl ConformanceTarget {
    fn of(address: &str, data: &Path) -> ConformanceTarget {
        let bootstrap = address.to_string();
        let data = data.to_path_buf();
        ConformanceTarget { bootstrap, data, nodes: 1, restarting: false }
    }
}

/// Results of one client.
struct ClientResult {
    name: &'static str,
    passed: usize,
    failed: Vec<String>,
}

/// Runs the clients, or the command that takes their place.
fn run_on(
    target: &ConformanceTarget,
    clients: &[&'static ConformanceClient],
    options: &ConformanceOptions,
) -> Vec<ClientResult> {
    match &options.run {
        Some(command) => vec![run_command(command, target)],
        None => run_clients(target, clients, options),
    }
}

/// Runs the command of `--run`. Its output is not parsed.
fn run_command(command: &str, target: &ConformanceTarget) -> ClientResult {
    let mut bash = Command::new("bash");
    bash.args(["-c", command]).current_dir(source::root().join("conformance"));
    bash.env("BOOTSTRAP", &target.bootstrap).env("NODES", target.nodes.to_string());
    let failed = Vec::from_iter(harness::run(&mut bash).err());
    ClientResult { name: "command", passed: usize::from(failed.is_empty()), failed }
}

/// Runs the clients in two parallel sequences, because they mostly wait: those that share the target, and those with their own
/// nodes.
fn run_clients(
    target: &ConformanceTarget,
    clients: &[&'static ConformanceClient],
    options: &ConformanceOptions,
) -> Vec<ClientResult> {
    let mut rows = Vec::new();
    let mut sharing = Vec::new();
    let mut apart = Vec::new();
    // Clients share installations, so install them first, one after the other.
    for &client in clients {
        match client.install() {
            Err(message) => {
                rows.push(ClientResult { name: client.name, passed: 0, failed: vec![message] });
            }
            Ok(()) if WITH_OWN_NODES.contains(&client.name) => apart.push(client),
            Ok(()) => sharing.push(client),
        }
    }
    let run_line = |line: Vec<&'static ConformanceClient>| -> Vec<ClientResult> {
        line.into_iter().map(|client| run_client(client, target, options)).collect()
    };
    std::thread::scope(|scope| {
        let other_line = scope.spawn(|| run_line(apart));
        rows.extend(run_line(sharing));
        rows.extend(other_line.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
    });
    rows
}

/// Runs a client's program. Some programs also use the commands of `--binary`; without it, those of the release build.
fn run_client(
    client: &'static ConformanceClient,
    target: &ConformanceTarget,
    options: &ConformanceOptions,
) -> ClientResult {
    let ConformanceOptions { binary, long, .. } = options;
    println!("== {} begins", client.name);
    let begin = Instant::now();
    let mut row = ClientResult { name: client.name, passed: 0, failed: Vec::new() };
    let built = || harness::target().join("release/ottla");
    let binary = std::path::absolute(binary.clone().unwrap_or_else(built));
    let output = Command::new("timeout")
        .args([if *long { "3600" } else { "600" }, "bash", "-c", client.run])
        .env("OTTLA", binary.unwrap_or_default())
        .current_dir(source::root().join("conformance").join(client.folder))
        .env("BOOTSTRAP", &target.bootstrap)
        .env("DATA_DIR", &target.data)
        .env("NODES", target.nodes.to_string())
        .env("RESTARTING", if target.restarting { "1" } else { "0" })
        .env("LONG", if *long { "1" } else { "0" })
        .env("NODE_ID", "1")
        .output();
    let output = match output {
        Ok(output) => output,
        Err(error) => return ClientResult { failed: vec![error.to_string()], ..row },
    };
    let text = String::from_utf8_lossy(&output.stdout);
    println!("== {}, in {} s\n{}", client.name, begin.elapsed().as_secs(), text.trim_end());
    for line in text.lines() {
        if line.starts_with("ok ") {
            row.passed += 1;
        } else if let Some(name) = line.strip_prefix("not ok ") {
            row.failed.push(name.to_string());
        }
    }
    if !output.status.success() && row.failed.is_empty() {
        let errors = String::from_utf8_lossy(&output.stderr);
        row.failed.push(format!("{}: {}", output.status, errors.lines().last().unwrap_or("")));
    }
    if row.passed == 0 && row.failed.is_empty() {
        row.failed.push("the client ran no check".to_string());
    }
    row
}
