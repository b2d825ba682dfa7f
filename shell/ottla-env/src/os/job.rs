//! Runs a user's commands with bytes on their standard input. No command outlives this process.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{File, OpenOptions};
use std::io::{self, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{sleep, timeout};

/// Starts commands. Each has a process group of its own, so ctrl-c in the terminal does not reach it.
pub struct JobRunner {
    reaper: Mutex<JobReaper>,
}

/// The time that a command may take.
#[derive(Debug, Clone, Copy)]
pub struct JobTimeLimit {
    /// After this time, the command's process group gets SIGTERM.
    pub run: Duration,
    /// This long after SIGTERM, the process group gets SIGKILL.
    pub grace: Duration,
}

/// Kills the commands if this process dies. A killed process cannot clean up itself, so a helper shell reads a pipe from this
/// process. When the pipe closes, the shell kills the process groups that the last line named.
struct JobReaper {
    /// `None` on a system without a shell.
    shell: Option<Child>,
    groups: BTreeSet<u32>,
}

const GUARD_SCRIPT: &str = r#"trap '' HUP INT TERM
while read -r line; do groups=$line; done
for group in $groups; do kill -s KILL -- "-$group"; done"#;

/// Time between two checks whether a process group has ended after SIGTERM.
const GROUP_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl JobRunner {
    pub fn start() -> JobRunner {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", GUARD_SCRIPT]).env_clear().process_group(0);
        let shell = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        JobRunner { reaper: Mutex::new(JobReaper { shell: shell.ok(), groups: BTreeSet::new() }) }
    }

    /// Runs a program with its arguments, without a shell, and returns how it ended: `None` if it passed its time limit.
    /// It shares this process's output. Dropping the future kills its process group.
    ///
    /// # Errors
    /// If the program cannot be started, or its input cannot be stored.
    pub async fn run(
        &self,
        words: &[OsString],
        variables: &[(&str, String)],
        input: &[u8],
        limit: Option<JobTimeLimit>,
    ) -> io::Result<Option<ExitStatus>> {
        let (program, arguments) = words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let exits = unix::signal(SignalKind::child())?;
        let mut command = Command::new(program);
        command
            .args(arguments)
            .envs(variables.iter().cloned())
            .stdin(stored(input)?)
            .process_group(0);
        end_with_this_process(&mut command);
        let mut job = RunningJob { child: command.spawn()?, exits, runner: self };
        drop(command);
        self.reaper.lock().watch(job.child.id(), true);
        let Some(JobTimeLimit { run, grace }) = limit else { return job.ended().await.map(Some) };
        if let Ok(ended) = timeout(run, job.ended()).await {
            return ended.map(Some);
        }
        let group = Pid::from_child(&job.child);
        let _gone = kill_process_group(group, Signal::TERM);
        // Wait for the whole process group: a shell ends at once, while the program that it has started still cleans up.
        let all_ended = async {
            let _killed_below = job.ended().await;
            while test_kill_process_group(group).is_ok() {
                sleep(GROUP_POLL_INTERVAL).await;
            }
        };
        if timeout(grace, all_ended).await.is_err() {
            let _gone = kill_process_group(group, Signal::KILL);
        }
        Ok(None)
    }
}

/// Runs one program as [`JobRunner::run`] does, without a time limit.
///
/// # Errors
/// If the program cannot be started, or its input cannot be stored.
#[deprecated = "starts a guard for each command: keep one `JobRunner`"]
pub async fn run_job(
    program: &OsStr,
    arguments: &[OsString],
    variables: &[(&str, String)],
    input: &[u8],
) -> io::Result<ExitStatus> {
    let words = [&[program.to_owned()], arguments].concat();
    let ended = JobRunner::start().run(&words, variables, input, None).await?;
    Ok(ended.expect("a command without a time limit runs to its end"))
}

impl JobReaper {
    fn watch(&mut self, group: u32, is_running: bool) {
        let _changed =
            if is_running { self.groups.insert(group) } else { self.groups.remove(&group) };
        if let Some(pipe) = self.shell.as_mut().and_then(|shell| shell.stdin.as_mut()) {
            let line = Vec::from_iter(self.groups.iter().map(u32::to_string)).join(" ") + "\n";
            let _somebody_killed_it = pipe.write_all(line.as_bytes());
        }
    }
}

impl Drop for JobReaper {
    fn drop(&mut self) {
        // `wait` closes the pipe first.
        let _gone = self.shell.as_mut().map(Child::wait);
    }
}

struct RunningJob<'a> {
    child: Child,
    exits: unix::Signal,
    runner: &'a JobRunner,
}

impl RunningJob<'_> {
    async fn ended(&mut self) -> io::Result<ExitStatus> {
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            self.exits.recv().await;
        }
    }
}

impl Drop for RunningJob<'_> {
    fn drop(&mut self) {
        // Kill the process group only if the child has not been reaped yet. Otherwise its process id may already belong to another
        // process.
        if matches!(self.child.try_wait(), Ok(None)) {
            let _gone = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
            let _gone = self.child.kill();
            let _gone = self.child.wait();
        }
        self.runner.reaper.lock().watch(self.child.id(), false);
    }
}

/// Makes the kernel kill the command when this process dies. This covers the moment before the helper shell knows the command, and
/// systems without a shell.
#[cfg(target_os = "linux")]
fn end_with_this_process(command: &mut Command) {
    #![allow(unsafe_code)]
    let ask = || Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?);
    // SAFETY: between fork and exec, the closure makes one system call and allocates nothing.
    unsafe { command.pre_exec(ask) };
}

#[cfg(not(target_os = "linux"))]
fn end_with_this_process(_command: &mut Command) {}

/// Writes `input` to an unnamed temporary file, for use as the command's standard input. With a pipe, the input would end early if
/// this process died, and the command would take the truncated record for a whole one.
fn stored(input: &[u8]) -> io::Result<File> {
    let mut file = nameless_file()?;
    file.write_all(input)?;
    file.rewind()?;
    Ok(file)
}

fn nameless_file() -> io::Result<File> {
    static LAST_NUMBER: AtomicU64 = AtomicU64::new(0);
    #[cfg(target_os = "linux")]
    if !super::portable::is_on() {
        return Ok(rustix::fs::memfd_create("record", rustix::fs::MemfdFlags::CLOEXEC)?.into());
    }
    loop {
        let number = LAST_NUMBER.fetch_add(1, Ordering::Relaxed);
        let path =
            std::env::temp_dir().join(format!("ottla-record-{}-{number}", std::process::id()));
        match OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            opened => return opened.and_then(|file| std::fs::remove_file(&path).map(|()| file)),
        }
    }
}
