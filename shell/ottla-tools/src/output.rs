//! Output for people and scripts. It is not an error if the reader closes early (`| head`).
//!
//! Commands wait for their reader, for example `less`. A node never does: see [`LogOutput`].

use std::io::Write;

use ottla_env::os::LogOutput;

static NODE_OUT: LogOutput = LogOutput::output();
static NODE_ERR: LogOutput = LogOutput::error();

/// Writes to standard output.
pub fn print(text: &str) {
    let mut out = std::io::stdout().lock();
    let _gone = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// Writes a line to standard error, apart from the results that scripts read.
pub fn complain(text: &str) {
    let mut out = std::io::stderr().lock();
    let _gone = writeln!(out, "{text}");
}

/// Writes lines of a node to standard output.
pub fn announce(lines: &str) {
    NODE_OUT.write(lines);
}

/// Writes lines of a node's log to standard error.
pub fn log(lines: &str) {
    NODE_ERR.write(lines);
}
