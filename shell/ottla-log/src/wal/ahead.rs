//! Writes records of the next step to their segments while the writer waits for a sync. The disk then always has work.
//!
//! This only saves time: the writer itself writes and syncs all that it refers to.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_env::Env;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Wal;
use super::large::large;

/// Signals between the writer and the task that works ahead of it.
#[derive(Default)]
pub(super) struct WorkAhead {
    /// The writer waits for a sync.
    is_syncing: AtomicBool,
    /// There is something to write, or the log has ended.
    pub(super) wake: Notify,
    /// Held while segments are written ahead. The writer waits for that instead of writing the same records to the log.
    pub(super) turn: Mutex<()>,
}

/// The time in which the writer waits for a sync.
pub(super) struct SyncTime<'a>(&'a WorkAhead);

impl WorkAhead {
    /// `has_runs` says whether closed runs wait for the next step.
    pub(super) fn begin_sync(&self, has_runs: impl FnOnce() -> bool) -> SyncTime<'_> {
        self.is_syncing.store(true, Ordering::Release);
        if has_runs() {
            self.wake.notify_one();
        }
        SyncTime(self)
    }

    /// Another run is ready for the next step.
    pub(super) fn note_run(&self) {
        if self.is_syncing.load(Ordering::Acquire) {
            self.wake.notify_one();
        }
    }
}

impl Drop for SyncTime<'_> {
    fn drop(&mut self) {
        self.0.is_syncing.store(false, Ordering::Release);
    }
}

impl<E: Env> Wal<E> {
    /// The loop of the thread that works ahead. Ends after [`Wal::close`] or when the log goes offline.
    pub(crate) async fn run_ahead(self: Arc<Self>) {
        while !self.is_closing() && !self.is_offline() {
            self.ahead.wake.notified().await;
            self.env.disk_pause().await;
            if self.ahead.is_syncing.load(Ordering::Acquire) {
                self.store_ahead();
            }
        }
    }

    fn store_ahead(&self) {
        let _turn = self.ahead.turn.lock();
        let is_large = |_, bytes| bytes >= self.stored_bytes_min;
        let partitions = large(self.staging.lock().queue(), is_large);
        for (_, partition) in partitions {
            match partition.store() {
                // The writer meets the same problem and deals with it.
                Err(error) if error.passes() => {}
                Err(error) => self.fail(&error),
                Ok(_) => {}
            }
        }
    }
}
