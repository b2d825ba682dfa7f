//! Progress of one partition in the write-ahead log.
//!
//! A *position* (LSN) is a byte offset in the write-ahead log. A *direct append* writes records straight to their segment, and the
//! write-ahead log only gets a reference to them.

use std::collections::VecDeque;

use super::append_pattern::AppendPattern;
use crate::lazy::Lazy;
use crate::write::wal::{RunMark, WritebackMark};

/// The last entry of the partition, and its appends that are not durable yet.
pub(crate) struct WalProgress {
    /// The position after the last entry of this partition.
    pub(crate) applied_lsn: u64,
    /// The last run (set of entries for one WAL group) in which this partition has an entry; see [`crate::write::wal::Author`].
    pub(crate) run_mark: RunMark,
    pub(crate) writeback_mark: WritebackMark,
    /// The position after the last entry for a direct append, whose records are only in a segment.
    pub(crate) direct_append_lsn: u64,
    /// The position after the last entry that truncated the log, or that skipped more offsets than one segment can span.
    ///
    /// Until a checkpoint covers this position, direct appends are off and the write-ahead log gets all records. Recovery could not
    /// tell new records in the segments from truncated ones, nor find the segment after the skipped offsets.
    pub(crate) truncation_lsn: u64,
    /// For each append that is not durable yet: the position after it, the log end offset after it, and its size.
    appends: Lazy<VecDeque<(u64, i64, usize)>>,
    /// The size of these appends.
    pub(crate) pending_bytes: usize,
    pub(crate) pattern: AppendPattern,
}

impl WalProgress {
    pub(super) fn new() -> WalProgress {
        WalProgress {
            applied_lsn: 0,
            run_mark: RunMark::default(),
            writeback_mark: WritebackMark::default(),
            direct_append_lsn: 0,
            truncation_lsn: 0,
            appends: Lazy::new(),
            pending_bytes: 0,
            pattern: AppendPattern::new(),
        }
    }

    /// Adds an append that ends at position `lsn` and moved the log end offset to `log_end`.
    pub(crate) fn push(&mut self, lsn: u64, log_end: i64, bytes: usize) {
        self.appends.push_back((lsn, log_end, bytes));
        self.pending_bytes += bytes;
    }

    /// Removes appends up to position `lsn`, which are durable. Returns the log end offset after the last of them, or `None` if
    /// there are none.
    pub(crate) fn take_durable(&mut self, lsn: u64) -> Option<i64> {
        let mut durable_end = None;
        while let Some(&(position, end, bytes)) = self.appends.front()
            && position <= lsn
        {
            self.appends.pop_front();
            self.pending_bytes -= bytes;
            durable_end = Some(end);
        }
        durable_end
    }

    /// Lowers all log ends to at most `offset`.
    pub(super) fn truncate(&mut self, offset: i64) {
        let appends = self.appends.existing().into_iter().flatten();
        appends.for_each(|(_, end, _)| *end = (*end).min(offset));
    }

    pub(super) fn clear(&mut self) {
        self.pending_bytes = 0;
        self.appends.clear();
    }

    /// Frees the list's memory if it is empty.
    pub(crate) fn shrink(&mut self) {
        if self.appends.is_empty() {
            self.appends.clear();
        }
    }
}
