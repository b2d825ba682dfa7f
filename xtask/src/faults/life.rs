//! Runs a node under the fixed load, with or without a failing call, and then starts it once more without errors to
//! check that no acknowledged record is missing.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use harness::{NodeProcess, OwnedChild, error_at, poll};
use ottla_judge::judge;

use super::inject::{CallFault, CallWatch, SeenCalls};
use super::listener::end_with_this_thread;
use crate::files;
use crate::torture::report::read_histories;

/// Limit for a start to succeed or fail, also on a busy machine.
const START_MAX: Duration = Duration::from_secs(60);
/// Limit for a node to end after it stopped accepting records.
const END_MAX: Duration = Duration::from_secs(10);
/// Limit for an orderly stop.
const STOP_MAX: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(5);
/// Name of the final run without errors.
const VERIFY_RUN: &str = "after";
/// The maximum number of violated guarantees to report per round.
const REPORTED_MAX: usize = 4;

/// The run in which the call fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(super) enum NodeRun {
    /// Starts with an empty directory, and is killed.
    First,
    /// Starts with the directory of a killed node, and is stopped in good order.
    Second,
}

impl NodeRun {
    pub(super) fn name(self) -> &'static str {
        match self {
            NodeRun::First => "first",
            NodeRun::Second => "second",
        }
    }
}

/// Programs, settings and directory of all runs.
pub(super) struct FaultWorld {
    pub(super) binary: PathBuf,
    pub(super) client: PathBuf,
    pub(super) settings: Vec<String>,
    /// Directory for data and logs.
    pub(super) folder: PathBuf,
}

/// How a node reacted to the error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RunOutcome {
    /// The node continued, and accepted records at the end.
    Served,
    /// The node ended with an error message.
    Ended,
    /// The node did not start, and gave the reason.
    Refused,
}

/// Result of a round.
pub(super) struct FaultRound {
    pub(super) outcome: RunOutcome,
    /// Descriptions of violated guarantees.
    pub(super) broken: Vec<String>,
    pub(super) seen: SeenCalls,
}

struct FaultedNode {
    process: NodeProcess,
    watch: Option<CallWatch>,
}

impl FaultWorld {
    /// Runs the fixed load with this fault, then checks what a start without errors finds.
    pub(super) fn run_round(
        &self,
        life: NodeRun,
        fault: Option<CallFault>,
    ) -> Result<FaultRound, String> {
        let place = self.folder.join("round");
        let _ = std::fs::remove_dir_all(&place);
        match life {
            NodeRun::First => drop(files::folder(place.join("data"))?),
            NodeRun::Second => {
                let mut copy = Command::new("cp");
                harness::run(copy.args(["-a", "--reflink=auto"]).arg(self.template()?).arg(&place))?
            }
        }
        let mut broken = Vec::new();
        let mut node = self.start(&place, "failed", Some(fault))?;
        let outcome = self.run_node(&place, life, &mut node, &mut broken)?;
        node.process.kill();
        let seen = node.watch.take().map(CallWatch::end).unwrap_or_default();
        if outcome != RunOutcome::Served && !names(&node.process.log, seen.failed.as_deref()) {
            let error = first_error(&node.process.log);
            broken.push(format!("the log does not name the file whose call failed: {error}"));
        }
        self.restart_and_verify(&place, &mut broken)?;
        Ok(FaultRound { outcome, broken, seen })
    }

    /// Directory of a node that was killed after its first run, with the history of its clients.
    fn template(&self) -> Result<PathBuf, String> {
        let place = self.folder.join("killed");
        if place.join("data").exists() {
            return Ok(place);
        }
        files::folder(place.join("data"))?;
        let mut node = self.start(&place, "first", None)?;
        let mut broken = Vec::new();
        let outcome = self.run_node(&place, NodeRun::First, &mut node, &mut broken)?;
        node.process.kill();
        if outcome != RunOutcome::Served || !broken.is_empty() {
            let error = first_error(&node.process.log);
            return Err(format!("a life without an injected error fails: {broken:?} {error}"));
        }
        Ok(place)
    }

    /// Starts a node. If the last argument is `Some`, the node's system calls are watched, and if it contains a fault, that call
    /// fails.
    fn start(
        &self,
        place: &Path,
        name: &str,
        fault: Option<Option<CallFault>>,
    ) -> Result<FaultedNode, String> {
        // Delete nothing while the records are read back.
        let retention_ms = if name == VERIFY_RUN { 3_600_000 } else { 200 };
        let mut settings = vec![
            format!("log.retention.check.interval.ms={retention_ms}"),
            "offsets.topic.num.partitions=1".to_owned(),
        ];
        settings.extend_from_slice(&self.settings);
        let data = place.join("data");
        let mut command = harness::server(&self.binary, "127.0.0.1:0", &data, &settings);
        end_with_this_thread(&mut command);
        let mut process = NodeProcess::new(place.join(format!("{name}.log")));
        let mut watch = None;
        match fault {
            Some(fault) => process.launch_with(command, |command| {
                let (child, started) = CallWatch::start(command, &data, fault)?;
                watch = Some(started);
                Ok(OwnedChild(child))
            })?,
            None => process.launch(command)?,
        }
        Ok(FaultedNode { process, watch })
    }

    /// Starts the node, applies the load and, in the second run, stops the node.
    fn run_node(
        &self,
        place: &Path,
        life: NodeRun,
        node: &mut FaultedNode,
        broken: &mut Vec<String>,
    ) -> Result<RunOutcome, String> {
        let address = match node.ready() {
            Some(Ok(address)) => address,
            Some(Err(status)) => {
                if status.success() {
                    broken.push("the node does not start, but exits with 0".to_owned());
                }
                return Ok(RunOutcome::Refused);
            }
            None => {
                broken.push(format!("the start neither succeeds nor fails within {START_MAX:?}"));
                return Ok(RunOutcome::Refused);
            }
        };
        let number = if life == NodeRun::First { "1" } else { "2" };
        let mut load = self.client(place, "load", number, &address)?;
        let served = loop {
            if let Some(status) = load.try_wait().map_err(|error| error.to_string())? {
                break status.success();
            }
            if node.process.ended_within(Duration::ZERO).is_some() {
                drop(load);
                break false;
            }
            std::thread::sleep(PAUSE);
        };
        if !served {
            match node.process.ended_within(END_MAX) {
                None => broken.push(format!(
                    "the node is running, but accepts no records: {}",
                    first_error(&place.join(format!("load{number}.log")))
                )),
                Some(status) if status.success() => {
                    broken.push("the node ended by itself with exit code 0".to_owned());
                }
                Some(_) => {}
            }
            return Ok(RunOutcome::Ended);
        }
        if life == NodeRun::First {
            return Ok(RunOutcome::Served);
        }
        node.process.ask_to_stop();
        match node.process.ended_within(STOP_MAX) {
            Some(status) if status.success() => return Ok(RunOutcome::Served),
            Some(_) => {}
            None => broken.push(format!("the node did not stop within {STOP_MAX:?} of SIGTERM")),
        }
        Ok(RunOutcome::Ended)
    }

    fn client(&self, place: &Path, role: &str, life: &str, at: &str) -> Result<OwnedChild, String> {
        let file = |ending: &str| files::create(place.join(format!("{role}{life}.{ending}")));
        let mut command = Command::new(&self.client);
        command.env("ROLE", role).env("LIFE", life).env("BOOTSTRAP", at);
        command.stdin(Stdio::null()).stdout(file("jsonl")?).stderr(file("log")?);
        end_with_this_thread(&mut command);
        harness::spawn(&mut command)
    }

    /// Starts the node without errors, reads all records, and compares them with the responses that clients got.
    fn restart_and_verify(&self, place: &Path, broken: &mut Vec<String>) -> Result<(), String> {
        let mut node = self.start(place, VERIFY_RUN, None)?;
        let Some(Ok(address)) = node.ready() else {
            broken.push(format!("THE NEXT START FAILS: {}", first_error(&node.process.log)));
            return Ok(());
        };
        let read = self.client(place, "read", "3", &address)?.wait();
        node.process.kill();
        if !read.map_err(error_at(&self.client))?.success() {
            let words = first_error(&place.join("read3.log"));
            broken.push(format!("records cannot be read after the next start: {words}"));
            return Ok(());
        }
        // Killing the client may have cut its last line.
        let verdict = judge(&mut read_histories(place, |line| line.ends_with('}'))?);
        let violations = verdict.violations.iter().take(REPORTED_MAX);
        broken.extend(violations.map(|found| format!("{}: {}", found.promise, found.text)));
        Ok(())
    }
}

impl FaultedNode {
    /// Waits for the node's address, or for its exit status. `None` if neither comes in time.
    fn ready(&mut self) -> Option<Result<String, ExitStatus>> {
        poll(START_MAX, PAUSE, || {
            let ended = self.process.ended_within(Duration::ZERO);
            let text = std::fs::read_to_string(&self.process.log).unwrap_or_default();
            let banner = text.split_once(" is ready in ").map(|(_, banner)| banner);
            let line = banner.and_then(|b| b.lines().find(|line| line.contains("  PLAINTEXT")));
            // Use the address only once the banner's next line is there, because the address line is then complete.
            let line = line.filter(|_| text.contains("\n  cluster"));
            let address = line.and_then(|line| line.split_whitespace().last());
            address.map(|address| Ok(address.to_owned())).or(ended.map(Err))
        })
    }
}

/// Whether the node's log names the file whose call failed. For a temporary file, its final name counts. For a file of a deleted
/// partition, the partition directory counts, because it is deleted as a whole.
fn names(log: &Path, failed: Option<&Path>) -> bool {
    let is_deleted = |folder: &&Path| folder.to_string_lossy().ends_with("-delete");
    let failed = failed.and_then(Path::parent).filter(is_deleted).or(failed);
    let Some(name) = failed.and_then(Path::file_name) else { return true };
    let name = name.to_string_lossy();
    let text = std::fs::read(log).unwrap_or_default();
    String::from_utf8_lossy(&text).contains(name.trim_end_matches(".tmp"))
}

/// The first error in a log, or else its last line.
fn first_error(log: &Path) -> String {
    const LETTERS: usize = 400;
    let text = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text).into_owned();
    let is_error =
        |line: &&str| ["ERROR", "panicked", "cannot "].iter().any(|word| line.contains(word));
    let line = text.lines().filter(|line| *line != "ottla: cannot start").find(is_error);
    let line = line.or_else(|| text.lines().last()).unwrap_or("the log is empty").trim();
    line.chars().take(LETTERS).collect()
}
