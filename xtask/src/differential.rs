//! `cargo xtask differential`: runs the crate `conformance/differential`. It is a crate of its own so that other tasks
//! need not build its dependencies. For scripts with several nodes, this task starts the clusters, and stops and starts
//! their nodes when the scripts ask for it.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use harness::kafka;

use crate::cluster::TestCluster;
use crate::cluster::network::TestNetwork;
use crate::cluster::node::{NodeSpec, Software};
use crate::{files, source};

/// Limit for a cluster to recover, also one of Kafka.
const SETTLE_LIMIT: Duration = Duration::from_secs(120);
/// Short timeouts, so that a killed broker is detected soon, by Ottla and Kafka alike.
const SETTINGS: [&str; 5] = [
    "broker.session.timeout.ms=3000",
    "broker.heartbeat.interval.ms=500",
    "replica.lag.time.max.ms=60000",
    "ottla.replica.delay.max.ms=0",
    "auto.leader.rebalance.enable=false",
];

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let mut rest = args.to_vec();
    match take(&mut rest, "--nodes") {
        Some(brokers) => several(brokers.parse().map_err(|_| "--nodes needs a number")?, rest),
        None => play(args),
    }
}

fn play(args: &[String]) -> Result<(), String> {
    let program = harness::debug_program("differential", "differential")?;
    let played = harness::run(Command::new(program).args(args).current_dir(source::root()));
    played.map_err(|error| format!("{error}\ndifferential: some responses differ from Kafka's"))
}

/// Removes an option and its value from the arguments, and returns the value.
pub(crate) fn take(args: &mut Vec<String>, name: &str) -> Option<String> {
    let at = args.iter().position(|word| word == name)?;
    let value = args.get(at + 1).cloned();
    args.drain(at..(at + 2).min(args.len()));
    value
}

fn several(brokers: u16, mut args: Vec<String>) -> Result<(), String> {
    let version = take(&mut args, "--kafka");
    let binary = harness::ottla_binary(take(&mut args, "--binary"))?;
    let ottla = start("ottla", &Software::Ottla { binary }, brokers)?;
    let mut clusters = vec![("--ottla", "--control", ottla)];
    if let Some(version) = version {
        let kafka = start("kafka", &Software::Kafka { libs: kafka::jars(&version)? }, brokers)?;
        clusters.push(("--kafka", "--kafka-control", kafka));
    }
    let mut folders = Vec::new();
    for (flag, control_flag, (mut cluster, folder)) in clusters {
        let control = TcpListener::bind("127.0.0.1:0").map_err(|error| error.to_string())?;
        let address = control.local_addr().map_err(|error| error.to_string())?.to_string();
        args.extend([flag, &cluster.bootstrap(), control_flag, &address].map(str::to_string));
        let served = std::thread::spawn(move || serve(&mut cluster, &control));
        folders.push((address, served, folder));
    }
    let played = play(&args);
    for (address, served, folder) in folders {
        let _ = order(&address, "end");
        let _ = served.join();
        let _ = std::fs::remove_dir_all(&folder);
    }
    played
}

/// Starts a cluster of brokers and one separate controller, so that any broker may be stopped. It must be running
/// before the next cluster looks for free ports.
fn start(name: &str, software: &Software, brokers: u16) -> Result<(TestCluster, PathBuf), String> {
    let node_spec = |is_broker| NodeSpec::new(software.clone(), is_broker, !is_broker);
    let mut node_specs = vec![node_spec(true); usize::from(brokers)];
    node_specs.push(node_spec(false));
    let folder = files::scratch(&format!("diff-{name}"))?;
    let network = TestNetwork::loopback(brokers + 1)?;
    let mut more = SETTINGS.map(str::to_string).to_vec();
    if let Software::Ottla { .. } = software {
        more.push("ottla.metadata.version=4.3-IV0".to_string());
    }
    let mut cluster = TestCluster::prepare(&node_specs, network, &folder, &more, false)?;
    println!("{name}: all serving after {} ms", cluster.start()?.as_millis());
    Ok((cluster, folder))
}

/// Carries out commands, one line per connection, until `end`.
fn serve(cluster: &mut TestCluster, control: &TcpListener) {
    for stream in control.incoming().filter_map(Result::ok) {
        let mut line = String::new();
        let _ = BufReader::new(&stream).read_line(&mut line);
        let done = execute(cluster, line.trim());
        let answer = done.err().unwrap_or_else(|| "done".to_string()).replace('\n', " ");
        let _ = writeln!(&stream, "{answer}");
        if line.trim() == "end" {
            return;
        }
    }
}

fn execute(cluster: &mut TestCluster, line: &str) -> Result<(), String> {
    let (order, id) = line.split_once(' ').unwrap_or((line, ""));
    let known = id.parse().ok().filter(|id| (1..=cluster.len()).contains(id));
    let id = known.ok_or_else(|| format!("there is no node {id:?}"));
    match order {
        "stop" => drop(cluster.node(id?).stop()?),
        "kill" => cluster.node(id?).kill(),
        "start" => cluster.spawn(id?)?,
        "settle" => {
            cluster.spawn_missing()?;
            cluster.await_brokers(SETTLE_LIMIT)?;
            cluster.await_in_sync(SETTLE_LIMIT)?;
        }
        "end" => drop(cluster.stop()),
        _ => return Err(format!("unknown command {order}")),
    }
    Ok(())
}

fn order(address: &str, order: &str) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(address)?;
    writeln!(stream, "{order}")?;
    BufReader::new(stream).read_line(&mut String::new()).map(drop)
}
