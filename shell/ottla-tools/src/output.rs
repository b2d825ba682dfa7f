//! Output for people and scripts. It is not an error if the reader closes early (`| head`).
//!
//! Clients choose the names of groups, users and more. [`escape_control`] keeps such a name from faking a line of output or sending
//! control sequences to a terminal.
//!
//! Commands wait for their reader, for example `less`. A node never does: see [`LogOutput`].

use std::borrow::Cow;
use std::io::{IsTerminal, Write};
use std::sync::LazyLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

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

/// Escapes control characters, Unicode's line breaks and its changes of direction. The escapes are those of JSON, so a
/// line of JSON keeps its meaning.
pub fn escape_control(text: &str) -> Cow<'_, str> {
    escaped(text, &[])
}

/// Like [`escape_control`], for a text with its own tabs and line ends.
pub(crate) fn escape_control_multiline(text: &str) -> Cow<'_, str> {
    escaped(text, &['\t', '\n'])
}

fn escaped<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let steers = |c: char| {
        let is_layout = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        (c.is_control() || is_layout) && !kept.contains(&c)
    };
    if !text.contains(steers) {
        return text.into();
    }
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            _ if !steers(c) => out.push(c),
            '\t' | '\n' | '\r' => out.extend(c.escape_default()),
            _ => out.push_str(&format!("\\u{:04x}", u32::from(c))),
        }
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_steers_nothing_and_json_keeps_its_meaning() {
        let name = "Zürich 🚋\u{1b}[31m\n\t\u{9b}\u{202e}";
        assert_eq!(escape_control(name), r"Zürich 🚋\u001b[31m\n\t\u009b\u202e");
        let json = serde_json::json!({ "group": name });
        assert_eq!(
            escape_control_multiline(&format!("{json:#}")).parse::<serde_json::Value>().unwrap(),
            json
        );
    }
}
