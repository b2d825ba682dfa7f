//! The options that a seed chooses for the share group, and the settings that follow from them.

use std::time::Duration;

use ottla_env::sim::Random;

use super::{DEAD_LETTERS, DUE_HEADER, EXPIRY_HEADER};

#[derive(Debug, Clone, Copy, Default)]
pub(in super::super) struct QueueWork {
    pub(super) partitions: i32,
    pub(super) workers: u64,
    pub(super) lock_ms: u64,
    pub(super) delivery_limit: i16,
    /// Percentage of records that a worker does not accept.
    pub(super) failing_percent: u64,
    pub(super) begins_at_latest: bool,
    /// The topic for dead letters is missing until the faults have ended.
    pub(super) has_late_dead_letters: bool,
    /// The number of updates after which the share coordinator writes a snapshot record.
    pub(super) snapshot_updates: u64,
    /// This and the next fields configure Ottla's extensions of share groups. 0 turns an extension off.
    pub(super) backoff_ms: u64,
    pub(super) delay_ms: u64,
    pub(super) has_due_header: bool,
    pub(super) has_expiry_header: bool,
    pub(super) orders_by_key: bool,
}

/// Longest wait between two deliveries of a record.
const BACKOFF_MS_MAX: u64 = 2_000;

impl QueueWork {
    pub(in super::super) fn new(random: &mut Random) -> QueueWork {
        let has_extras = random.chance(60);
        let [backs_off, delays, has_due_header, has_expiry_header, orders_by_key] =
            [50, 20, 50, 30, 50].map(|percent| random.chance(percent) && has_extras);
        QueueWork {
            partitions: random.between(1, 3) as i32,
            workers: random.between(1, 4),
            lock_ms: [1_000, 2_500][random.index(2)],
            delivery_limit: [2, 4, 10][random.index(3)],
            failing_percent: [5, 25, 50][random.index(3)],
            begins_at_latest: random.chance(25),
            has_late_dead_letters: random.chance(20),
            snapshot_updates: [1, 7, 500][random.index(3)],
            backoff_ms: if backs_off { [100, 700][random.index(2)] } else { 0 },
            delay_ms: if delays { 800 } else { 0 },
            has_due_header,
            has_expiry_header,
            orders_by_key,
        }
    }

    pub(super) fn lock(self) -> Duration {
        Duration::from_millis(self.lock_ms)
    }

    /// The backoff before a record is delivered again, after the delivery with this delivery count has failed.
    pub(super) fn backoff(self, count: i16) -> Duration {
        Duration::from_millis((self.backoff_ms << (count - 1).clamp(0, 16)).min(BACKOFF_MS_MAX))
    }

    pub(in super::super) fn node_settings(self, brokers: usize) -> [(&'static str, String); 12] {
        [
            ("group.share.min.record.lock.duration.ms", 1_000),
            ("group.share.min.session.timeout.ms", 6_000),
            ("group.share.session.timeout.ms", 6_000),
            ("group.share.min.heartbeat.interval.ms", 500),
            ("group.share.heartbeat.interval.ms", 1_000),
            ("group.share.partition.max.record.locks", 100),
            ("share.coordinator.state.topic.num.partitions", 2),
            ("share.coordinator.state.topic.replication.factor", brokers.min(3) as u64),
            ("share.coordinator.state.topic.min.isr", brokers.min(2) as u64),
            ("share.coordinator.snapshot.update.records.per.snapshot", self.snapshot_updates),
            ("share.coordinator.state.topic.prune.interval.ms", 1_500),
            ("share.coordinator.cold.partition.snapshot.interval.ms", 4_000),
        ]
        .map(|(key, value)| (key, value.to_string()))
    }

    pub(super) fn group_settings(self) -> Vec<(&'static str, String)> {
        let header = |is_on: bool, name: &str| if is_on { name } else { "" }.to_owned();
        vec![
            ("share.record.lock.duration.ms", self.lock_ms.to_string()),
            ("share.delivery.count.limit", self.delivery_limit.to_string()),
            (
                "share.auto.offset.reset",
                if self.begins_at_latest { "latest" } else { "earliest" }.to_owned(),
            ),
            ("errors.deadletterqueue.topic.name", DEAD_LETTERS.to_owned()),
            ("errors.deadletterqueue.copy.record.enable", "true".to_owned()),
            ("ottla.share.retry.backoff.ms", self.backoff_ms.to_string()),
            ("ottla.share.retry.backoff.max.ms", BACKOFF_MS_MAX.to_string()),
            ("ottla.share.delay.ms", self.delay_ms.to_string()),
            ("ottla.share.delay.header", header(self.has_due_header, DUE_HEADER)),
            ("ottla.share.ttl.header", header(self.has_expiry_header, EXPIRY_HEADER)),
            ("ottla.share.order.by.key", self.orders_by_key.to_string()),
        ]
    }
}
