//! The server's log: one line for each event on standard error, as text or JSON, coloured only in a terminal. Logging
//! never fails and never waits for a reader.

use std::io::{self, IsTerminal};
use std::sync::OnceLock;

use ottla_broker::Broker;
use ottla_env::os::OsEnv;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, fmt, reload};

mod levels;
mod lines;

use levels::LogLevels;
use ottla_tools::output;

/// Variable with the log level or filter, as `tracing` defines it (`debug`, `ottla_log=trace,info`).
const FILTER: &str = "OTTLA_LOG";
/// The client of the object stores would log each of its retries. Its callers report the failure.
const DEFAULT_FILTER: &str = "info,object_store=warn";
/// Variable with `text` or `json`.
const FORMAT: &str = "OTTLA_LOG_FORMAT";

/// The log levels of this process. They are global because a process has only one log.
static LEVELS: OnceLock<LogLevels> = OnceLock::new();

/// Starts logging. Invalid variables are reported once logging works.
pub(crate) fn start() {
    let wanted = variable(FILTER);
    let complaint = wanted.as_ref().and_then(|wanted| EnvFilter::try_new(wanted).err());
    let directives =
        wanted.filter(|_| complaint.is_none()).unwrap_or_else(|| DEFAULT_FILTER.to_owned());
    let (filter, handle) = reload::Layer::new(EnvFilter::new(&directives));
    LEVELS.get_or_init(|| LogLevels::new(directives, handle));
    let filtered = tracing_subscriber::registry().with(filter);
    let layer = fmt::layer().with_writer(|| LogLines).log_internal_errors(false);
    if is_json() {
        filtered.with(layer.event_format(lines::JsonLines)).init();
    } else {
        let colours = io::stderr().is_terminal() && variable("NO_COLOR").is_none();
        let fields = fmt::format::debug_fn(lines::text_field).delimited(" ");
        filtered.with(layer.with_ansi(colours).with_target(false).fmt_fields(fields)).init();
    }
    if let Some(error) = complaint {
        tracing::warn!("{FILTER} is not a valid filter, logging at info: {error}");
    }
    if !is_json() && variable(FORMAT).is_some_and(|format| !format.eq_ignore_ascii_case("text")) {
        tracing::warn!("{FORMAT} must be text or json, logging text");
    }
}

/// Lets the node's clients change the levels.
pub(crate) fn attach(broker: &Broker<OsEnv>) {
    if let Some(levels) = LEVELS.get() {
        broker.attach_loggers(Box::new(levels));
    }
}

/// Logs an error of several lines, whatever the level is. It works in a panic, and before [`start`].
pub(crate) fn report(text: &str) {
    output::log(&if is_json() { lines::json_report(text) } else { lines::text_report(text) });
}

fn is_json() -> bool {
    variable(FORMAT).is_some_and(|format| format.eq_ignore_ascii_case("json"))
}

fn variable(name: &str) -> Option<String> {
    Some(std::env::var(name).ok()?.trim().to_owned()).filter(|value| !value.is_empty())
}

/// Writes complete lines, each in one call.
struct LogLines;

impl io::Write for LogLines {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        output::log(&String::from_utf8_lossy(lines));
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
