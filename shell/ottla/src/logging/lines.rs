//! The text and JSON formats of a log line. Both escape line breaks and terminal control characters in all logged values.

use std::fmt::{self, Write};

use ottla_tools::output::escape_control;
use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::levels::logger_of;

pub(super) fn text_field(
    out: &mut Writer<'_>,
    field: &Field,
    value: &dyn fmt::Debug,
) -> fmt::Result {
    if field.name() != "message" {
        write!(out, "{field}=")?;
    }
    out.write_str(&escape_control(&format!("{value:?}")))
}

/// All lines but the first are indented, so that none looks like an event of its own.
pub(super) fn text_report(text: &str) -> String {
    let lines: Vec<_> =
        text.lines().map(|line| escape_control(line.strip_prefix("  ").unwrap_or(line))).collect();
    lines.join("\n  ") + "\n"
}

pub(super) fn json_report(text: &str) -> String {
    let mut line = JsonLine::begin("ERROR", "root");
    line.add("message", text.trim_end());
    line.end()
}

/// One object a line: `time`, `level`, `logger`, `message` and the event's fields.
pub(super) struct JsonLines;

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let about = event.metadata();
        let mut line = JsonLine::begin(about.level().as_str(), logger_of(about.target()));
        event.record(&mut line);
        out.write_str(&line.end())
    }
}

struct JsonLine(String);

impl JsonLine {
    fn begin(level: &str, logger: &str) -> Self {
        let mut time = String::new();
        let _in_memory = SystemTime.format_time(&mut Writer::new(&mut time));
        Self(format!(r#"{{"time":"{time}","level":"{level}","logger":"{logger}""#))
    }

    fn add(&mut self, name: &str, value: impl Into<Value>) {
        let apart = if matches!(name, "time" | "level" | "logger") { "field_" } else { "" };
        let _in_memory = write!(self.0, r#","{apart}{name}":{}"#, value.into());
    }

    fn end(self) -> String {
        format!("{}}}\n", escape_control(&self.0))
    }
}

impl Visit for JsonLine {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field.name(), format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field.name(), value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field.name(), value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field.name(), value);
    }
}
