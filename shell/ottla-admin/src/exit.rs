//! Exit codes. Scripts test for them, so their numbers must not change.

/// Result of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    Done = 0,
    Failed = 1,
    /// Wrong flags or arguments; clap exits with the same code.
    Usage = 2,
    CannotConnect = 3,
    Denied = 4,
    NotFound = 5,
    TimedOut = 6,
    /// `apply --exit-code` has found that the cluster differs from its file.
    Differs = 7,
    /// A bug in Ottla. Rust programs exit with this code after a panic.
    Panicked = 101,
    Interrupted = 130,
}
