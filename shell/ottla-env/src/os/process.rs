//! Starts this program again as a child process, for the nodes of a cluster on one machine.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, getpid, getppid, kill_process};

/// A child process. Dropping this does not end it; see [`end_with_parent`].
pub struct OsProcess {
    child: Child,
}

impl OsProcess {
    /// Starts this program with other arguments and appends its output to `log`. Environment
    /// variables for which `without` returns true are removed. The child gets its own process
    /// group, so ctrl-c in the terminal does not reach it. Call this on a thread that lives as long
    /// as the process, such as the main thread: the signal set by [`end_with_parent`] is sent when
    /// that thread ends.
    ///
    /// # Errors
    /// If the file cannot be opened or the process cannot be started.
    pub fn again(
        arguments: &[String],
        log: &Path,
        without: impl Fn(&str) -> bool,
    ) -> io::Result<OsProcess> {
        let output = OpenOptions::new().create(true).append(true).open(log)?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(arguments).process_group(0);
        for (name, _) in std::env::vars_os() {
            if name.to_str().is_some_and(&without) {
                command.env_remove(&name);
            }
        }
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        Ok(OsProcess { child: command.spawn()? })
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Describes how the process ended; `None` while it runs.
    pub fn ended(&mut self) -> Option<String> {
        match self.child.try_wait() {
            Ok(None) => None,
            Ok(Some(status)) => Some(match (status.code(), status.signal()) {
                (Some(code), _) => format!("exit code {code}"),
                (None, Some(signal)) => format!("signal {signal}"),
                (None, None) => "unknown status".to_owned(),
            }),
            // Another part of the program already waited for the process.
            Err(_) => Some("unknown status".to_owned()),
        }
    }

    /// Sends SIGTERM, which asks the process to shut down in an orderly way. Does nothing if it has
    /// ended.
    pub fn terminate(&self) {
        // The process may have ended already.
        let _gone = kill_process(Pid::from_child(&self.child), Signal::TERM);
    }

    /// Kills the process and waits for its end.
    pub fn kill(&mut self) {
        let _gone = self.child.kill();
        let _gone = self.child.wait();
    }
}

/// Makes this process receive SIGTERM when its parent ends. `parent` is the parent's process id.
/// Returns `false` if the parent has already ended.
///
/// # Errors
/// If the operating system refuses.
pub fn end_with_parent(parent: u32) -> io::Result<bool> {
    #[cfg(target_os = "linux")]
    if !super::portable::is_on() {
        rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?;
        return Ok(is_child_of(parent));
    }
    if !is_child_of(parent) {
        return Ok(false);
    }
    #[expect(clippy::disallowed_methods, reason = "there is no runtime yet")]
    let watch = move || {
        while is_child_of(parent) {
            std::thread::sleep(PARENT_POLL_INTERVAL);
        }
        let _own_process = kill_process(getpid(), Signal::TERM);
    };
    std::thread::Builder::new().name("ottla-parent".to_owned()).spawn(watch).map(|_| true)
}

/// Time between two checks whether the parent still runs, on systems that send no signal when it ends.
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(200);

fn is_child_of(parent: u32) -> bool {
    getppid().and_then(|pid| u32::try_from(pid.as_raw_nonzero().get()).ok()) == Some(parent)
}

/// The real user id of this process.
pub fn user_id() -> u32 {
    rustix::process::getuid().as_raw()
}
