//! Avro's logical types for dates and times.

use super::model::AvroShape;
use crate::calendar::TimeKind;
use crate::error::PayloadError;

/// A number that counts days, or parts of a second.
#[derive(Clone, Copy)]
pub(super) struct AvroTime {
    pub(super) kind: TimeKind,
    pub(super) unit_nanos: i64,
}

impl AvroTime {
    /// Looks up a logical type by its name. `None` if it annotates the wrong Avro type, because the specification says to ignore it
    /// then.
    pub(super) fn of(logical_type: &str, shape: &AvroShape) -> Option<Self> {
        let (name, unit) = logical_type.rsplit_once('-').unwrap_or((logical_type, ""));
        let unit_nanos = match unit {
            "" if name == "date" => 86_400_000_000_000,
            "millis" => 1_000_000,
            "micros" => 1000,
            "nanos" => 1,
            _ => return None,
        };
        let kind = match (name, unit, shape) {
            ("date", "", AvroShape::Int) => TimeKind::Date,
            ("time", "millis", AvroShape::Int) | ("time", "micros", AvroShape::Long) => {
                TimeKind::TimeOfDay
            }
            ("timestamp", _, AvroShape::Long) => TimeKind::Instant,
            ("local-timestamp", _, AvroShape::Long) => TimeKind::LocalInstant,
            _ => return None,
        };
        Some(Self { kind, unit_nanos })
    }

    /// Parses a date or time into this type's number. It fails instead of rounding.
    pub(super) fn number(self, text: &str) -> Result<i64, PayloadError> {
        let unfit = |problem: &str| PayloadError::new(format_args!("{text:?} {problem}"));
        let nanos = self.kind.nanos(text).ok_or_else(|| {
            unfit(&format!("is not a number or a text such as \"{}\"", self.kind.example()))
        })?;
        let unit = i128::from(self.unit_nanos);
        if nanos % unit != 0 {
            return Err(unfit("has more digits of a second than the type keeps"));
        }
        (nanos / unit).try_into().map_err(|_| unfit("is outside the range of the type"))
    }
}
