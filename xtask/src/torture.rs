//! `cargo xtask torture`: kills the real binary at random moments under the load of real clients and starts it again on the same
//! directory. At the end, the history checker (`ottla-judge`) compares its records with the answers that clients got. A seed
//! determines the choices, but not their exact timing.
//!
//! A control run destroys data on purpose, to show that the checks detect the loss.

pub(crate) mod damage;
pub(crate) mod drivers;
mod plan;
pub(crate) mod report;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use drivers::Drivers;
use harness::SingleNode;
use ottla_random::SplitMix;
use plan::TortureRound;
use report::TortureReport;

use crate::files;

/// Short group timeouts. The broker often runs for less time than the default initial rebalance delay and session timeout, so dead
/// members would never be detected.
const SETTINGS: [&str; 2] =
    ["group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=1000"];

/// Topics and their numbers of partitions.
const TOPICS: [(&str, i32); 3] = [("alpha", 4), ("beta", 3), ("gamma", 1)];
/// Settings of all topics: segments roll often, and nothing is ever deleted.
pub(crate) const KEPT: [(&str, &str); 3] =
    [("segment.bytes", "1048576"), ("retention.ms", "-1"), ("retention.bytes", "-1")];
/// How long the brokers run before a control run destroys data.
pub(crate) const CONTROL_LIFE: Duration = Duration::from_secs(5);

/// Options of `torture`, which `chaos` has too.
#[derive(clap::Args)]
pub(crate) struct TortureOptions {
    /// Number of kills or other disturbances
    #[arg(long, default_value_t = 10)]
    pub(crate) rounds: u64,
    /// Start no further round after this time
    #[arg(long)]
    seconds: Option<u64>,
    /// Chooses times, disturbances, topics and records
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// The broker; built with --release by default
    #[arg(long)]
    pub(crate) binary: Option<PathBuf>,
    /// python is librdkafka, rust is ottla-client; kafkajs must run alone
    #[arg(long, value_delimiter = ',', value_parser = drivers::NAMES, default_value = "python,java,rust")]
    pub(crate) clients: Vec<String>,
    /// Records per second of each of the six producers, roughly
    #[arg(long, default_value_t = 150)]
    rate: u64,
    /// A setting of every node; repeat for more
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub(crate) settings: Vec<String>,
    /// Half way, cut acknowledged bytes off the write-ahead log: the judge must notice
    #[arg(long)]
    pub(crate) control: bool,
    /// Keep data, logs and history
    #[arg(long)]
    pub(crate) keep: bool,
    /// Print the result as JSON
    #[arg(short, value_name = "json")]
    output: Option<String>,
}

impl TortureOptions {
    /// The numbers of the rounds while there is time, each with whether a control run destroys data in it.
    pub(crate) fn numbered_rounds(&self, start: Instant) -> impl Iterator<Item = (u64, bool)> {
        let has_time = move |_: &u64| self.seconds.is_none_or(|s| start.elapsed().as_secs() < s);
        let numbers = (1..=self.rounds).take_while(has_time);
        numbers.map(|number| (number, self.control && number == self.rounds.div_ceil(2)))
    }

    /// Prints the report, and returns whether the result is as expected. If it is not, the run's directory is kept.
    pub(crate) fn conclude(
        &self,
        outcome: Result<TortureReport, String>,
        folder: &Path,
    ) -> Result<bool, String> {
        let good = matches!(&outcome, Ok(report) if report.is_expected(self.control));
        files::delete_unless(self.keep || !good, folder, "data, logs and history");
        outcome?.print(self.output.as_deref() == Some("json"));
        Ok(good)
    }
}

/// Runs the rounds, reads everything back, and runs the judge.
pub(crate) fn run(options: &TortureOptions) -> Result<(), String> {
    drivers::install(&options.clients)?;
    let binary = harness::ottla_binary(options.binary.as_ref())?;
    let folder = files::scratch(&format!("torture-{}", options.seed))?;
    if options.conclude(torture(options, &binary, &folder), &folder)? {
        return Ok(());
    }
    Err(if options.control {
        "torture: acknowledged bytes were cut off, but the judge did not notice".to_string()
    } else {
        format!(
            "torture: promises were broken; to repeat: cargo xtask torture {}",
            repeat_arguments(options)
        )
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
    let mut random = SplitMix::new(options.seed);
    let mut report = TortureReport::new(options.seed);
    report.served(node.start()?);
    for (topic, partitions) in TOPICS.into_iter().chain([drivers::LEDGER]) {
        create_topic(&node, topic, partitions)?;
    }
    let mut drivers = Drivers::start(options, &TOPICS, &node.address, folder)?;
    drivers.await_acks(|| node.process.check())?;
    for (number, control) in options.numbered_rounds(start) {
        let round = TortureRound::draw(&mut random);
        let started = one_round(&mut node, &round, control, &mut report)?;
        drivers.check()?;
        report.round(number, options.rounds, &description(&round, started), drivers.counts());
    }
    report.wrong.extend(drivers.finish(|| node.process.check())?);
    node.process.check()?;
    drivers.read_back(folder)?;
    report.figure("on disk, MB", bytes_on_disk(&node.data) / 1_000_000);
    node.process.stop()?;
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
    // In a control run, the broker must run long enough to write more records than will be destroyed.
    std::thread::sleep(if control { CONTROL_LIFE } else { round.alive });
    node.process.check()?;
    node.process.kill();
    report.count_disturbance("killed under load");
    if control {
        let cut = damage::cut_last_groups(&node.data)?;
        println!("  {cut} groups of the write-ahead log erased");
    }
    std::thread::sleep(round.pause);
    if let Some(after) = round.during_start {
        node.spawn()?;
        std::thread::sleep(after);
        node.process.kill();
        report.count_disturbance("killed while starting");
    }
    let mut started = node.start()?;
    report.served(started);
    if let Some(after) = round.once_more {
        std::thread::sleep(after);
        node.process.check()?;
        node.process.kill();
        report.count_disturbance("killed soon after a start");
        started = node.start()?;
        report.served(started);
    }
    Ok(started)
}

fn create_topic(node: &SingleNode, name: &str, partitions: i32) -> Result<(), String> {
    let mut create = Command::new(&node.binary);
    create.args(["topic", "create", name, "--bootstrap", &node.address]);
    create.args(["--partitions", &partitions.to_string()]);
    create.args(KEPT.map(|(key, value)| format!("--config={key}={value}")));
    harness::output(&mut create).map(drop)
}

/// Ignores the exit status of `du`: it fails if the node deletes a file meanwhile.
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
    let lived = round.alive.as_millis();
    let served = started.as_millis();
    format!("ran {lived:>5} ms   served again after {served:>4} ms   {kind}")
}

/// Arguments that repeat the run.
fn repeat_arguments(options: &TortureOptions) -> String {
    let mut words = format!("--seed {} --rounds {}", options.seed, options.rounds);
    for setting in &options.settings {
        words.push_str(&format!(" --set {setting}"));
    }
    words
}
