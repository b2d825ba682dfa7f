//! `cargo xtask torture`: kills the real binary at random moments under the load of real clients and starts it again on
//! the same directory. At the end, the judge compares its records with the answers that clients got. A seed determines
//! the choices, but not their exact timing.

pub(crate) mod damage;
pub(crate) mod drivers;
mod plan;
pub(crate) mod report;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use drivers::{DriverLoad, Drivers};
use harness::SingleNode;
use plan::{TortureRound, TortureRounds};
use report::TortureReport;

use crate::source;

/// The broker often runs for a shorter time than a new group's usual delay and the usual session timeouts, so that dead
/// members would never be detected.
const SETTINGS: [&str; 2] =
    ["group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=1000"];

pub(crate) const USAGE: &str = "usage: cargo xtask torture [OPTIONS]

  --rounds N        number of kills (10)
  --seconds S       start no further round after this time
  --seed X          seed that chooses times, pauses, topics and records (1)
  --binary PATH     the broker; built with --release by default
  --clients A,B     python (librdkafka), java and rust (ottla-client), all by default; or kafkajs, alone
  --rate N          records per second of each of the six producers, roughly (150)
  --set KEY=VALUE   a setting of the broker; repeat for more
  --control         half way, cut acknowledged bytes off the write-ahead log: the judge must notice
  --keep            keep data, logs and history
  -o json           print the result as JSON";

/// Topics and their numbers of partitions.
const TOPICS: [(&str, u32); 3] = [("alpha", 4), ("beta", 3), ("gamma", 1)];
/// Limit for writes to be acknowledged again after the last start.
const PROGRESS_LIMIT: Duration = Duration::from_secs(90);
/// How long the broker runs before the control destroys data.
const CONTROL_LIFE: Duration = Duration::from_secs(5);

/// The parsed options.
pub(crate) struct TortureOptions {
    rounds: u64,
    limit: Option<Duration>,
    seed: u64,
    binary: Option<PathBuf>,
    clients: Vec<String>,
    rate: u64,
    settings: Vec<String>,
    control: bool,
    keep: bool,
    json: bool,
}

/// Runs the rounds, reads everything back, and runs the judge.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let options = parse(args)?;
    drivers::install(&options.clients)?;
    let binary = harness::ottla_binary(options.binary.as_ref())?;
    let name = format!("ottla-torture-{}-{}", options.seed, std::process::id());
    let folder = std::env::temp_dir().join(name);
    std::fs::create_dir_all(&folder).map_err(|error| error.to_string())?;
    let outcome = torture(&options, &binary, &folder);
    let good = matches!(&outcome, Ok(report) if report.is_expected(options.control));
    if options.keep || !good {
        println!("data, logs and history: {}", folder.display());
    } else {
        let _ = std::fs::remove_dir_all(&folder);
    }
    let report = outcome?;
    report.print(options.json);
    if good {
        return Ok(());
    }
    Err(if options.control {
        "torture: acknowledged bytes were cut off, but the judge did not notice".to_string()
    } else {
        format!("torture: promises were broken; to repeat: cargo xtask torture {}", again(&options))
    })
}

fn torture(
    options: &TortureOptions,
    binary: &Path,
    folder: &Path,
) -> Result<TortureReport, String> {
    let start = Instant::now();
    let settings = [&SETTINGS.map(str::to_string)[..], &options.settings].concat();
    let mut node = SingleNode::new(binary, folder, harness::free_port()?, &settings);
    let mut plan = TortureRounds::new(options.seed);
    let mut report = TortureReport::new(options.seed);
    report.served(node.start()?);
    for (topic, partitions) in TOPICS.into_iter().chain([drivers::LEDGER]) {
        create_topic(&node, topic, partitions)?;
    }
    let load = DriverLoad {
        clients: options.clients.clone(),
        seed: options.seed,
        rate: options.rate,
        topics: TOPICS.to_vec(),
        bootstrap: node.address.clone(),
    };
    let mut drivers = Drivers::start(&load, folder)?;
    drivers.await_acks(0, PROGRESS_LIMIT, || node.process.check())?;
    for number in 1..=options.rounds {
        if options.limit.is_some_and(|limit| start.elapsed() >= limit) {
            break;
        }
        let control = options.control && number == options.rounds.div_ceil(2);
        let round = plan.round();
        let started = one_round(&mut node, &round, control, &mut report)?;
        drivers.check()?;
        report.round(number, options.rounds, &description(&round, started), drivers.counts());
    }
    let acks = drivers.counts().acks;
    if let Err(silent) = drivers.await_acks(acks, PROGRESS_LIMIT, || node.process.check()) {
        report.wrong(silent);
    }
    for silent in drivers.await_reads(PROGRESS_LIMIT) {
        report.wrong(silent);
    }
    println!("stopping the clients");
    for late in drivers.stop()? {
        report.wrong(late);
    }
    node.process.check()?;
    println!("reading everything back");
    drivers::read_back(&load, folder)?;
    report.figures.push(("on disk, MB", (bytes_on_disk(&node.data) / 1_000_000).to_string()));
    node.process.stop()?;
    println!("judging");
    report.judge(folder, start.elapsed())?;
    Ok(report)
}

/// Lets the broker run, kills it, perhaps kills it again during its start, and starts it.
fn one_round(
    node: &mut SingleNode,
    round: &TortureRound,
    control: bool,
    report: &mut TortureReport,
) -> Result<Duration, String> {
    // The control must run long enough for more records than it destroys.
    std::thread::sleep(if control { CONTROL_LIFE } else { round.alive });
    node.process.check()?;
    node.process.kill();
    report.did("killed under load");
    if control {
        let cut = damage::cut_last_groups(&node.data)?;
        println!("  {cut} groups of the write-ahead log erased");
    }
    std::thread::sleep(round.pause);
    if let Some(after) = round.during_start {
        node.spawn()?;
        std::thread::sleep(after);
        node.process.kill();
        report.did("killed while starting");
    }
    let mut started = node.start()?;
    report.served(started);
    if let Some(after) = round.once_more {
        std::thread::sleep(after);
        node.process.check()?;
        node.process.kill();
        report.did("killed soon after a start");
        started = node.start()?;
        report.served(started);
    }
    Ok(started)
}

/// Creates a topic whose segments roll often and that never deletes anything.
fn create_topic(node: &SingleNode, name: &str, partitions: u32) -> Result<(), String> {
    let output = Command::new(&node.binary)
        .args(["topic", "create", name, "--bootstrap", &node.address])
        .args(["--partitions", &partitions.to_string()])
        .args(["--config", "segment.bytes=1048576", "--config", "retention.ms=-1"])
        .args(["--config", "retention.bytes=-1"])
        .output()
        .map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("topic {name}: {}", String::from_utf8_lossy(&output.stderr)))
}

fn bytes_on_disk(data: &Path) -> u64 {
    let output = Command::new("du").arg("-sb").arg(data).output();
    let text = output.map(|o| String::from_utf8_lossy(&o.stdout).into_owned());
    text.ok().and_then(|t| t.split('\t').next()?.parse().ok()).unwrap_or(0)
}

/// Describes a round.
fn description(round: &TortureRound, started: Duration) -> String {
    let kind = match (round.during_start, round.once_more) {
        (Some(_), Some(_)) => "killed, killed while starting, killed again",
        (Some(_), None) => "killed, killed while starting",
        (None, Some(_)) => "killed, killed again",
        (None, None) => "killed",
    };
    let (lived, served) = (round.alive.as_millis(), started.as_millis());
    format!("ran {lived:>5} ms   served again after {served:>4} ms   {kind}")
}

fn parse(args: &[String]) -> Result<TortureOptions, String> {
    let mut options = TortureOptions {
        rounds: 10,
        limit: None,
        seed: 1,
        binary: None,
        clients: Vec::new(),
        rate: 150,
        settings: Vec::new(),
        control: false,
        keep: false,
        json: false,
    };
    let mut words = args.iter();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value\n{USAGE}"));
        match word.as_str() {
            "--rounds" => options.rounds = number(value()?)?,
            "--seconds" => options.limit = Some(Duration::from_secs(number(value()?)?)),
            "--seed" => options.seed = number(value()?)?,
            "--binary" => options.binary = Some(PathBuf::from(value()?)),
            "--clients" => options.clients = value()?.split(',').map(str::to_string).collect(),
            "--rate" => options.rate = number(value()?)?.max(1),
            "--set" => options.settings.push(value()?.clone()),
            "--control" => options.control = true,
            "--keep" => options.keep = true,
            "-o" => options.json = value()? == "json",
            _ => return Err(USAGE.to_string()),
        }
    }
    if options.clients.is_empty() {
        options.clients = drivers::USUAL.map(str::to_string).to_vec();
    }
    match options.clients.iter().find(|client| !drivers::NAMES.contains(&client.as_str())) {
        Some(unknown) => Err(format!("unknown client {unknown}; there are {:?}", drivers::NAMES)),
        None => Ok(options),
    }
}

fn number(word: &str) -> Result<u64, String> {
    word.parse().map_err(|_| format!("\"{word}\" is not a number\n{USAGE}"))
}

/// Arguments that repeat the run.
fn again(options: &TortureOptions) -> String {
    let mut words = format!("--seed {} --rounds {}", options.seed, options.rounds);
    for setting in &options.settings {
        words.push_str(&format!(" --set {setting}"));
    }
    words
}

/// Directory of a client's program below `conformance/`.
fn conformance(folder: &str) -> PathBuf {
    source::root().join("conformance").join(folder)
}
