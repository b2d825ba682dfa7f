//! The progress of a backup or restore, for display.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// Progress counters. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct BackupProgress(Arc<ProgressCounts>);

#[derive(Debug, Default)]
struct ProgressCounts {
    bytes: AtomicU64,
    done: AtomicU64,
    total: AtomicU64,
}

impl BackupProgress {
    /// The bytes that were copied or read so far.
    pub fn bytes(&self) -> u64 {
        self.0.bytes.load(Relaxed)
    }

    /// The finished part of the present step.
    pub fn percent(&self) -> u64 {
        let done = self.0.done.load(Relaxed);
        let total = self.0.total.load(Relaxed);
        done.saturating_mul(100).checked_div(total).unwrap_or(0).min(100)
    }

    /// Begins a step of this many offsets, bytes or restore points.
    pub(crate) fn begin(&self, total: u64) {
        self.0.done.store(0, Relaxed);
        self.0.total.store(total, Relaxed);
    }

    pub(crate) fn add(&self, bytes: u64, done: u64) {
        self.0.bytes.fetch_add(bytes, Relaxed);
        self.0.done.fetch_add(done, Relaxed);
    }
}
