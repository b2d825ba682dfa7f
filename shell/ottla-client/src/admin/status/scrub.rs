//! The state of a directory's scrubber and repairs. It travels in a tagged field of the directory in DescribeLogDirs.

use ottla_protocol::RawTaggedField;

/// Far above the tags that Kafka gives out.
const TAG: u32 = 10_000;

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
    #[doc(hidden)]
    pub fn field(damaged: usize, repairs: u64, age_ms: Option<i64>) -> RawTaggedField {
        RawTaggedField {
            tag: TAG,
            data: format!("{damaged} {repairs} {}", age_ms.unwrap_or(-1)).into(),
        }
    }

    /// Later releases may add numbers.
    pub(super) fn among(fields: &[RawTaggedField]) -> Option<ScrubStatus> {
        let text = std::str::from_utf8(&fields.iter().find(|field| field.tag == TAG)?.data).ok()?;
        let [damaged, repairs, age_ms, ..] = text.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let age_ms = Some(age_ms.parse().ok()?).filter(|age_ms| *age_ms >= 0);
        Some(ScrubStatus { damaged: damaged.parse().ok()?, repairs: repairs.parse().ok()?, age_ms })
    }
}
