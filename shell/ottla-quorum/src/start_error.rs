//! The errors that keep a node from opening its metadata log at startup.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use ottla_env::Disk;
use ottla_log::error::DiskError;
use ottla_log::fault::METADATA_ADVICE;
use ottla_log::{LogError, OpenError, ReadError};
use ottla_protocol::records::BatchError;

/// The reason why this node cannot take part in the quorum. Each text says what to do next.
#[derive(Debug)]
pub enum RaftStartError {
    Log(LogError),
    Read(ReadError),
    Batch {
        offset: i64,
        error: BatchError,
    },
    /// A disk call failed. The data may be intact.
    Disk(OpenError),
    /// A file beside the log is damaged.
    File {
        path: PathBuf,
        what: String,
    },
    /// Records are missing between the latest snapshot and the start of the log.
    Gap {
        log_start: i64,
        snapshot_end: i64,
    },
    Stopped,
}

impl fmt::Display for RaftStartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(error) => write!(f, "cannot open the metadata log: {error}"),
            Self::Read(error) if self.is_damage() => {
                write!(f, "cannot read the metadata log: {error}. {METADATA_ADVICE}")
            }
            Self::Read(error) => write!(f, "cannot read the metadata log: {error}"),
            Self::Batch { offset, error } => {
                write!(
                    f,
                    "the metadata log is damaged at offset {offset}: {error}. {METADATA_ADVICE}"
                )
            }
            Self::Disk(error) => error.fmt(f),
            Self::File { path, what } => write!(
                f,
                "{}: {what}. This node may not vote without the file. {METADATA_ADVICE}",
                path.display()
            ),
            Self::Gap { log_start, snapshot_end } => write!(
                f,
                "the metadata log begins at offset {log_start}, but its latest snapshot ends at {snapshot_end}: \
                 the records in between are missing. {METADATA_ADVICE}"
            ),
            Self::Stopped => f.write_str("this node was stopped during its start"),
        }
    }
}

impl std::error::Error for RaftStartError {}

impl RaftStartError {
    /// Whether the metadata on this disk is damaged, so that another attempt would fail too.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Read(ReadError::Corrupt { .. } | ReadError::Io { is_damage: true, .. })
                | Self::Batch { .. }
                | Self::File { .. }
                | Self::Gap { .. }
        )
    }

    /// Adds advice for the operator to a disk error; see [`OpenError::advised`].
    pub fn advised<D: Disk>(self, disk: &D) -> Self {
        match self {
            Self::Disk(error) => Self::Disk(error.advised(disk)),
            other => other,
        }
    }
}

impl From<LogError> for RaftStartError {
    fn from(error: LogError) -> Self {
        Self::Log(error)
    }
}

pub(crate) fn file_error(path: &Path, error: &io::Error) -> RaftStartError {
    let copy = match error.raw_os_error() {
        Some(number) => io::Error::from_raw_os_error(number),
        None => io::Error::new(error.kind(), error.to_string()),
    };
    RaftStartError::Disk(DiskError::at("use", path)(copy).into())
}
