//! How a write-ahead log ends: closed cleanly, abandoned, or offline after a disk error.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_env::Env;
use ottla_plant::{Plant, planted};

use super::Wal;
use crate::error::DiskError;
use crate::fault::Failed;

/// A clean shutdown first seals the log, then closes it. A disk error takes it offline at once.
#[derive(Default)]
pub(super) struct WalLifecycle {
    /// The log accepts no new entries.
    sealed: AtomicBool,
    /// The writer ends once it has written all entries.
    closing: AtomicBool,
    /// The log neither accepts nor acknowledges entries. This is final.
    offline: AtomicBool,
    /// The disk error that took the directory offline. Set once.
    pub(super) failed: OnceLock<Failed>,
}

impl<E: Env> Wal<E> {
    /// Takes the directory offline after a disk error. Only the first call logs the error.
    pub(crate) fn fail(&self, error: &DiskError) {
        self.fail_with(&format!(
            "{error}; check the disk, then restart the node: if the disk can still be read, all acknowledged records \
             are there"
        ));
    }

    /// Takes the directory offline for a reason.
    pub(crate) fn fail_with(&self, reason: &str) {
        if self.lifecycle.failed.set(Failed(reason.into())).is_err() {
            return;
        }
        self.abandon();
        tracing::error!(reason, "the log directory is offline");
    }

    /// Refuses new entries from here on.
    pub(crate) fn seal(&self) {
        self.lifecycle.sealed.store(true, Ordering::Release);
        self.admission.space_freed.notify_waiters();
        self.flush_wanted.notify_one();
    }

    /// Ends the writer once all entries are written.
    pub(crate) fn close(&self) {
        self.lifecycle.closing.store(true, Ordering::Release);
        self.writer.retry.notify_one();
        self.writer.wake.notify_one();
        self.workers.stop();
        self.flush_wanted.notify_one();
    }

    /// Ends the writer and the flusher at once. Logs nothing.
    pub(crate) fn abandon(&self) {
        self.lifecycle.offline.store(true, Ordering::SeqCst);
        self.waiters.wake_to(u64::MAX);
        self.admission.wake_all();
        self.flush_wanted.notify_one();
        self.writer.wake.notify_one();
        self.writer.retry.notify_one();
        self.workers.stop();
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.lifecycle.sealed.load(Ordering::Acquire)
    }

    pub(super) fn is_closing(&self) -> bool {
        self.lifecycle.closing.load(Ordering::Acquire)
    }

    pub(super) fn is_offline(&self) -> bool {
        self.lifecycle.offline.load(Ordering::Acquire)
    }

    /// # Errors
    /// If the log has ended; see [`Wal::has_ended`].
    pub(crate) fn check(&self) -> Result<(), Failed> {
        if self.has_ended() { Err(self.failure()) } else { Ok(()) }
    }

    /// Whether the log is offline. A failed node takes it offline too, because its memory cannot be trusted. Do not
    /// call this under the waiters' lock: it may wake them.
    pub(super) fn has_ended(&self) -> bool {
        let has_failed = self.env.is_node_failed() && !planted(Plant::AcknowledgedAfterPanic);
        if !self.is_offline() && has_failed {
            self.abandon();
        }
        self.is_offline()
    }

    /// Why the log has ended.
    pub(crate) fn failure(&self) -> Failed {
        let why = if self.env.is_node_failed() { "the node has failed" } else { "it was closed" };
        self.lifecycle.failed.get().cloned().unwrap_or_else(|| Failed(why.into()))
    }
}
