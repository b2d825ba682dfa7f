//! The process of a node and its log.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use crate::command::{OwnedChild, error_at, spawn};
use crate::wait::poll;

/// Limit for an orderly stop.
const STOP_LIMIT: Duration = Duration::from_secs(30);
/// Lines of the log to show with an error.
const LOG_LINES: usize = 30;

/// A process that can be killed, paused and started again. Dropping it kills it.
pub struct NodeProcess {
    /// The file with the output of all its starts.
    pub log: PathBuf,
    child: Option<OwnedChild>,
}

impl NodeProcess {
    pub fn new(log: PathBuf) -> NodeProcess {
        NodeProcess { log, child: None }
    }

    /// Starts the command without waiting for it to serve.
    pub fn launch(&mut self, command: Command) -> Result<(), String> {
        self.launch_with(command, |mut command| spawn(&mut command))
    }

    /// Like [`NodeProcess::launch`], for a caller with its own way to make a process.
    pub fn launch_with(
        &mut self,
        mut command: Command,
        spawn: impl FnOnce(Command) -> Result<OwnedChild, String>,
    ) -> Result<(), String> {
        let open = || File::options().create(true).append(true).open(&self.log);
        let log = || open().map_err(error_at(&self.log));
        command.stdin(Stdio::null()).stdout(log()?).stderr(log()?);
        self.kill();
        self.child = Some(spawn(command)?);
        Ok(())
    }

    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(|child| child.id())
    }

    /// The exit status, if the process has ended by itself or does so within the limit.
    pub fn ended_within(&mut self, limit: Duration) -> Option<ExitStatus> {
        let child = self.child.as_mut()?;
        poll(limit, Duration::from_millis(5), || child.try_wait().ok().flatten())
    }

    /// Fails if the process ended unexpectedly.
    pub fn check(&mut self) -> Result<(), String> {
        let Some(status) = self.ended_within(Duration::ZERO) else { return Ok(()) };
        self.child = None;
        Err(self.failure(&format!("ended unexpectedly ({status})")))
    }

    /// SIGKILL. Returns when the process has ended.
    pub fn kill(&mut self) {
        self.child = None;
    }

    /// SIGSTOP. The process stands still, and its connections stay open.
    pub fn pause(&mut self) {
        self.signal("-STOP");
    }

    /// SIGCONT.
    pub fn resume(&mut self) {
        self.signal("-CONT");
    }

    /// SIGTERM. [`NodeProcess::await_end`] waits for the end.
    pub fn ask_to_stop(&mut self) {
        self.resume();
        self.signal("-TERM");
    }

    /// Stops the process gracefully. Returns the time it took.
    pub fn stop(&mut self) -> Result<Duration, String> {
        self.ask_to_stop();
        self.await_end()
    }

    /// Waits for the process to end. Kills it and fails if it does not end in time.
    pub fn await_end(&mut self) -> Result<Duration, String> {
        let start = Instant::now();
        let is_late = self.is_running() && self.ended_within(STOP_LIMIT).is_none();
        self.kill();
        if is_late {
            return Err(self.failure(&format!("did not stop within {STOP_LIMIT:?} and was killed")));
        }
        Ok(start.elapsed())
    }

    /// The last lines of the log.
    pub fn last(&self) -> String {
        let text = std::fs::read(&self.log).unwrap_or_default();
        last_lines(&String::from_utf8_lossy(&text), LOG_LINES)
    }

    pub(crate) fn failure(&self, what: &str) -> String {
        format!("the node of {} {what}:\n{}", self.log.display(), self.last())
    }

    fn signal(&mut self, signal: &str) {
        // Signal only a running process, because the id of an ended process may have been reused.
        if let (None, Some(pid)) = (self.ended_within(Duration::ZERO), self.pid()) {
            let _ = Command::new("kill").args([signal, &pid.to_string()]).status();
        }
    }
}

/// The end of a text.
pub fn last_lines(text: &str, count: usize) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}
