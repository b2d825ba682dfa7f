//! The flusher's periodic cleanup: applies retention, and expires idle producers and set-aside logs.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime};

use super::Flusher;
use crate::partition::PartitionLog;
use crate::registry::LogRegistry;
use crate::upkeep::aside_check::check_aside_logs;
use crate::upkeep::removal::expire_aside;

/// Interval of retention while the disk is short of space.
const SHORT_RETENTION_MS: u64 = 10_000;

impl<E: Env> Flusher<E> {
    /// Whether to flush and checkpoint early, because a log is growing at its `retention.bytes` limit.
    ///
    /// Expired segments are deleted only after a checkpoint. With the normal intervals, the log would exceed its limit by half a
    /// minute of records. So the flusher works more often, as long as its checkpoints are cheap.
    pub(super) fn is_at_size_limit(&self, now: MonoTime) -> bool {
        let flush_age = Duration::from_millis(self.volume.options.flush_age_ms);
        self.trimmed.is_some_and(|at| now.since(at) < flush_age)
            && self.checkpoint_timer.allows_early_checkpoint(now)
    }

    pub(super) fn retention(&mut self) {
        check_aside_logs(&self.volume);
        expire_aside(&self.volume, self.space.is_short());
        self.volume.save_losses();
        let held = std::mem::take(&mut *self.volume.cleaner.expired.lock());
        for partition in held.into_iter().filter_map(|number| self.registry.by_number(number)) {
            retain(&partition, self.volume.env.wall_ms());
        }
        let now = self.volume.env.now();
        for partition in self.grown.drain(..).filter_map(|number| self.registry.by_number(number)) {
            let before = partition.whole_start();
            retain(&partition, self.volume.env.wall_ms());
            if partition.whole_start() > before {
                self.trimmed = Some(now);
                self.has_expired_files = true;
            }
        }
        // Producers expire on their own timer. Retention runs often on a full disk, which is just when producers retry and need
        // their state.
        let every = Duration::from_millis(self.volume.options.producer_check_ms);
        if now.since(self.last_producer_check) >= every {
            self.last_producer_check = now;
            expire_producers(&self.registry, self.volume.env.wall_ms());
        }
        let every = self.volume.options.retention_check_ms;
        let every = if self.space.is_short() { every.min(SHORT_RETENTION_MS) } else { every };
        let every = Duration::from_millis(every);
        if now.since(self.last_retention) < every {
            return;
        }
        self.last_retention = now;
        run_retention(&self.registry, self.volume.env.wall_ms());
    }
}

/// Applies retention to all partitions.
pub(crate) fn run_retention<E: Env>(registry: &LogRegistry<E>, now_ms: i64) {
    for partition in registry.all() {
        retain(&partition, now_ms);
    }
}

/// Forgets the expired producers of all partitions.
pub(crate) fn expire_producers<E: Env>(registry: &LogRegistry<E>, now_ms: i64) {
    for partition in registry.all() {
        partition.expire_producers(now_ms);
    }
}

fn retain<E: Env>(partition: &Arc<PartitionLog<E>>, now_ms: i64) {
    if let Err(error) = partition.retain(now_ms) {
        tracing::warn!(partition = %partition.id(), %error, "retention failed; the next run retries it");
    }
}
