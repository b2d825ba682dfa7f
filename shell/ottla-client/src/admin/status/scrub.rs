//! The state of a directory's scrubber and repairs. It travels in a tagged field of the directory in DescribeLogDirs.

use ottla_protocol::RawTaggedField;
use ottla_protocol::private_fields::ScrubCounts;

/// The damage that a node has found in one directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ScrubStatus {
    /// Ranges of offsets that are damaged now.
    pub damaged: u64,
    /// Ranges that are whole again, since the node's start.
    pub repairs: u64,
    /// Time since the scrubber has finished a round. `None` before the first.
    pub age_ms: Option<i64>,
}

impl ScrubStatus {
    pub(super) fn among(fields: &[RawTaggedField]) -> Option<ScrubStatus> {
        let ScrubCounts { damaged, repairs, age_ms } = ScrubCounts::among(fields)?;
        Some(ScrubStatus { damaged, repairs, age_ms: (age_ms >= 0).then_some(age_ms) })
    }
}
