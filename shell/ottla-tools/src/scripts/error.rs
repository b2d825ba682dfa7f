//! The ways in which a script ends early.

use std::fmt;

use ottla_client::Error;
use ottla_env::os::Signal;

use crate::scripts::java;

/// Reason for the early end of a script. Kafka's tools exit with 1 after every kind of failure.
#[derive(Debug, PartialEq)]
pub(crate) enum ScriptError {
    /// The flags are wrong.
    Usage(String),
    Failed(String),
    /// The cluster rejected a request, or could not be reached.
    Client(Error),
    /// The error was already printed: exit with this code.
    Exit(u8),
}

pub(crate) type ScriptOutcome<T = ()> = Result<T, ScriptError>;

pub(crate) fn usage<T>(text: impl Into<String>) -> ScriptOutcome<T> {
    Err(ScriptError::Usage(text.into()))
}

pub(crate) fn fail<T>(text: impl Into<String>) -> ScriptOutcome<T> {
    Err(ScriptError::Failed(text.into()))
}

impl ScriptError {
    /// The text without the name of an exception.
    pub(crate) fn message(&self) -> String {
        match self {
            ScriptError::Client(error) => java::message(error),
            other => other.to_string(),
        }
    }

    /// Whether the work itself failed. Some of Kafka's scripts report only such errors on standard output.
    pub(crate) fn is_failure(&self) -> bool {
        matches!(self, ScriptError::Failed(_) | ScriptError::Client(_))
    }
}

impl fmt::Display for ScriptError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ScriptError::Usage(text) | ScriptError::Failed(text) => f.write_str(text),
            ScriptError::Client(error) => f.write_str(&java::exception(error)),
            ScriptError::Exit(code) => write!(f, "exit code {code}"),
        }
    }
}

impl From<Error> for ScriptError {
    fn from(error: Error) -> Self {
        ScriptError::Client(error)
    }
}

impl From<String> for ScriptError {
    fn from(text: String) -> Self {
        ScriptError::Failed(text)
    }
}

impl From<std::io::Error> for ScriptError {
    fn from(error: std::io::Error) -> Self {
        ScriptError::Failed(error.to_string())
    }
}

impl From<Signal> for ScriptError {
    fn from(signal: Signal) -> Self {
        ScriptError::Exit(if signal == Signal::Interrupt { 130 } else { 143 })
    }
}
