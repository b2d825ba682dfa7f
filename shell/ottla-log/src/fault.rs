//! Errors of data directories and partitions, with one enum for each operation. The broker decides what a client gets;
//! `kafka_code` has the usual error code.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_env::Disk;
use ottla_protocol::ErrorCode;
use ottla_repair::failure::PlanFailure;

use crate::error::DiskError;
use crate::producers::SequenceError;
use crate::validate::{RecordError, Rejection};

/// The directory is offline, because a write or sync failed and its bytes may be lost. This is final: no record is
/// accepted or acknowledged after it. The text says what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failed(pub Arc<str>);

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the log directory is offline: {}", self.0)
    }
}

impl std::error::Error for Failed {}

/// Why an append failed. The log is unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AppendError {
    /// The batches are rejected. This has the error for the produce response, and lists the invalid records if single records are
    /// the cause.
    Refused {
        code: ErrorCode,
        message: String,
        record_errors: Vec<RecordError>,
    },
    /// The staging buffers or the write-ahead log have no room. Wait for `DataDir::wait_for_space`, then retry.
    Busy,
    /// The partition was deleted.
    Deleted,
    Failed(Failed),
}

impl AppendError {
    /// The usual error code for clients.
    pub fn kafka_code(&self) -> ErrorCode {
        match self {
            AppendError::Refused { code, .. } => *code,
            AppendError::Busy | AppendError::Failed(_) => ErrorCode::KafkaStorageError,
            AppendError::Deleted => ErrorCode::UnknownTopicOrPartition,
        }
    }
}

impl fmt::Display for AppendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AppendError::Refused { message, .. } => f.write_str(message),
            AppendError::Busy => f.write_str("the write-ahead log has no room now; retry later"),
            AppendError::Deleted => f.write_str("the partition was deleted"),
            AppendError::Failed(failed) => failed.fmt(f),
        }
    }
}

impl std::error::Error for AppendError {}

/// Why a read failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadError {
    /// The offset is below the local log start offset, or above the log end offset.
    OffsetOutOfRange { local_log_start: i64, log_end: i64 },
    /// The bytes on disk are damaged. They are never returned.
    Corrupt { path: PathBuf, what: String },
    /// An error of the disk. `is_damage` means that retries have failed too, and the log has marked the records as damaged.
    Io { path: PathBuf, what: String, is_damage: bool },
    /// The partition was deleted.
    Deleted,
}

impl ReadError {
    /// The usual error code for clients.
    pub fn kafka_code(&self) -> ErrorCode {
        match self {
            ReadError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            ReadError::Corrupt { .. } => ErrorCode::CorruptMessage,
            ReadError::Io { .. } => ErrorCode::KafkaStorageError,
            ReadError::Deleted => ErrorCode::UnknownTopicOrPartition,
        }
    }
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReadError::OffsetOutOfRange { local_log_start, log_end } => {
                write!(
                    f,
                    "the offset is not between the log start {local_log_start} and the log end {log_end}"
                )
            }
            ReadError::Corrupt { path, what } => {
                write!(f, "{} is corrupt: {what}", path.display())
            }
            ReadError::Io { path, what, .. } => {
                write!(f, "cannot read {}: {what}", path.display())
            }
            ReadError::Deleted => f.write_str("the partition was deleted"),
        }
    }
}

impl std::error::Error for ReadError {}

/// Why a step of a repair or of the scrubber has failed. The failed step has not damaged or removed any record.
#[derive(Debug)]
pub enum RepairError {
    /// The log has changed, or is about to change. Start the repair again soon.
    Outdated,
    /// The other replica stores these records in different batches. They cannot be written over the damaged bytes, so whole
    /// segments must be fetched.
    Differs,
    /// The other replica cannot help, for this reason.
    Unfit(&'static str),
    /// The segment has damaged records whose loss the operator has not accepted.
    Unaccepted,
    /// The disk has no room for a segment of this size.
    NoRoom(u64),
    Disk(DiskError),
}

impl fmt::Display for RepairError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RepairError::Outdated => f.write_str("the log has changed meanwhile"),
            RepairError::Differs => f.write_str("it has these records in other batches"),
            RepairError::Unfit(why) => f.write_str(why),
            RepairError::Unaccepted => {
                f.write_str("the segment has further damage, which is not accepted")
            }
            RepairError::NoRoom(bytes) => {
                write!(f, "the disk has no room for a new segment of {bytes} bytes")
            }
            RepairError::Disk(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for RepairError {}

impl From<DiskError> for RepairError {
    fn from(error: DiskError) -> RepairError {
        RepairError::Disk(error)
    }
}

/// Why a partition could not be created, changed or deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogError {
    /// The operation is rejected for this partition.
    Refused {
        code: ErrorCode,
        message: String,
    },
    /// See [`AppendError::Busy`].
    Busy,
    Failed(Failed),
    Read(ReadError),
}

impl LogError {
    /// The usual error code for clients.
    pub fn kafka_code(&self) -> ErrorCode {
        match self {
            LogError::Refused { code, .. } => *code,
            LogError::Busy | LogError::Failed(_) => ErrorCode::KafkaStorageError,
            LogError::Read(error) => error.kafka_code(),
        }
    }
}

impl fmt::Display for LogError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LogError::Refused { message, .. } => f.write_str(message),
            LogError::Busy => AppendError::Busy.fmt(f),
            LogError::Failed(failed) => failed.fmt(f),
            LogError::Read(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for LogError {}

impl From<Failed> for LogError {
    fn from(failed: Failed) -> LogError {
        LogError::Failed(failed)
    }
}

impl From<Rejection> for AppendError {
    fn from(rejection: Rejection) -> AppendError {
        let Rejection { code, message, record_errors } = rejection;
        AppendError::Refused { code, message, record_errors }
    }
}

impl From<SequenceError> for AppendError {
    fn from(error: SequenceError) -> AppendError {
        let SequenceError { code, message } = error;
        AppendError::Refused { code, message, record_errors: Vec::new() }
    }
}

impl From<Failed> for AppendError {
    fn from(failed: Failed) -> AppendError {
        AppendError::Failed(failed)
    }
}

/// Why a data directory was not opened. Each text says what to do next.
#[derive(Debug)]
pub enum OpenError {
    /// Another process uses it.
    Locked { path: PathBuf },
    /// It belongs to another node or cluster.
    Foreign { path: PathBuf, what: String },
    /// Its files contradict each other in a way that means acknowledged records were lost.
    Corrupt { path: PathBuf, what: String },
    /// Segments of its metadata log are missing. The node must not start, because a voter must not forget records that it has
    /// acknowledged.
    MetadataMissing { path: PathBuf, offsets: std::ops::Range<i64> },
    /// A later release wrote it.
    Version { path: PathBuf, found: u16 },
    /// An error of the disk. The data may be intact.
    Disk {
        error: DiskError,
        /// How to solve the problem, if the environment has a hint for this error.
        advice: Option<String>,
    },
    /// A partition also exists in another directory of the node, and cannot be set aside.
    Duplicate { path: PathBuf, what: String },
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Locked { path } => {
                let path = path.display();
                write!(
                    f,
                    "{path} is in use by another process; stop it or choose another directory"
                )
            }
            OpenError::Foreign { path, what } => write!(f, "{}: {what}", path.display()),
            OpenError::Corrupt { path, what } => write!(
                f,
                "{} is corrupt: {what}. Opening it could lose acknowledged records. Restore it from a backup; the files in \
                 wal and ottla.checkpoint only with their whole directory. If other replicas have all its records, you can \
                 instead move it away and restart the node",
                path.display()
            ),
            OpenError::MetadataMissing { path, offsets } => write!(
                f,
                "{}: the metadata log lacks the files of the offsets {} to {}. {METADATA_ADVICE}",
                path.display(),
                offsets.start,
                offsets.end - 1
            ),
            OpenError::Version { path, found } => write!(
                f,
                "{} has format version {found}, which this release does not know; use a later release",
                path.display()
            ),
            OpenError::Disk { error, advice } => {
                write!(f, "{error}")?;
                let advice = advice.iter();
                advice
                    .into_iter()
                    .try_for_each(|advice| write!(f, ". The data is not the cause: {advice}"))
            }
            OpenError::Duplicate { path, what } => {
                write!(f, "{}: {what}; remove that cause and restart the node", path.display())
            }
        }
    }
}

impl std::error::Error for OpenError {}

impl OpenError {
    /// Whether the directory's disk is the cause. A lack of file descriptors or memory says nothing about the disk, so it must not
    /// take the directory offline for the whole run.
    pub(crate) fn is_disk_failure(&self) -> bool {
        let OpenError::Disk { error, .. } = self else { return false };
        !error.wants_descriptors() && error.source.kind() != std::io::ErrorKind::OutOfMemory
    }

    /// Adds a hint on how to solve a disk error, if the environment has one.
    #[must_use]
    pub fn advised<D: Disk>(self, disk: &D) -> OpenError {
        match self {
            OpenError::Disk { error, advice: None } => {
                let advice = disk.advice(&error.path, &error.source);
                OpenError::Disk { error, advice }
            }
            other => other,
        }
    }
}

impl From<PlanFailure> for OpenError {
    fn from(failure: PlanFailure) -> OpenError {
        match failure {
            PlanFailure::Foreign { path, what } => OpenError::Foreign { path, what },
            PlanFailure::Corrupt { path, what } => OpenError::Corrupt { path, what },
            PlanFailure::MetadataMissing { path, offsets } => {
                OpenError::MetadataMissing { path, offsets }
            }
            PlanFailure::Version { path, found } => OpenError::Version { path, found },
            PlanFailure::Disk(error) => error.into(),
        }
    }
}

impl From<DiskError> for OpenError {
    /// An error about the content or length of a file means that the file is corrupt. Other errors say nothing about the data.
    fn from(error: DiskError) -> OpenError {
        match error.source.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                OpenError::Corrupt { path: error.path, what: error.source.to_string() }
            }
            _ => OpenError::Disk { error, advice: None },
        }
    }
}

/// Advice for a node whose metadata log is damaged. It must not suggest an empty directory, because the partitions would be lost
/// too.
pub const METADATA_ADVICE: &str = "Keep the data directory. If other controllers have the metadata, run `ottla storage accept \
    --metadata`; otherwise see \"A node that refuses to start\" in the guide to recovery";
