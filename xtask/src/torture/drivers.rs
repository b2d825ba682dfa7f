//! The client processes of a run, called drivers. Each writes its history (one JSON line for each send, acknowledgement and read)
//! to standard output, and ends when its standard input is closed.

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use harness::{OwnedChild, poll};

use super::TortureOptions;
use crate::{conformance, files, source};

/// All clients.
pub(crate) const NAMES: [&str; 4] = ["python", "java", "rust", "kafkajs"];
/// The topic for transactions, and its number of partitions.
pub(crate) const LEDGER: (&str, i32) = ("ledger", 3);
/// Limit for writes to be acknowledged again after a disturbance, and for replicas to be in sync.
pub(crate) const PROGRESS_LIMIT: Duration = Duration::from_secs(90);
/// Limit for the outcomes of all requests; the clients themselves give up after two minutes.
const END_LIMIT: Duration = Duration::from_secs(150);
/// Limit for reading everything back, in seconds.
const READ_BACK_SECONDS: &str = "600";
const PYTHON: &str = ".venv/bin/python";
const PAUSE: Duration = Duration::from_millis(20);

/// Numbers of events so far.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EventCounts {
    pub(crate) sends: u64,
    pub(crate) acks: u64,
    pub(crate) fails: u64,
    pub(crate) reads: u64,
}

struct Driver {
    name: &'static str,
    child: OwnedChild,
    history: JoinHandle<()>,
    counts: Arc<Mutex<EventCounts>>,
}

/// The running clients. Dropping them kills them.
pub(crate) struct Drivers {
    drivers: Vec<Driver>,
    /// Variables that tell each client the load and the cluster's address.
    environment: [(&'static str, String); 5],
}

/// Installs or builds the clients.
pub(crate) fn install(clients: &[String]) -> Result<(), String> {
    // Always needed: `read_back` uses it.
    conformance::client_named("confluent-kafka")?.install()?;
    clients.iter().try_for_each(|client| match client.as_str() {
        "python" => Ok(()),
        "rust" => harness::debug_program("loads", "torture-load").map(drop),
        name => conformance::client_named(name)?.install(),
    })
}

impl Drivers {
    /// `topics` are names and numbers of partitions, `bootstrap` is host:port of the brokers, separated by commas.
    pub(crate) fn start(
        options: &TortureOptions,
        topics: &[(&str, i32)],
        bootstrap: &str,
        folder: &Path,
    ) -> Result<Drivers, String> {
        let word = |(name, partitions): &(&str, i32)| format!("{name}:{partitions}");
        let environment = [
            ("BOOTSTRAP", bootstrap.to_string()),
            ("SEED", options.seed.to_string()),
            ("RATE", options.rate.max(1).to_string()),
            ("TOPICS", topics.iter().map(word).collect::<Vec<_>>().join(",")),
            ("LEDGER", word(&LEDGER)),
        ];
        let mut drivers = Vec::new();
        for name in NAMES.into_iter().filter(|name| options.clients.iter().any(|c| c == name)) {
            // Each client joins its own group first. The last client also reads the offsets of the other groups.
            let mut groups = vec![name];
            groups.extend(NAMES.into_iter().filter(|other| *other != name));
            let mut command = command(name);
            command.envs(environment.clone()).env("GROUPS_READ", groups.join(","));
            command.env("ROLE", "load").stderr(files::create(folder.join(format!("{name}.log")))?);
            let mut child = harness::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
            let out = child.stdout.take().ok_or("no output")?;
            let into = files::create(folder.join(format!("{name}.jsonl")))?;
            let counts = Arc::default();
            let counted = Arc::clone(&counts);
            let history = std::thread::spawn(move || record(out, into, &counted));
            drivers.push(Driver { name, child, history, counts });
        }
        Ok(Drivers { drivers, environment })
    }

    pub(crate) fn counts(&self) -> EventCounts {
        let sum =
            |one: fn(EventCounts) -> u64| self.drivers.iter().map(Driver::counts).map(one).sum();
        EventCounts {
            sends: sum(|counts| counts.sends),
            acks: sum(|counts| counts.acks),
            fails: sum(|counts| counts.fails),
            reads: sum(|counts| counts.reads),
        }
    }

    /// Waits until a further record is acknowledged. `served` fails if the brokers do not run.
    pub(crate) fn await_acks(
        &mut self,
        mut served: impl FnMut() -> Result<(), String>,
    ) -> Result<(), String> {
        let before = self.counts().acks;
        let look = || match self.counts().acks > before {
            true => Some(Ok(())),
            false => self.check().and_then(|()| served()).err().map(Err),
        };
        poll(PROGRESS_LIMIT, PAUSE, look).ok_or_else(|| {
            format!("no record was acknowledged for {PROGRESS_LIMIT:?} although the broker serves")
        })?
    }

    /// Waits until every client's group has read new records. Returns an error for each that has not.
    fn await_reads(&self) -> Vec<String> {
        let mut silent: Vec<_> = self.drivers.iter().map(|one| (one, one.counts().reads)).collect();
        poll(PROGRESS_LIMIT, PAUSE, || {
            silent.retain(|(driver, before)| driver.counts().reads == *before);
            silent.is_empty().then_some(())
        });
        let describe = |(Driver { name, .. }, _): (&Driver, u64)| {
            format!("the group of {name} read nothing for {PROGRESS_LIMIT:?} after the last start")
        };
        silent.into_iter().map(describe).collect()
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

    /// Waits for further writes and reads, then stops the clients. Returns an error for each lack of progress.
    pub(crate) fn finish(
        &mut self,
        served: impl FnMut() -> Result<(), String>,
    ) -> Result<Vec<String>, String> {
        let mut wrong = Vec::from_iter(self.await_acks(served).err());
        wrong.extend(self.await_reads());
        println!("stopping the clients");
        wrong.extend(self.stop()?);
        Ok(wrong)
    }

    /// Asks all clients to end, and waits. Returns an error for each that had to be killed.
    pub(crate) fn stop(&mut self) -> Result<Vec<String>, String> {
        let mut late = Vec::new();
        for driver in &mut self.drivers {
            drop(driver.child.stdin.take());
        }
        let start = Instant::now();
        for Driver { name, mut child, history, .. } in self.drivers.drain(..) {
            let left = END_LIMIT.saturating_sub(start.elapsed());
            match poll(left, PAUSE, || child.try_wait().transpose()) {
                Some(Ok(status)) if status.success() => {}
                Some(Ok(status)) => return Err(format!("the client {name}: {status}")),
                Some(Err(error)) => return Err(format!("the client {name}: {error}")),
                None => {
                    late.push(format!("{name} has requests without an outcome after {END_LIMIT:?}"))
                }
            }
            // End the process first, because the thread that records its history runs until its output is closed.
            drop(child);
            let _ = history.join();
        }
        Ok(late)
    }

    /// Reads all records from the beginning, and all committed offsets.
    pub(crate) fn read_back(self, folder: &Path) -> Result<(), String> {
        println!("reading everything back");
        let errors = folder.join("final.log");
        let mut command = program("python", "timeout", &[READ_BACK_SECONDS, PYTHON, "torture.py"]);
        command.envs(self.environment).env("GROUPS_READ", NAMES.join(",")).env("ROLE", "final");
        command.stdin(Stdio::null()).stdout(files::create(folder.join("final.jsonl"))?);
        harness::run(command.stderr(files::create(errors.clone())?)).map_err(|error| {
            let errors = std::fs::read_to_string(errors).unwrap_or_default();
            format!("reading everything back failed: {error}\n{errors}")
        })
    }
}

impl Driver {
    fn counts(&self) -> EventCounts {
        *self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn command(name: &str) -> Command {
    match name {
        "python" => program(name, PYTHON, &["torture.py"]),
        "java" => program(name, "java", &["-Xmx256m", "-cp", "target/libs/*", "Torture.java"]),
        "kafkajs" => program(name, "node", &["torture.js"]),
        _ => Command::new(harness::target().join("debug/torture-load")),
    }
}

/// A command that runs in a folder below `conformance/`.
fn program(folder: &str, name: &str, args: &[&str]) -> Command {
    let mut command = Command::new(name);
    command.args(args).current_dir(source::root().join("conformance").join(folder));
    command
}

/// Writes a client's history to a file, and counts its events.
fn record(from: impl std::io::Read, into: File, counts: &Mutex<EventCounts>) {
    let mut into = BufWriter::new(into);
    for line in BufReader::new(from).lines().map_while(Result::ok) {
        // Other lines are messages of the client's runtime.
        if !line.starts_with('{') {
            eprintln!("{line}");
            continue;
        }
        if writeln!(into, "{line}").is_err() {
            break;
        }
        let mut counts = counts.lock().unwrap_or_else(PoisonError::into_inner);
        match line.split_once("\"ev\":\"").and_then(|(_, rest)| rest.split('"').next()) {
            Some("send") => counts.sends += 1,
            Some("ack") => counts.acks += 1,
            Some("fail") => counts.fails += 1,
            Some("read") => counts.reads += 1,
            _ => {}
        }
    }
    let _ = into.flush();
}
