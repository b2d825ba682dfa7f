//! Runs a user's command with bytes on its standard input.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};

/// Runs a program without a shell, and returns how it ended. It shares this process's output, and has a process group
/// of its own, so ctrl-c in the terminal does not reach it. Dropping the future kills that group.
///
/// # Errors
/// If the program cannot be started, or its input cannot be written. It need not read its input.
pub async fn run_job(
    program: &OsStr,
    arguments: &[OsString],
    variables: &[(&str, String)],
    input: &[u8],
) -> io::Result<ExitStatus> {
    let mut children = signal(SignalKind::child())?;
    let mut command = Command::new(program);
    command.args(arguments).envs(variables.iter().cloned()).stdin(Stdio::piped()).process_group(0);
    let mut job = RunningJob { child: command.spawn()?, input: None };
    job.input =
        job.child.stdin.take().map(|end| pipe::Sender::from_owned_fd(end.into())).transpose()?;
    let mut rest = input;
    loop {
        if rest.is_empty() {
            job.input = None;
        }
        if let Some(status) = job.child.try_wait()? {
            return Ok(status);
        }
        let Some(pipe) = &mut job.input else {
            children.recv().await;
            continue;
        };
        tokio::select! {
            biased;
            written = pipe.write(rest) => match written {
                Ok(count) => rest = &rest[count..],
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => rest = &[],
                Err(error) => return Err(error),
            },
            _ = children.recv() => {}
        }
    }
}

/// The process dies before its input is closed, so it never takes half a record for a whole one.
struct RunningJob {
    child: Child,
    input: Option<pipe::Sender>,
}

impl Drop for RunningJob {
    fn drop(&mut self) {
        // Only a child that was not waited for still owns its id.
        if matches!(self.child.try_wait(), Ok(None)) {
            let _gone = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
            let _gone = self.child.kill();
            let _gone = self.child.wait();
        }
    }
}
