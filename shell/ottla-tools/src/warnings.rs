//! Prints the warnings of the client's consumer on standard error, for the commands that have no log. They say that records were
//! skipped, lost or will be read again.

use std::fmt::{Debug, Write as _};

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::output;

/// Prints the warnings from now on, unless the process has a log.
pub(crate) fn show_consumer_warnings() {
    let _log_has_them = tracing::subscriber::set_global_default(ConsumerWarnings);
}

struct ConsumerWarnings;

impl Subscriber for ConsumerWarnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::WARN && metadata.target().starts_with("ottla_client::consumer")
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = "warning:".to_owned();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _memory_takes_all = match field.name() {
                "message" => write!(line, " {value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        output::eprint_line(&line);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
