//! Output for people and scripts. It is not an error if the reader closes early (`| head`).
//!
//! Clients choose the names of groups, users and more. [`escape_control`] keeps such a name from faking a line of output or sending
//! control sequences to a terminal.
//!
//! Commands wait for their reader, for example `less`. A node never does: see [`LogOutput`].

use std::io::{IsTerminal, Write};
use std::sync::LazyLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

pub use ottla_admin::escape::{escape_control, escape_control_multiline};
use ottla_env::os::LogOutput;

static NODE_OUT: LogOutput = LogOutput::output();
static NODE_ERR: LogOutput = LogOutput::error();
static HAS_FAILED: AtomicBool = AtomicBool::new(false);

/// Whether standard output is a terminal.
pub(crate) static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| std::io::stdout().is_terminal());

/// Writes to standard output. A pipe gets the exact text, and a terminal no control characters but tabs and line ends.
pub fn print(text: &str) {
    let text = if *IS_TERMINAL { escape_control_multiline(text) } else { text.into() };
    let mut out = std::io::stdout().lock();
    if let Err(error) = out.write_all(text.as_bytes()).and_then(|()| out.flush())
        && error.kind() != std::io::ErrorKind::BrokenPipe
        && !HAS_FAILED.swap(true, Relaxed)
    {
        eprint_line(&format!("error: cannot write to standard output: {error}"));
    }
}

/// Whether any output of [`print`] was lost, for example on a full disk. The process then exits with a failure.
pub(crate) fn has_failed() -> bool {
    HAS_FAILED.load(Relaxed)
}

/// Writes a line to standard error, so that it stays separate from the results that scripts read.
pub fn eprint_line(text: &str) {
    let mut out = std::io::stderr().lock();
    let _gone = writeln!(out, "{}", escape_control_multiline(text));
}

/// Writes lines of a node to standard output.
pub fn announce(lines: &str) {
    NODE_OUT.write(lines);
}

/// Writes lines of a node's log to standard error.
pub fn log(lines: &str) {
    NODE_ERR.write(lines);
}

/// Erases the line of a terminal that shows progress.
pub const CLEAR_LINE: &str = "\r\x1b[K";

/// Bytes for people, in decimal units.
pub fn size(bytes: u64) -> String {
    let units = [(1e12, "TB"), (1e9, "GB"), (1e6, "MB"), (1e3, "KB")];
    match units.iter().find(|(unit, _)| bytes as f64 >= *unit) {
        Some((unit, name)) => format!("{:.1} {name}", bytes as f64 / unit),
        None => format!("{bytes} B"),
    }
}
