//! `cargo xtask conformance`: runs real clients against the real binary. Each client's program prints one line `ok` or
//! `not ok` per check, and this task counts them. Clients are installed with their package managers.

mod clients;
mod several;

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use clients::{CLIENTS, ConformanceClient, LONG_ONLY, SETTINGS, WITH_OWN_NODES};
use harness::SingleNode;

use crate::source;

const USAGE: &str = "usage: cargo xtask conformance [CLIENT...] [OPTIONS]

  --against HOST:PORT   use this running broker
  --binary PATH         the broker; built with --release by default
  --nodes N             start a cluster of N nodes; all are bootstrap servers
  --restarting          restart one node after the other, every ten seconds
  --killing             the same, but the nodes are killed
  --every MS            time between restarts, instead of ten seconds
  --long                run Kafka Streams, Kafka Connect, Kafka's copier and large groups for minutes, and kill their
                        processes often
  --kafka VERSION       with --nodes: run Apache Kafka on the nodes, for comparison
  --run COMMAND         with --nodes: run this bash command instead of clients; the addresses are in BOOTSTRAP";

/// The parsed options.
struct ConformanceOptions {
    clients: Vec<&'static ConformanceClient>,
    against: Option<String>,
    binary: Option<String>,
    nodes: u16,
    restarting: bool,
    /// Nodes are killed instead of stopped.
    killing: bool,
    every: Duration,
    long: bool,
    kafka: Option<String>,
    run: Option<String>,
}

/// The broker or cluster that clients are run against.
struct ConformanceTarget {
    /// host:port of the brokers, separated by commas.
    bootstrap: String,
    /// Data directory of node 1; empty if it is unknown.
    data: std::path::PathBuf,
    /// Number of nodes.
    nodes: u16,
    /// Whether nodes are being restarted.
    restarting: bool,
}

/// Starts the binary on a free port, runs the clients, and prints the table.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let options = parse(args)?;
    let clients = |target: &ConformanceTarget| -> Vec<ClientResult> {
        match &options.run {
            Some(command) => vec![run_command(command, target)],
            None => run_clients(target, &options),
        }
    };
    let rows = match &options.against {
        None if options.nodes > 1 || options.restarting => several::run(&options, clients)?,
        Some(address) => clients(&ConformanceTarget::of(address, Path::new(""))),
        None => {
            let node =
                SingleNode::temporary(&harness::ottla_binary(options.binary.as_ref())?, &SETTINGS)?;
            clients(&ConformanceTarget::of(&node.address, &node.data))
        }
    };
    println!("\n{:<16} {:>6} {:>6}  failures", "client", "passed", "failed");
    let mut failed = 0;
    let mut passed = 0;
    for row in &rows {
        println!(
            "{:<16} {:>6} {:>6}  {}",
            row.name,
            row.passed,
            row.failed.len(),
            row.failed.join("; ")
        );
        passed += row.passed;
        failed += row.failed.len();
    }
    println!("{passed} passed, {failed} failed");
    // The end of the output names the failures, because logs are read from there.
    let failing = rows.iter().filter(|row| !row.failed.is_empty());
    let named: Vec<_> =
        failing.map(|row| format!("{}: {}", row.name, row.failed.join("; "))).collect();
    if failed == 0 { Ok(()) } else { Err(format!("conformance: {}", named.join("\n"))) }
}

/// Installs a client.
pub(crate) fn install(name: &str) -> Result<(), String> {
    let client = CLIENTS.iter().find(|client| client.name == name);
    client.ok_or_else(|| format!("unknown client {name}"))?.install()
}

impl ConformanceTarget {
    fn of(address: &str, data: &Path) -> ConformanceTarget {
        ConformanceTarget {
            bootstrap: address.to_string(),
            data: data.to_path_buf(),
            nodes: 1,
            restarting: false,
        }
    }
}

fn parse(args: &[String]) -> Result<ConformanceOptions, String> {
    let mut options = ConformanceOptions {
        clients: Vec::new(),
        against: None,
        binary: None,
        nodes: 1,
        restarting: false,
        killing: false,
        every: several::EVERY,
        long: false,
        kafka: None,
        run: None,
    };
    let mut words = args.iter();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--against" => options.against = words.next().cloned(),
            "--binary" => options.binary = words.next().cloned(),
            "--kafka" => options.kafka = words.next().cloned(),
            "--run" => options.run = words.next().cloned(),
            "--nodes" => {
                let number = words.next().and_then(|word| word.parse().ok());
                options.nodes = number.ok_or(USAGE)?;
            }
            "--every" => {
                let number = words.next().and_then(|word| word.parse().ok());
                options.every = Duration::from_millis(number.ok_or(USAGE)?);
            }
            "--restarting" => options.restarting = true,
            "--killing" => (options.restarting, options.killing) = (true, true),
            "--long" => options.long = true,
            "--help" => return Err(USAGE.to_string()),
            name => {
                let names: Vec<_> = CLIENTS.iter().map(|client| client.name).collect();
                let client =
                    CLIENTS.iter().find(|client| client.name == name).ok_or_else(|| {
                        format!("unknown client {name}; there are {}", names.join(", "))
                    })?;
                options.clients.push(client);
            }
        }
    }
    if options.clients.is_empty() {
        let fitting = CLIENTS.iter().filter(|client| client.nodes <= options.nodes);
        options
            .clients
            .extend(fitting.filter(|client| options.long || !LONG_ONLY.contains(&client.name)));
    }
    Ok(options)
}

/// Results of one client.
struct ClientResult {
    name: &'static str,
    passed: usize,
    failed: Vec<String>,
}

/// Runs the command of `--run`. Its output is not parsed.
fn run_command(command: &str, target: &ConformanceTarget) -> ClientResult {
    let status = Command::new("bash")
        .args(["-c", command])
        .current_dir(source::root().join("conformance"))
        .env("BOOTSTRAP", &target.bootstrap)
        .env("NODES", target.nodes.to_string())
        .status();
    let (passed, failed) = match status {
        Ok(status) if status.success() => (1, Vec::new()),
        Ok(status) => (0, vec![status.to_string()]),
        Err(error) => (0, vec![error.to_string()]),
    };
    ClientResult { name: "command", passed, failed }
}

/// Runs the clients in two lines, because they mostly wait: those that share the target, and those with their own nodes.
fn run_clients(target: &ConformanceTarget, options: &ConformanceOptions) -> Vec<ClientResult> {
    let mut rows = Vec::new();
    let (mut sharing, mut apart) = (Vec::new(), Vec::new());
    // Clients share installations, so these come first and in order.
    for &client in &options.clients {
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
    let binary = std::path::absolute(binary.as_ref().map_or_else(built, std::path::PathBuf::from));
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
        Err(error) => {
            row.failed.push(error.to_string());
            return row;
        }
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
