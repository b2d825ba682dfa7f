//! The hand-written methods of Ottla's own tagged fields, whose types are generated.

use std::cmp::Ordering;

use crate::private_fields::{JobStamp, QueueCounts};

/// Lets a report type that implements serde's traits be sent as JSON in a tagged field. The calling crate needs `serde_json`.
#[doc(hidden)]
#[macro_export]
macro_rules! json_field {
    ($report:ident in $field:ident) => {
        impl $report {
            /// Returns the tagged field with which a request asks for the report.
            pub fn question() -> $crate::RawTaggedField {
                $crate::private_fields::$field::question()
            }

            /// Whether a request with these fields asks for the report.
            pub fn is_asked(fields: &[$crate::RawTaggedField]) -> bool {
                $crate::private_fields::$field::is_asked(fields)
            }

            /// Encodes the report as a tagged field for the response.
            pub fn field(&self) -> $crate::RawTaggedField {
                $crate::private_fields::$field::field(serde_json::to_vec(self).unwrap_or_default())
            }

            /// Finds the report among the tagged fields of a response. `None` if it is missing or cannot be read.
            pub fn among(fields: &[$crate::RawTaggedField]) -> Option<Self> {
                serde_json::from_slice($crate::private_fields::$field::among(fields)?).ok()
            }
        }
    };
}

impl JobStamp {
    /// Compares two job stamps, which are positions in a log, by leader epoch and then by offset. `None` if one is missing, or if
    /// they have different topic ids and so belong to different logs.
    pub fn compare(one: Option<Self>, other: Option<Self>) -> Option<Ordering> {
        let (one, other) = one.zip(other).filter(|(one, other)| one.topic_id == other.topic_id)?;
        Some((one.leader_epoch, one.offset).cmp(&(other.leader_epoch, other.offset)))
    }
}

impl QueueCounts {
    /// The number of records that no share consumer can get yet.
    pub fn waiting(&self) -> u64 {
        self.delayed + self.backing_off + self.blocked
    }
}
