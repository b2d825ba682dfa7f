//! Limits that a broker sets for the settings of its streams groups.

use std::collections::BTreeSet;

use crate::keys::group_level::GroupConfig;
use crate::keys::streams::{ASSIGNOR, StreamsConfig};
use crate::list;

/// Returns an error message if a streams group may not set this key to this value.
pub(crate) fn fault(broker: &StreamsConfig, name: &str, text: &str) -> Option<String> {
    let setting = name.strip_prefix("streams.")?;
    let (least, most) = match setting {
        "assignor.name" if text.trim() != ASSIGNOR => {
            return Some(format!(
                "{name} '{text}' is not a registered task assignor. Registered assignors are: \
                 [{ASSIGNOR}]."
            ));
        }
        "rack.aware.assignment.tags" => {
            let mut seen = BTreeSet::new();
            let is_unique = list::elements(text).into_iter().all(|tag| seen.insert(tag));
            return (!is_unique).then(|| format!("{name} must not contain duplicate tag keys."));
        }
        "assignment.interval.ms" => {
            (broker.min_assignment_interval_ms, broker.max_assignment_interval_ms)
        }
        "heartbeat.interval.ms" => {
            (broker.min_heartbeat_interval_ms, broker.max_heartbeat_interval_ms)
        }
        "session.timeout.ms" => (broker.min_session_timeout_ms, broker.max_session_timeout_ms),
        "task.offset.interval.ms" => (broker.min_task_offset_interval_ms, i32::MAX),
        "num.standby.replicas" => (0, broker.max_standby_replicas),
        "num.warmup.replicas" => (0, broker.max_warmup_replicas),
        _ => return None,
    };
    let value = text.trim().parse::<i32>().ok()?;
    let setting = setting.trim_start_matches("num.");
    if value < least {
        return Some(format!(
            "{name} must be greater than or equal to group.streams.min.{setting}"
        ));
    }
    (value > most)
        .then(|| format!("{name} must be less than or equal to group.streams.max.{setting}"))
}

impl GroupConfig {
    /// Clamps the values to the broker's limits. A limit may have changed after the value was set. The broker's own defaults need
    /// not be within them.
    pub(crate) fn within_streams_limits(mut self, broker: &StreamsConfig, defaults: &Self) -> Self {
        let pull = |value: &mut i32, default: i32, least: i32, most: i32| {
            *value = (*value).min(most.max(default)).max(least.min(default));
        };
        pull(
            &mut self.streams_assignment_interval_ms,
            defaults.streams_assignment_interval_ms,
            broker.min_assignment_interval_ms,
            broker.max_assignment_interval_ms,
        );
        pull(
            &mut self.streams_heartbeat_interval_ms,
            broker.heartbeat_interval_ms,
            broker.min_heartbeat_interval_ms,
            broker.max_heartbeat_interval_ms,
        );
        pull(
            &mut self.streams_session_timeout_ms,
            broker.session_timeout_ms,
            broker.min_session_timeout_ms,
            broker.max_session_timeout_ms,
        );
        pull(
            &mut self.streams_task_offset_interval_ms,
            defaults.streams_task_offset_interval_ms,
            broker.min_task_offset_interval_ms,
            i32::MAX,
        );
        pull(
            &mut self.streams_num_standby_replicas,
            defaults.streams_num_standby_replicas,
            0,
            broker.max_standby_replicas,
        );
        self
    }
}
