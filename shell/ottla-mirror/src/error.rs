//! The errors that end a copy session (one transactional producer), or the whole mirror.

use std::fmt;

use ottla_client::Error;

/// Why a mirror has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorError {
    Source(Error),
    Target(Error),
    /// A later instance has taken over this name.
    Replaced(String),
    /// A one-off mirror could not copy everything.
    Incomplete(String),
}

pub(crate) type MirrorResult<T = ()> = Result<T, MirrorError>;

impl MirrorError {
    /// The error of the source or target cluster, if one of them is the cause.
    pub fn cause(&self) -> Option<&Error> {
        match self {
            MirrorError::Source(error) | MirrorError::Target(error) => Some(error),
            MirrorError::Replaced(_) | MirrorError::Incomplete(_) => None,
        }
    }
}

impl fmt::Display for MirrorError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MirrorError::Source(error) => write!(f, "at the source: {error}"),
            MirrorError::Target(error) => write!(f, "at the target: {error}"),
            MirrorError::Replaced(name) => write!(
                f,
                "another instance of the mirror \"{name}\" has taken over; if both are meant to run, give them different names"
            ),
            MirrorError::Incomplete(reason) => write!(f, "the copy is not complete: {reason}"),
        }
    }
}

impl std::error::Error for MirrorError {}
