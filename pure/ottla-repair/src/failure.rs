//! The errors that prevent a data directory from being opened at startup.

use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_format::error::DiskError;

/// Why a data directory cannot be opened. `ottla-log` converts each variant to the `OpenError` of the same name, which has the
/// message.
#[derive(Debug)]
pub enum PlanFailure {
    /// The directory is not what the node expects. The operator must change something, and `what` says how.
    Foreign { path: PathBuf, what: String },
    /// The state of the files can only be explained by a loss of acknowledged records.
    Corrupt { path: PathBuf, what: String },
    /// The metadata log of the directory at `path` lacks these offsets. A voter must not forget records.
    MetadataMissing { path: PathBuf, offsets: Range<i64> },
    /// A later release wrote the file.
    Version { path: PathBuf, found: u16 },
    /// A segment cannot be read.
    Disk(DiskError),
}

impl From<DiskError> for PlanFailure {
    fn from(error: DiskError) -> PlanFailure {
        PlanFailure::Disk(error)
    }
}

pub(crate) fn refusal(path: &Path, what: impl Into<String>) -> PlanFailure {
    PlanFailure::Foreign { path: path.to_path_buf(), what: what.into() }
}
