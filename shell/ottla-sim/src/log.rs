//! The `tracing` subscriber ("sink") for the log lines of simulated brokers.
//!
//! It formats every line. With `--log LEVEL` it also prints the line, with the machine and the virtual time. A disabled sink
//! drops all lines. A seed must give the same run in all of these modes.

use std::cell::{Cell, RefCell};
use std::fmt::{Debug, Write};
use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_env::MonoTime;
use ottla_env::sim::{here, panic_point};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// Lines below this level are not formatted unless they are printed.
const LEAST: Level = Level::INFO;

/// The name of the event that a follower logs when it deletes its whole log and restarts it at another offset.
const RESTART: &str = "log_restart";

static INSTALLED: Once = Once::new();

thread_local! {
    /// Whether the sink drops all lines of the simulation on this thread.
    static IS_DISABLED: Cell<bool> = const { Cell::new(false) };
    static RESTARTS: RefCell<Vec<(MonoTime, RestartLine)>> = const { RefCell::new(Vec::new()) };
}

/// Installs the sink, which prints lines from the level `printed` up. Only the first call has an effect.
pub fn install(printed: Option<Level>) {
    INSTALLED.call_once(|| {
        // A test program may have installed its own subscriber, which then stays.
        let _ = tracing::subscriber::set_global_default(Sink { printed, spans: AtomicU64::new(1) });
    });
}

/// Runs a simulation whose log lines are dropped.
pub fn with_disabled_sink<T>(run: impl FnOnce() -> T) -> T {
    IS_DISABLED.set(true);
    let outcome = run();
    IS_DISABLED.set(false);
    outcome
}

/// The replicas that have fully truncated their logs on this thread since the last call. No response shows such a truncation,
/// so the history checker learns of it here, even with a disabled sink.
pub(crate) fn take_restarts() -> Vec<(MonoTime, RestartLine)> {
    RESTARTS.take()
}

#[derive(Default)]
pub(crate) struct RestartLine {
    /// The partition's name, such as `topic-0`.
    pub(crate) partition: String,
    pub(crate) at: i64,
    is_copy: bool,
}

impl Visit for RestartLine {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let text = format!("{value:?}");
        match field.name() {
            "partition" => self.partition = text,
            "at" => self.at = text.parse().expect("an offset"),
            "is_copy" => self.is_copy = text == "true",
            _ => {}
        }
    }
}

#[derive(Debug)]
struct Sink {
    printed: Option<Level>,
    spans: AtomicU64,
}

/// Message and fields of an event.
#[derive(Default)]
struct SimLogLine {
    message: String,
    fields: String,
}

impl Visit for SimLogLine {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

impl Subscriber for Sink {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.printed.unwrap_or(LEAST).max(LEAST) || metadata.name() == RESTART
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(self.spans.fetch_add(1, Ordering::Relaxed))
    }

    fn event(&self, event: &Event<'_>) {
        let level = event.metadata().level();
        if *level <= LEAST {
            // Each log line is also a point at which a simulated panic may happen.
            panic_point();
        }
        if event.metadata().name() == RESTART {
            let mut restart = RestartLine::default();
            event.record(&mut restart);
            // Ignore future replicas (KIP-113), because they get the producer state of the current replica.
            if !restart.is_copy {
                RESTARTS.with_borrow_mut(|all| all.push((here().1, restart)));
            }
        }
        if IS_DISABLED.get() {
            return;
        }
        let mut line = SimLogLine::default();
        event.record(&mut line);
        if self.printed.is_none_or(|printed| *level > printed) {
            return;
        }
        let (machine, now) = here();
        let machine = machine.map_or_else(|| "-".to_owned(), |index| (index + 1).to_string());
        let SimLogLine { message, fields } = line;
        eprintln!("{:>8} {machine} {level:<5} {message}{fields}", now.as_millis());
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
