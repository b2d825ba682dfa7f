//! Converts settings to durations, and durations to text for operators.

use std::time::Duration;

use ottla_config::BrokerConfig;

/// Converts a setting to a duration. The configuration rejects negative values.
pub fn milliseconds(setting: i64) -> Duration {
    Duration::from_millis(u64::try_from(setting).unwrap_or(0))
}

/// How often both sides of a fetch session check its idle partitions, for the changes that nothing reports. The leader's check also
/// renews the time at which a follower was last caught up, so the interval is a small part of `replica.lag.time.max.ms`.
pub fn idle_check_interval(config: &BrokerConfig) -> Duration {
    const CHECKS_PER_LAG_TIME: i64 = 30;
    const INTERVAL_MAX: Duration = Duration::from_secs(1);
    milliseconds(config.replication.replica_lag_time_max_ms / CHECKS_PER_LAG_TIME).min(INTERVAL_MAX)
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
