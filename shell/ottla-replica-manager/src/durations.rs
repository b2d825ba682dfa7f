//! Converts settings to durations, and durations to text for operators.

use std::time::Duration;

/// Converts a setting to a duration. The configuration rejects negative values.
pub fn milliseconds(setting: i64) -> Duration {
    Duration::from_millis(u64::try_from(setting).unwrap_or(0))
}

/// An age in its most readable unit, such as `5 min`.
pub fn rough(age: Duration) -> String {
    match age.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}
