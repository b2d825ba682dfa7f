//! The log levels that clients can read and change (KIP-412). The program that runs the node owns the logging, and implements this.

/// Kafka's levels, in the order of its error message.
pub(crate) const LOG_LEVELS: [&str; 6] = ["DEBUG", "ERROR", "FATAL", "INFO", "TRACE", "WARN"];

/// A log whose levels can be changed. Levels have Kafka's names, from `TRACE` to `FATAL`.
pub trait Loggers: Send + Sync {
    /// All loggers with their levels. One is named `root`.
    fn levels(&self) -> Vec<(&'static str, &'static str)>;

    /// Sets the level of one of these loggers. `None` undoes that.
    fn set_level(&self, logger: &'static str, level: Option<&'static str>);
}
