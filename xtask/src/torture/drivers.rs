//! The client processes of a run. Each writes its history to standard output, and ends when its standard input is
//! closed.

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::conformance;

/// All clients.
pub(crate) const NAMES: [&str; 4] = ["python", "java", "rust", "kafkajs"];
/// Default clients.
pub(crate) const USUAL: [&str; 3] = ["python", "java", "rust"];
/// The topic for transactions, and its number of partitions.
pub(crate) const LEDGER: (&str, u32) = ("ledger", 3);
/// Limit for the outcomes of all requests; the clients themselves give up after two minutes.
const END_LIMIT: Duration = Duration::from_secs(150);
/// Limit for reading everything back, in seconds.
const READ_BACK_SECONDS: &str = "600";

/// Events in a client's history so far.
#[derive(Default)]
struct HistoryTally {
    sends: AtomicU64,
    acks: AtomicU64,
    fails: AtomicU64,
    reads: AtomicU64,
}

/// Numbers of events so far.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EventCounts {
    pub(crate) sends: u64,
    pub(crate) acks: u64,
    pub(crate) fails: u64,
    pub(crate) reads: u64,
}

/// Clients, their load, and the cluster's address.
pub(crate) struct DriverLoad {
    /// Some of [`NAMES`].
    pub(crate) clients: Vec<String>,
    pub(crate) seed: u64,
    /// Records per second of each producer, roughly.
    pub(crate) rate: u64,
    /// Topics and their numbers of partitions.
    pub(crate) topics: Vec<(&'static str, u32)>,
    /// host:port of the brokers, separated by commas.
    pub(crate) bootstrap: String,
}

struct Driver {
    name: &'static str,
    child: Child,
    history: JoinHandle<()>,
    tally: Arc<HistoryTally>,
}

/// The running clients.
pub(crate) struct Drivers {
    drivers: Vec<Driver>,
}

/// Installs or builds the clients.
pub(crate) fn install(clients: &[String]) -> Result<(), String> {
    let by_name = |name: &str| crate::conformance::install(name);
    // Always needed: `read_back` uses it.
    by_name("confluent-kafka")?;
    for name in ["java", "kafkajs"] {
        if clients.iter().any(|client| client == name) {
            by_name(name)?;
        }
    }
    if clients.iter().any(|client| client == "rust") {
        harness::debug_program("loads", "torture-load")?;
    }
    Ok(())
}

impl Drivers {
    pub(crate) fn start(load: &DriverLoad, folder: &Path) -> Result<Drivers, String> {
        let mut drivers = Vec::new();
        for name in NAMES.into_iter().filter(|name| load.clients.iter().any(|c| c == name)) {
            let mut command = command(name);
            // Each client joins its own group first. The last client also reads the offsets of the other groups.
            let mut groups = vec![name];
            groups.extend(NAMES.into_iter().filter(|other| *other != name));
            environment(&mut command, load, &groups.join(","));
            command.env("ROLE", "load");
            let errors = file(&folder.join(format!("{name}.log")))?;
            let mut child = command
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .stderr(errors)
                .spawn()
                .map_err(|error| format!("{name}: {error}"))?;
            let out = child.stdout.take().ok_or("no output")?;
            let into = file(&folder.join(format!("{name}.jsonl")))?;
            let tally = Arc::new(HistoryTally::default());
            let counted = Arc::clone(&tally);
            let history = std::thread::spawn(move || record(out, into, &counted));
            drivers.push(Driver { name, child, history, tally });
        }
        Ok(Drivers { drivers })
    }

    pub(crate) fn counts(&self) -> EventCounts {
        let sum = |one: fn(&HistoryTally) -> &AtomicU64| {
            self.drivers.iter().map(|driver| one(&driver.tally).load(Ordering::Relaxed)).sum()
        };
        EventCounts {
            sends: sum(|tally| &tally.sends),
            acks: sum(|tally| &tally.acks),
            fails: sum(|tally| &tally.fails),
            reads: sum(|tally| &tally.reads),
        }
    }

    /// Waits until every client's group has read new records. Returns an error for each that has not.
    pub(crate) fn await_reads(&self, limit: Duration) -> Vec<String> {
        let reads = |driver: &Driver| driver.tally.reads.load(Ordering::Relaxed);
        let before: Vec<u64> = self.drivers.iter().map(reads).collect();
        let silent = || {
            let clients = self.drivers.iter().zip(&before).filter(|(d, read)| reads(d) <= **read);
            clients.map(|(driver, _)| driver.name).collect::<Vec<_>>()
        };
        let start = Instant::now();
        while !silent().is_empty() && start.elapsed() < limit {
            std::thread::sleep(Duration::from_millis(20));
        }
        let describe =
            |name| format!("the group of {name} read nothing for {limit:?} after the last start");
        silent().into_iter().map(describe).collect()
    }

    /// Waits until more than `acks` records are acknowledged. `served` fails if the brokers do not run.
    pub(crate) fn await_acks(
        &mut self,
        acks: u64,
        limit: Duration,
        mut served: impl FnMut() -> Result<(), String>,
    ) -> Result<(), String> {
        let start = Instant::now();
        while start.elapsed() < limit {
            if self.counts().acks > acks {
                return Ok(());
            }
            self.check()?;
            served()?;
            std::thread::sleep(Duration::from_millis(20));
        }
        Err(format!("no record was acknowledged for {limit:?} although the broker serves"))
    }

    /// Fails if a client ended unexpectedly.
    pub(crate) fn check(&mut self) -> Result<(), String> {
        for driver in &mut self.drivers {
            if let Ok(Some(status)) = driver.child.try_wait() {
                return Err(format!("the client {} ended unexpectedly: {status}", driver.name));
            }
        }
        Ok(())
    }

    /// Asks all clients to end, and waits. Returns an error for each that had to be killed.
    pub(crate) fn stop(mut self) -> Result<Vec<String>, String> {
        let mut late = Vec::new();
        for driver in &mut self.drivers {
            drop(driver.child.stdin.take());
        }
        let start = Instant::now();
        for mut driver in std::mem::take(&mut self.drivers) {
            let name = driver.name;
            loop {
                match driver.child.try_wait() {
                    Ok(Some(status)) if status.success() => break,
                    Ok(Some(status)) => return Err(format!("the client {name}: {status}")),
                    Err(error) => return Err(format!("the client {name}: {error}")),
                    Ok(None) if start.elapsed() > END_LIMIT => {
                        late.push(format!(
                            "{name} has requests without an outcome after {END_LIMIT:?}"
                        ));
                        let _ = driver.child.kill();
                        let _ = driver.child.wait();
                        break;
                    }
                    Ok(None) => std::thread::sleep(Duration::from_millis(20)),
                }
            }
            let _ = driver.history.join();
        }
        Ok(late)
    }
}

impl Drop for Drivers {
    fn drop(&mut self) {
        for driver in &mut self.drivers {
            let _ = driver.child.kill();
            let _ = driver.child.wait();
        }
    }
}

/// Reads all records from the beginning, and all committed offsets.
pub(crate) fn read_back(load: &DriverLoad, folder: &Path) -> Result<(), String> {
    let mut command = Command::new("timeout");
    command.args([READ_BACK_SECONDS, ".venv/bin/python", "torture.py"]);
    command.current_dir(conformance("python"));
    environment(&mut command, load, &NAMES.join(","));
    let errors = folder.join("final.log");
    let status = command
        .env("ROLE", "final")
        .stdin(Stdio::null())
        .stdout(file(&folder.join("final.jsonl"))?)
        .stderr(file(&errors)?)
        .status()
        .map_err(|error| error.to_string())?;
    if status.success() {
        return Ok(());
    }
    let errors = std::fs::read_to_string(errors).unwrap_or_default();
    Err(format!("reading everything back failed: {status}\n{errors}"))
}

fn command(name: &str) -> Command {
    match name {
        "python" => {
            let mut command = Command::new(".venv/bin/python");
            command.arg("torture.py").current_dir(conformance("python"));
            command
        }
        "java" => {
            let mut command = Command::new("java");
            command.args(["-Xmx256m", "-cp", "target/libs/*", "Torture.java"]);
            command.current_dir(conformance("java"));
            command
        }
        "kafkajs" => {
            let mut command = Command::new("node");
            command.arg("torture.js").current_dir(conformance("kafkajs"));
            command
        }
        _ => Command::new(harness::target().join("debug/torture-load")),
    }
}

fn environment(command: &mut Command, load: &DriverLoad, groups: &str) {
    let topics: Vec<String> =
        load.topics.iter().map(|(name, count)| format!("{name}:{count}")).collect();
    command
        .env("BOOTSTRAP", &load.bootstrap)
        .env("SEED", load.seed.to_string())
        .env("RATE", load.rate.to_string())
        .env("TOPICS", topics.join(","))
        .env("LEDGER", format!("{}:{}", LEDGER.0, LEDGER.1))
        .env("GROUPS_READ", groups);
}

fn file(path: &Path) -> Result<File, String> {
    File::create(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// Writes a client's history to a file, and counts its events.
fn record(from: impl std::io::Read, into: File, tally: &HistoryTally) {
    let mut into = BufWriter::new(into);
    for line in BufReader::new(from).lines() {
        let Ok(line) = line else { break };
        // Other lines are messages of the client's runtime.
        if !line.starts_with('{') {
            eprintln!("{line}");
            continue;
        }
        let count = [
            ("\"ev\":\"send\"", &tally.sends),
            ("\"ev\":\"ack\"", &tally.acks),
            ("\"ev\":\"fail\"", &tally.fails),
            ("\"ev\":\"read\"", &tally.reads),
        ];
        if let Some((_, count)) = count.iter().find(|(event, _)| line.contains(event)) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        if writeln!(into, "{line}").is_err() {
            break;
        }
    }
    let _ = into.flush();
}
