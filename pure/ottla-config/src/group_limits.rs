//! Limits that a broker sets for the intervals and timeouts of its groups.

use crate::keys::group::GroupCoordinatorConfig;
use crate::keys::group_level::GroupConfig;

/// A group key and its limits, with the broker keys that set them.
struct GroupLimits {
    name: &'static str,
    least: (&'static str, i32),
    most: (&'static str, i32),
}

fn limits(broker: &GroupCoordinatorConfig) -> [GroupLimits; 3] {
    [
        GroupLimits {
            name: "consumer.session.timeout.ms",
            least: (
                "group.consumer.min.session.timeout.ms",
                broker.consumer_min_session_timeout_ms,
            ),
            most: ("group.consumer.max.session.timeout.ms", broker.consumer_max_session_timeout_ms),
        },
        GroupLimits {
            name: "consumer.heartbeat.interval.ms",
            least: (
                "group.consumer.min.heartbeat.interval.ms",
                broker.consumer_min_heartbeat_interval_ms,
            ),
            most: (
                "group.consumer.max.heartbeat.interval.ms",
                broker.consumer_max_heartbeat_interval_ms,
            ),
        },
        GroupLimits {
            name: "consumer.assignment.interval.ms",
            least: (
                "group.consumer.min.assignment.interval.ms",
                broker.consumer_min_assignment_interval_ms,
            ),
            most: (
                "group.consumer.max.assignment.interval.ms",
                broker.consumer_max_assignment_interval_ms,
            ),
        },
    ]
}

/// Describes the error if a group's own value is outside the broker's limits.
pub(crate) fn outside(broker: &GroupCoordinatorConfig, name: &str, value: i64) -> Option<String> {
    let limits = limits(broker).into_iter().find(|limits| limits.name == name)?;
    if value < i64::from(limits.least.1) {
        return Some(format!("{name} must be greater than or equal to {}", limits.least.0));
    }
    let above = value > i64::from(limits.most.1);
    above.then(|| format!("{name} must be less than or equal to {}", limits.most.0))
}

impl GroupConfig {
    /// Clamps the values to the broker's limits. A limit may have changed after the value was set.
    pub(crate) fn within(mut self, broker: &GroupCoordinatorConfig) -> Self {
        let [session, heartbeat, assignment] = limits(broker);
        let pull = |value: i32, limits: &GroupLimits| value.min(limits.most.1).max(limits.least.1);
        self.consumer_session_timeout_ms = pull(self.consumer_session_timeout_ms, &session);
        self.consumer_heartbeat_interval_ms = pull(self.consumer_heartbeat_interval_ms, &heartbeat);
        self.consumer_assignment_interval_ms =
            pull(self.consumer_assignment_interval_ms, &assignment);
        self
    }
}
