//! The settings of a share group that concern the leaders of its partitions.

/// The settings of one group. The default is Kafka's, with every addition of Ottla off.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueRules {
    pub lock_ms: i64,
    pub delivery_limit: i16,
    /// `share.partition.max.record.locks`: the maximum number of offsets in flight, counted from the start offset. If the group may
    /// deliver out of order, it limits the number of acquired records instead.
    pub locks_max: i64,
    pub may_renew: bool,
    pub has_dead_letters: bool,
    pub backoff: Option<RetryBackoff>,
    /// The time before which a record is not delivered. Its `after_ms` counts from the record's timestamp.
    pub delay: TimeRule,
    /// The topic's retention, if the group has delays. It would delete a record with a longer delay before its delivery.
    pub retention_ms: Option<i64>,
    /// The time at which a record expires, and is no longer delivered. Its `after_ms` counts from the end of the delay.
    pub time_to_live: TimeRule,
    pub orders_by_key: bool,
}

impl QueueRules {
    /// Whether the group may deliver out of order, because it uses back-off, delays, order by key or a time to live. Kafka's window
    /// of in-flight offsets does not apply then, because one waiting record would stop the whole partition.
    pub fn reorders(&self) -> bool {
        self.backoff.is_some() || self.scans() || self.time_to_live.is_on()
    }

    /// Whether the leader must read a record's key or headers before it can offer it.
    pub(crate) fn scans(&self) -> bool {
        self.orders_by_key || self.delay.is_on()
    }
}

impl Default for QueueRules {
    fn default() -> Self {
        Self {
            lock_ms: 30_000,
            delivery_limit: 5,
            locks_max: 2000,
            may_renew: true,
            has_dead_letters: false,
            backoff: None,
            delay: TimeRule::default(),
            retention_ms: None,
            time_to_live: TimeRule::default(),
            orders_by_key: false,
        }
    }
}

/// The pause between two deliveries of a record.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RetryBackoff {
    pub first_ms: i64,
    pub multiplier: f64,
    pub max_ms: i64,
}

impl RetryBackoff {
    pub(crate) fn after(self, deliveries: i16) -> i64 {
        let grown = (1..deliveries).fold(self.first_ms as f64, |pause, _| pause * self.multiplier);
        (grown as i64).min(self.max_ms)
    }
}

/// Computes a time for each record: from a header, or else as a fixed duration after a base time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TimeRule {
    /// The name of the record header whose value is the time, written as text.
    pub header: Option<String>,
    pub after_ms: Option<i64>,
}

impl TimeRule {
    pub fn is_on(&self) -> bool {
        self.header.is_some() || self.after_ms.is_some()
    }
}
