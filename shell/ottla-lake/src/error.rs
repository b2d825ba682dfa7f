//! The reasons why a table pauses or stops.

use std::fmt;

use ottla_env::store::{StoreError, StoreFault};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LakeError {
    Cluster(ottla_client::Error),
    /// The text names the call and the object.
    Store(String, StoreError),
    Registry {
        cause: String,
        is_denied: bool,
    },
    /// Another writer has changed the table, so it must be loaded again.
    Overtaken,
    /// No topic matches this pattern.
    NoTopic(String),
    /// The table cannot go on. The text says what to do.
    Refused(String),
    /// The run has ended early, while the table waited for this reason.
    Unfinished(Option<String>),
}

pub(crate) type LakeResult<T = ()> = Result<T, LakeError>;

impl LakeError {
    /// Whether it may end without a person's help.
    pub(crate) fn is_outage(&self) -> bool {
        match self {
            Self::Cluster(error) => error.is_retriable(),
            Self::Store(_, error) => error.fault == StoreFault::Failed,
            Self::Registry { is_denied, .. } => !is_denied,
            _ => false,
        }
    }
}

impl From<ottla_client::Error> for LakeError {
    fn from(error: ottla_client::Error) -> LakeError {
        LakeError::Cluster(error)
    }
}

impl fmt::Display for LakeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(error) => error.fmt(f),
            Self::Store(doing, error) => write!(f, "cannot {doing}: {error}"),
            Self::Registry { cause, .. } => {
                write!(f, "a record seems to name a schema (--raw asks no registry): {cause}")
            }
            Self::Overtaken => f.write_str("another writer has changed the table"),
            Self::NoTopic(pattern) => write!(
                f,
                "no topic that you may describe matches {pattern:?}; a pattern is a regular expression, such as 'orders.*'"
            ),
            Self::Refused(text) => f.write_str(text),
            Self::Unfinished(None) => {
                f.write_str("the copy has not reached the end, and the next run continues it")
            }
            Self::Unfinished(Some(cause)) => write!(f, "{}: {cause}", Self::Unfinished(None)),
        }
    }
}

impl std::error::Error for LakeError {}
