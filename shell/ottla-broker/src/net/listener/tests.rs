//! Tests the conversion of `connections.max.idle.ms`.

use std::time::Duration;

use super::{NEVER, idle_max};

/// Goal: a negative idle time means no limit, and no idle time overflows the clock.
#[test]
fn idle_times_are_bounded() {
    assert_eq!(idle_max(-1), NEVER);
    assert_eq!(idle_max(i64::MAX), NEVER);
    assert_eq!(idle_max(600_000), Duration::from_secs(600));
}
