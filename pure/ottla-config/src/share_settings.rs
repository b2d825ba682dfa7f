//! The settings of one share group: the broker's limits for them, and the parsing of the isolation level and the offset reset
//! strategy.

use crate::keys::group_level::GroupConfig;
use crate::keys::share::ShareConfig;

/// The place where a share group begins to read a partition for which it has no start offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShareOffsetReset {
    Earliest,
    Latest,
    /// At the first record that is at most this old.
    ByDuration {
        ms: i64,
    },
}

impl GroupConfig {
    /// `share.isolation.level`
    pub fn share_reads_committed(&self) -> bool {
        self.share_isolation_level == "read_committed"
    }

    /// `share.auto.offset.reset`
    pub fn share_offset_reset(&self) -> ShareOffsetReset {
        let text = self.share_auto_offset_reset.to_ascii_lowercase();
        match text.strip_prefix("by_duration:") {
            Some(duration) => ShareOffsetReset::ByDuration { ms: duration_ms(duration) },
            None if text == "earliest" => ShareOffsetReset::Earliest,
            None => ShareOffsetReset::Latest,
        }
    }

    /// Clamps the values to the broker's limits. A limit may have changed after the value was set.
    pub(crate) fn within_share_limits(mut self, broker: &ShareConfig) -> Self {
        let values = [
            &mut self.share_session_timeout_ms,
            &mut self.share_heartbeat_interval_ms,
            &mut self.share_assignment_interval_ms,
            &mut self.share_record_lock_duration_ms,
            &mut self.share_delivery_count_limit,
            &mut self.share_partition_max_record_locks,
        ];
        for (value, (_, least, most)) in values.into_iter().zip(limits(broker)) {
            *value = (*value).min(most).max(least);
        }
        self
    }
}

/// Describes the error if a share group may not have this value.
pub(crate) fn fault(broker: &ShareConfig, name: &str, text: &str) -> Option<String> {
    if name == "errors.deadletterqueue.topic.name" && text.trim().starts_with("__") {
        return Some(format!("{name} must not begin with __: such names are for internal topics"));
    }
    let key = name.strip_prefix("share.")?;
    let value = text.trim().parse::<i32>().ok()?;
    let (_, least, most) = limits(broker).into_iter().find(|limits| limits.0 == key)?;
    if value < least {
        return Some(format!("{name} must be greater than or equal to group.share.min.{key}"));
    }
    (value > most).then(|| format!("{name} must be less than or equal to group.share.max.{key}"))
}

/// Group keys without `share.`, each with its least and greatest value.
fn limits(broker: &ShareConfig) -> [(&'static str, i32, i32); 6] {
    let b = broker;
    [
        ("session.timeout.ms", b.min_session_timeout_ms, b.max_session_timeout_ms),
        ("heartbeat.interval.ms", b.min_heartbeat_interval_ms, b.max_heartbeat_interval_ms),
        ("assignment.interval.ms", b.min_assignment_interval_ms, b.max_assignment_interval_ms),
        ("record.lock.duration.ms", b.min_record_lock_duration_ms, b.max_record_lock_duration_ms),
        ("delivery.count.limit", b.min_delivery_count_limit, b.max_delivery_count_limit),
        (
            "partition.max.record.locks",
            b.min_partition_max_record_locks,
            b.max_partition_max_record_locks,
        ),
    ]
}

/// The length of a valid ISO 8601 duration in lower case.
fn duration_ms(text: &str) -> i64 {
    let parts = text.split_inclusive(|c: char| c.is_ascii_alphabetic()).filter_map(|part| {
        let units = [('d', 86_400_000.0), ('h', 3_600_000.0), ('m', 60_000.0), ('s', 1000.0)];
        units
            .into_iter()
            .find_map(|(unit, ms)| Some(part.strip_suffix(unit)?.parse::<f64>().ok()? * ms))
    });
    parts.sum::<f64>().round() as i64
}
