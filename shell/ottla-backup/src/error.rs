//! The reasons why a backup or a restore fails.

use std::fmt;

use ottla_archive::point::StoredTopic;
use ottla_env::store::{StoreError, StoreFault};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupError {
    Cluster(ottla_client::Error),
    /// A call to the object store has failed. The text names the call and the object.
    Store(String, StoreError),
    /// An object of the backup is damaged or missing.
    Damaged(String),
    /// Another backup process has already written an object with the name of this pack or restore point.
    Overtaken,
    /// The cluster has changed while a restore point was taken.
    Unsettled(String),
    /// The backup has no such restore point or topic.
    NotFound(String),
    /// The backup has several topics with the requested name, so the user must choose one by its id.
    Ambiguous(Vec<StoredTopic>),
    /// The operation was refused. The text tells the user what to do instead.
    Refused(String),
}

/// The verb with which [`BackupError::Store`] names a write.
pub(crate) const WRITE: &str = "write";

pub(crate) type BackupResult<T = ()> = Result<T, BackupError>;

impl BackupError {
    /// Whether the store has not taken an object. Stores have no common error for being full, so any such failure may mean that.
    pub(crate) fn is_failed_write(&self) -> bool {
        matches!(self, BackupError::Store(doing, _) if doing.starts_with(WRITE))
    }

    pub fn store_fault(&self) -> Option<StoreFault> {
        match self {
            BackupError::Store(_, error) => Some(error.fault),
            _ => None,
        }
    }
}

impl From<ottla_client::Error> for BackupError {
    fn from(error: ottla_client::Error) -> BackupError {
        BackupError::Cluster(error)
    }
}

impl fmt::Display for BackupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BackupError::Cluster(error) => error.fmt(f),
            BackupError::Store(doing, error) => write!(f, "cannot {doing}: {error}"),
            BackupError::Overtaken => f.write_str("another backup is writing to this URL"),
            BackupError::Unsettled(reason) => write!(f, "cannot take a point: {reason}"),
            BackupError::Ambiguous(topics) => write!(
                f,
                "the backup has {} topics of this name, because it was deleted and created again; choose one with \
                 --topic-id, --point or --at",
                topics.len()
            ),
            BackupError::Damaged(text)
            | BackupError::NotFound(text)
            | BackupError::Refused(text) => f.write_str(text),
        }
    }
}

impl std::error::Error for BackupError {}
