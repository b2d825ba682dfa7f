//! `cargo xtask sim`: runs long campaigns of the simulator, shows progress, and prints a table. Each scenario runs in
//! its own process, which is killed when its time is up or when a seed hangs.
//!
//! A scenario is a kind of simulated test, a seed determines one run of it, and a finding is a run that failed.

use std::io::{BufRead, BufReader, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use harness::OwnedChild;

/// A scenario: its name, its arguments, and its share of the time.
const SCENARIOS: [(&str, &[&str], u64); 24] = [
    ("quorum", &["--height", "quorum"], 2),
    ("partition", &["--height", "partition"], 2),
    ("controller", &["--height", "controller"], 1),
    ("swarm-1", &["--height", "swarm", "--nodes", "1"], 4),
    ("swarm-3", &["--height", "swarm", "--nodes", "3"], 8),
    ("swarm-5", &["--height", "swarm", "--nodes", "5"], 2),
    ("transactions", &["--height", "transactions", "--nodes", "3"], 6),
    ("consumers", &["--height", "consumers", "--nodes", "3"], 2),
    ("compaction-1", &["--height", "compaction", "--nodes", "1"], 1),
    ("compaction-3", &["--height", "compaction", "--nodes", "3"], 3),
    ("queues-1", &["--height", "queues", "--nodes", "1"], 1),
    ("queues-3", &["--height", "queues", "--nodes", "3"], 3),
    ("operator-1", &["--height", "operator", "--nodes", "1"], 1),
    ("operator-3", &["--height", "operator", "--nodes", "3"], 6),
    ("tier-1", &["--height", "tier", "--nodes", "1"], 1),
    ("tier-3", &["--height", "tier", "--nodes", "3"], 6),
    ("balance", &["--height", "balance"], 2),
    ("unequal", &["--height", "unequal"], 2),
    ("stops", &["--height", "stops"], 2),
    ("overload", &["--height", "overload"], 1),
    ("log-life", &["--height", "log-life"], 1),
    ("group-life", &["--height", "group-life"], 1),
    ("broker", &["--height", "broker"], 1),
    ("log", &["--height", "log"], 1),
];
/// More seeds than any campaign runs.
const SEEDS: &str = "1000000000";
/// The time limit for one seed. A seed that takes longer is stuck within one step, which the simulator cannot detect by itself.
const SEED_LIMIT: Duration = Duration::from_secs(180);
/// Time between two lines of progress if standard error is not a terminal.
const PROGRESS: Duration = Duration::from_secs(30);
/// The maximum number of findings to print per scenario.
const FINDINGS_MAX: usize = 30;

#[derive(clap::Args)]
pub(crate) struct SimOptions {
    /// Total time for all scenarios
    #[arg(long, default_value_t = 60, default_value_if("short", "true", "30"))]
    seconds: u64,
    /// One scenario
    #[arg(long, value_parser = SCENARIOS.map(|(name, ..)| name))]
    only: Option<String>,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    start: u64,
    /// ottla-sim; built with --release by default
    #[arg(long)]
    binary: Option<PathBuf>,
    /// 30 seconds in total
    #[arg(long)]
    short: bool,
}

/// Totals of a scenario.
#[derive(Default)]
struct ScenarioTally {
    seeds: u64,
    sim_ms: u64,
    steps: u64,
    acknowledged: u64,
    cuts: u64,
    took: Duration,
    findings: Vec<(u64, String)>,
}

/// Runs the campaigns. Fails if there are findings.
pub(crate) fn run(options: &SimOptions) -> Result<(), String> {
    let binary = options.binary.clone().map_or_else(build, Ok)?;
    let chosen = |name: &str| options.only.as_deref().is_none_or(|only| only == name);
    let scenarios: Vec<_> = SCENARIOS.iter().filter(|(name, ..)| chosen(name)).collect();
    let shares: u64 = scenarios.iter().map(|(.., share)| share).sum();
    let mut done = Vec::new();
    for (name, arguments, share) in scenarios {
        let limit = Duration::from_millis(options.seconds * 1000 * share / shares);
        let tally = campaign(&binary, name, arguments, options.start, limit)?;
        done.push((*name, *arguments, tally));
    }
    print(&done);
    let found: usize = done.iter().map(|(.., tally)| tally.findings.len()).sum();
    if found == 0 { Ok(()) } else { Err(format!("sim: {found} seeds broke a promise")) }
}

fn build() -> Result<PathBuf, String> {
    harness::cargo(&["build", "--release", "--locked", "--package", "ottla-sim"])?;
    Ok(harness::target().join("release/ottla-sim"))
}

/// Runs one scenario until its time is up.
fn campaign(
    binary: &Path,
    name: &str,
    arguments: &[&str],
    start: u64,
    limit: Duration,
) -> Result<ScenarioTally, String> {
    let began = Instant::now();
    let mut tally = ScenarioTally::default();
    let mut next = start;
    while began.elapsed() < limit {
        let (_process, rows) = spawn(binary, arguments, next)?;
        let Some(text) = listen(&rows, name, began, limit, &mut next, &mut tally) else { break };
        // Continue after the seed that hung.
        tally.findings.push((next, text));
        next += 1;
    }
    tally.took = began.elapsed();
    if std::io::stderr().is_terminal() {
        eprintln!();
    }
    Ok(tally)
}

fn spawn(
    binary: &Path,
    arguments: &[&str],
    start: u64,
) -> Result<(OwnedChild, Receiver<String>), String> {
    let mut command = Command::new(binary);
    command.arg("run").args(arguments);
    command.args(["--each", "--seeds", SEEDS, "--start", &start.to_string()]);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = harness::spawn(&mut command)?;
    let stdout = child.stdout.take().ok_or("no standard output")?;
    let (sender, rows) = channel();
    std::thread::spawn(move || {
        BufReader::new(stdout).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    Ok((child, rows))
}

/// Reads results until the time is up. Returns a reason if the process hangs or ends before that.
fn listen(
    rows: &Receiver<String>,
    name: &str,
    began: Instant,
    limit: Duration,
    next: &mut u64,
    tally: &mut ScenarioTally,
) -> Option<String> {
    let mut last_row = Instant::now();
    let mut last_progress = Instant::now();
    while began.elapsed() < limit {
        match rows.recv_timeout(Duration::from_millis(200)) {
            Ok(row) => {
                last_row = Instant::now();
                *next = 1 + tally.add_row(&row)?;
            }
            Err(RecvTimeoutError::Timeout) if last_row.elapsed() > SEED_LIMIT => {
                return Some(format!("hangs: no result after {} s", SEED_LIMIT.as_secs()));
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                return Some(
                    "the process ended: out of memory, or a panic during a panic".to_owned(),
                );
            }
        }
        let terminal = std::io::stderr().is_terminal();
        if terminal || last_progress.elapsed() > PROGRESS {
            last_progress = Instant::now();
            let end = if terminal { '\r' } else { '\n' };
            let found = tally.findings.len();
            let hours = tally.sim_ms as f64 / 3.6e6;
            eprint!("{name}: {} seeds, {hours:.1} hours, {found} findings{end}", tally.seeds);
            let _ = std::io::stderr().flush();
        }
    }
    None
}

impl ScenarioTally {
    /// Reads a row of `ottla-sim run --each`, and returns its seed.
    fn add_row(&mut self, row: &str) -> Option<u64> {
        let mut fields = row.split('\t');
        let mut number = || fields.next()?.parse::<u64>().ok();
        let seed = number()?;
        let sim_ms = number()?;
        let steps = number()?;
        let acknowledged = number()?;
        let _read = number()?;
        let cuts = number()?;
        let _kills = number()?;
        let _trace = fields.next()?;
        let found = fields.next()?;
        self.seeds += 1;
        self.sim_ms += sim_ms;
        self.steps += steps;
        self.acknowledged += acknowledged;
        self.cuts += cuts;
        if !found.is_empty() {
            self.findings.push((seed, found.to_owned()));
        }
        Some(seed)
    }
}

fn print(done: &[(&str, &[&str], ScenarioTally)]) {
    println!(
        "{:<11} {:>8} {:>10} {:>9} {:>9} {:>12} {:>11} {:>9} {:>8}",
        "scenario",
        "seeds",
        "sim hours",
        "seconds",
        "sim s/s",
        "steps/s",
        "records",
        "cuts",
        "findings"
    );
    for (name, _, tally) in done {
        let took = tally.took.as_secs_f64().max(0.001);
        println!(
            "{name:<11} {:>8} {:>10.2} {took:>9.1} {:>9.0} {:>12.0} {:>11} {:>9} {:>8}",
            tally.seeds,
            tally.sim_ms as f64 / 3.6e6,
            tally.sim_ms as f64 / 1e3 / took,
            tally.steps as f64 / took,
            tally.acknowledged,
            tally.cuts,
            tally.findings.len()
        );
    }
    for (_, arguments, tally) in done {
        for (seed, text) in tally.findings.iter().take(FINDINGS_MAX) {
            let again = arguments.join(" ");
            println!("{text}\n  cargo run -p ottla-sim -- run {again} --seed {seed}");
        }
    }
}
