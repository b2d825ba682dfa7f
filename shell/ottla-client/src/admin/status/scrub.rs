//! The state of a log directory's scrubber (the background check for corruption) and of its repairs. It is sent in a tagged field
//! of the directory in DescribeLogDirs.

use ottla_protocol::RawTaggedField;
use ottla_protocol::private_fields::ScrubCounts;

/// The damage that a node has found in one directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ScrubStatus {
    /// Ranges of offsets that are damaged now.
    pub damaged: u64,
    /// The number of ranges that were repaired since the node started.
    pub repairs: u64,
    /// Time since the scrubber last finished checking the whole directory. `None` before its first pass.
    pub age_ms: Option<i64>,
}

impl ScrubStatus {
    pub(super) fn among(fields: &[RawTaggedField]) -> Option<ScrubStatus> {
        let ScrubCounts { damaged, repairs, age_ms } = ScrubCounts::among(fields)?;
        Some(ScrubStatus { damaged, repairs, age_ms: (age_ms >= 0).then_some(age_ms) })
    }
}
