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

    /// Rejects a number that most likely has another unit, such as seconds in a field of milliseconds. It would be stored as a time in
    /// 1970, or thousands of years ahead. Placeholders such as 0, 1 and the largest long pass.
    pub(super) fn check_unit(self, number: i64) -> Result<(), PayloadError> {
        /// The years 1973 to 2100.
        const USUAL_MS: std::ops::Range<i128> = 100_000_000_000..4_102_444_800_000;
        const YEAR_10000_MS: i128 = 253_402_300_800_000;
        /// The years 2000 to 2029, as a spreadsheet counts their days from 1900.
        const SPREADSHEET_DAYS: std::ops::Range<i64> = 36_526..47_481;
        const PLACEHOLDER_MAX: i64 = 10_000;
        let ms = i128::from(number) * i128::from(self.unit_nanos) / 1_000_000;
        let has_other_unit = match self.kind {
            TimeKind::TimeOfDay => false,
            TimeKind::Date => {
                SPREADSHEET_DAYS.contains(&number)
                    || ms >= YEAR_10000_MS && number < i32::MAX.into()
            }
            _ if ms < USUAL_MS.start => number > PLACEHOLDER_MAX,
            _ => {
                ms >= YEAR_10000_MS
                    && [1000, 1_000_000].iter().any(|factor| USUAL_MS.contains(&(ms / factor)))
            }
        };
        if !has_other_unit {
            return Ok(());
        }
        let unit = match self.unit_nanos {
            1 => "nanoseconds",
            1000 => "microseconds",
            1_000_000 => "milliseconds",
            _ => "days",
        };
        Err(PayloadError::new(format_args!(
            "{number} does not seem to count {unit} since 1970; write a text such as \"{}\", or keep the number with `produce --json-style standard`",
            self.kind.example()
        )))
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
