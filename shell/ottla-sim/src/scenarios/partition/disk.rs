//! A replica's log. Unsynced entries may be lost in a crash, and the stored high watermark lags behind.

use ottla_judge::watch::LogEntry;
use ottla_replica::LogBounds;
use ottla_replica::follower::EpochEnd;

#[derive(Debug, Clone, Default)]
pub(super) struct ReplicaDisk {
    pub(super) entries: Vec<LogEntry>,
    /// All entries below this offset are on stable storage.
    pub(super) synced: i64,
    pub(super) high_watermark: i64,
    /// The stored high watermark, which a restart finds.
    pub(super) stored_high_watermark: i64,
}

impl ReplicaDisk {
    pub(super) fn end(&self) -> i64 {
        self.entries.len() as i64
    }

    pub(super) fn bounds(&self) -> LogBounds {
        LogBounds {
            log_start: 0,
            high_watermark: self.high_watermark,
            durable_end: self.synced,
            log_end: self.end(),
            last_epoch: self.entries.last().map_or(-1, |entry| entry.epoch),
        }
    }

    /// The newest epoch up to `epoch`, and the offset after its last record. For an epoch older than the log, the
    /// offset is the log's beginning, as in a log's epoch cache.
    pub(super) fn end_of(&self, epoch: i32) -> EpochEnd {
        if self.entries.is_empty() {
            return EpochEnd { epoch: -1, end_offset: -1 };
        }
        let after = self.entries.partition_point(|entry| entry.epoch <= epoch);
        let epoch = after.checked_sub(1).map_or(epoch, |last| self.entries[last].epoch);
        EpochEnd { epoch, end_offset: after as i64 }
    }

    pub(super) fn raise(&mut self, mark: i64) {
        self.high_watermark = self.high_watermark.max(mark.min(self.end()));
    }

    pub(super) fn truncate(&mut self, to: i64) {
        let to = to.clamp(0, self.end());
        self.entries.truncate(usize::try_from(to).unwrap_or(0));
        self.synced = self.synced.min(to);
        self.high_watermark = self.high_watermark.min(to);
        self.stored_high_watermark = self.stored_high_watermark.min(to);
    }

    /// Cuts the power: `survives` unsynced entries remain.
    pub(super) fn crash(&mut self, survives: i64) {
        let kept = (self.synced + survives).clamp(self.synced, self.end());
        self.truncate(kept);
        self.synced = kept;
        self.high_watermark = self.stored_high_watermark;
    }

    /// Kills the process. The machine goes on, so all written entries become durable.
    pub(super) fn kill(&mut self) {
        self.synced = self.end();
        self.high_watermark = self.stored_high_watermark;
    }
}
