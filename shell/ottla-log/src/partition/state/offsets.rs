//! Offsets of one log.

/// `local_log_start <= high_watermark <= log_end`, `flushed_end <= log_end` and `durable_end <= log_end`:
/// [`LogOffsets::check`] asserts it after changes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogOffsets {
    pub(crate) local_log_start: i64,
    pub(crate) high_watermark: i64,
    /// The offset of the next record.
    pub(crate) log_end: i64,
    /// All records below are in segments.
    pub(crate) flushed_end: i64,
    /// All records below are durable.
    pub(crate) durable_end: i64,
}

impl LogOffsets {
    /// A log without records, whose next one gets `offset`.
    pub(super) fn empty_at(offset: i64) -> LogOffsets {
        LogOffsets {
            local_log_start: offset,
            high_watermark: offset,
            log_end: offset,
            flushed_end: offset,
            durable_end: offset,
        }
    }

    /// Moves the high watermark forward, at most to the log end offset. Returns whether it moved.
    pub(super) fn raise_high_watermark(&mut self, offset: i64) -> bool {
        let target = offset.min(self.log_end);
        let moved = target > self.high_watermark;
        if moved {
            self.high_watermark = target;
        }
        moved
    }

    /// Moves the local log start offset forward, and the high watermark with it.
    pub(super) fn raise_local_log_start(&mut self, offset: i64) {
        self.local_log_start = offset;
        self.high_watermark = self.high_watermark.max(offset);
        self.check();
    }

    /// Moves the log end offset back to `offset`, and the other offsets at most to it.
    pub(super) fn truncate(&mut self, offset: i64) {
        self.log_end = offset;
        self.durable_end = self.durable_end.min(offset);
        self.high_watermark = self.high_watermark.min(offset);
        self.local_log_start = self.local_log_start.min(offset);
        self.flushed_end = self.flushed_end.min(offset);
    }

    /// # Panics
    /// If the offsets contradict each other.
    pub(crate) fn check(&self) {
        assert!(self.local_log_start <= self.high_watermark, "local log start <= high watermark");
        assert!(self.high_watermark <= self.log_end, "high watermark <= log end");
        assert!(self.flushed_end <= self.log_end, "flushed end <= log end");
        assert!(self.durable_end <= self.log_end, "durable end <= log end");
    }
}
