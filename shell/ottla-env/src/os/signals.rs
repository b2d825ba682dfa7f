//! The signals that ask the process to shut down.

use std::io;
use std::time::Duration;

use tokio::signal::unix::{Signal as Stream, SignalKind, signal};

use super::clock::ClockZero;
use crate::time::MonoTime;

/// Signals within this time count as one: `timeout`, npm and compose signal both the process and
/// its group.
const ONE_SIGNAL: Duration = Duration::from_secs(1);

/// A request to shut down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// SIGTERM or SIGHUP: from a service supervisor, or because the terminal was closed.
    Terminate,
    /// SIGINT: ctrl-c in the terminal.
    Interrupt,
}

/// Receives SIGTERM, SIGINT and SIGHUP. While it exists, these signals do not end the process.
pub struct ShutdownSignals {
    terminate: Stream,
    interrupt: Stream,
    /// `None` if the process was started with SIGHUP ignored, as nohup does.
    hangup: Option<Stream>,
    clock: ClockZero,
    /// Time of the last signal that was returned.
    last: Option<MonoTime>,
}

/// Starts to listen for the signals. Must be called within a tokio runtime.
///
/// # Errors
/// If the handlers cannot be installed.
pub fn shutdown_signal() -> io::Result<ShutdownSignals> {
    let terminate = signal(SignalKind::terminate())?;
    let interrupt = signal(SignalKind::interrupt())?;
    let hangup = if ignores_hangup() { None } else { Some(signal(SignalKind::hangup())?) };
    Ok(ShutdownSignals { terminate, interrupt, hangup, clock: ClockZero::now(), last: None })
}

impl ShutdownSignals {
    /// Waits for the next signal. Signals within one second count as one. A second signal usually
    /// means that the process should end immediately.
    pub async fn next(&mut self) -> Signal {
        self.next_named().await.0
    }

    /// Like [`ShutdownSignals::next`], with the signal's usual name.
    pub async fn next_named(&mut self) -> (Signal, &'static str) {
        loop {
            let came = tokio::select! {
                biased;
                _ = self.terminate.recv() => (Signal::Terminate, "SIGTERM"),
                _ = self.interrupt.recv() => (Signal::Interrupt, "Ctrl-C"),
                () = next_hangup(self.hangup.as_mut()) => (Signal::Terminate, "SIGHUP"),
            };
            let now = self.clock.elapsed();
            if self.last.is_none_or(|last| now.since(last) >= ONE_SIGNAL) {
                self.last = Some(now);
                return came;
            }
        }
    }
}

async fn next_hangup(hangup: Option<&mut Stream>) {
    match hangup {
        Some(hangup) => {
            let _more = hangup.recv().await;
        }
        None => std::future::pending().await,
    }
}

/// Whether the process was started with SIGHUP ignored. `false` if the kernel does not say.
#[expect(unsafe_code, reason = "rustix has no safe way to read a signal's action")]
fn ignores_hangup() -> bool {
    // SAFETY: zeroes are a valid action. Without a new action, the call only writes the current one.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}
