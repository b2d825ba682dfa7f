//! Decides who writes staged entries to the disk and when, and lets tasks wait for them. `step.rs` writes them.
//!
//! The task that holds `files` writes. Entries staged meanwhile belong to the next WAL group (the next write). On unlocking
//! `files`, the task wakes the writer's thread if there are such entries. A task that finds `files` locked can therefore leave its
//! entries to the others.
//!
//! A task that has staged a small group first yields, so that the other tasks that are ready on its thread can stage their entries.
//! Without that, a node with one processor would have no group commit. If none has, and the disk is fast, the task writes the group
//! itself, because waking the writer's thread would cost two switches between processors. Otherwise the writer's thread waits for
//! the disk, while the network thread serves further requests.
//!
//! An entry is *staged* once it is in the buffers of the write-ahead log, which is before it is written.

use std::fmt::Display;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use ottla_env::{BucketCounts, Env, MonoTime};
use ottla_plant::{Plant, planted};
use parking_lot::MutexGuard;
use tokio::sync::Notify;

use super::Wal;
use super::files::WalFiles;
use super::waiters::WaiterKey;
use crate::disk::trouble::DiskTask;
use crate::error::DiskError;
use crate::fault::Failed;
use crate::options::FlushMode;

/// Size limit for a WAL group that the appending task writes itself. The writer's thread writes larger ones, so that the task can
/// stage the next group meanwhile.
const INLINE_BYTES_MAX: u64 = 128 << 10;
/// This limit applies instead of [`INLINE_BYTES_MAX`] while some partition's records are written straight to its segment. A larger
/// group may then need a sync of that segment, which takes too long for a network thread.
const SMALL_STEP_BYTES_MAX: u64 = 32 << 10;

/// Wakes the writer's thread.
#[derive(Default)]
pub(super) struct WriterSignals {
    /// There are entries to write, or the log has ended.
    pub(super) wake: Notify,
    /// Ends the pause before the next attempt of a failed write.
    pub(super) retry: Notify,
    /// The last write failed with a transient error. Only the writer's thread retries.
    stalled: AtomicBool,
    /// A task has left its entries to the writer's thread, which has not been idle since.
    is_called: AtomicBool,
    /// The writer waits for more appends until the log reaches this position. Commits below it need not wake the writer.
    awaited_lsn: AtomicU64,
}

/// The state of the log's files after the last step.
#[derive(Default)]
pub(super) struct FileFacts {
    pub(super) total_bytes: AtomicU64,
    pub(super) unfinished_spare_bytes: AtomicU64,
    pub(super) written_bytes: AtomicU64,
    pub(super) wants_spare: AtomicBool,
}

impl<E: Env> Wal<E> {
    /// The loop of the writer's thread. Ends after [`Wal::close`] or when the log goes offline.
    pub(crate) async fn run_writer(self: Arc<Self>) {
        loop {
            let idle = self.durable() == self.next_lsn();
            let closing = self.is_closing();
            if idle && closing || self.is_offline() {
                return;
            }
            if idle {
                self.writer.is_called.store(false, Ordering::SeqCst);
                self.writer.wake.notified().await;
                continue;
            }
            self.linger().await;
            let began = self.env.now();
            self.env.disk_pause().await;
            let outcome = self.timed_step(&mut self.files.lock(), began);
            if let WriteOutcome::Later(wait) = outcome {
                if closing {
                    // The flusher has already retried for as long as a shutdown may take, so give up. The next start replays the
                    // log.
                    return self.abandon();
                }
                tokio::select! {
                    biased;
                    () = self.writer.retry.notified() => {}
                    () = self.env.sleep(wait) => {}
                }
            }
        }
    }

    /// Writes a step that `began` at this time, and learns from its duration.
    fn timed_step(
        self: &Arc<Self>,
        files: &mut WalFiles<E::Disk>,
        began: MonoTime,
    ) -> WriteOutcome {
        let before = self.durable();
        let outcome = self.write_step(files);
        let now = self.env.now();
        let durable = self.durable();
        self.pace.note_step(now.since(began));
        self.scheduler.note_step(now, durable - before, now.since(began));
        self.large_steps.lock().bandwidth.note_step(now, durable, now.since(began));
        outcome
    }

    /// Waits a moment for more large appends, if they can probably share one write and sync with those that are already staged.
    async fn linger(&self) {
        let durable = self.durable();
        let staged = self.next_lsn().saturating_sub(durable);
        let worthwhile = self.large_steps.lock().worthwhile_step_bytes(durable);
        let wait = if staged < worthwhile {
            self.linger.lock().wait_for_bandwidth(worthwhile)
        } else if staged > SMALL_STEP_BYTES_MAX {
            self.linger.lock().wait(staged, self.pace.average())
        } else {
            None
        };
        let Some((bytes, time)) = wait else { return };
        self.writer.awaited_lsn.store(durable + bytes, Ordering::SeqCst);
        let mut over = pin!(self.env.nap(time));
        while self.next_lsn() < durable + bytes {
            tokio::select! {
                biased;
                () = &mut over => break,
                () = self.writer.wake.notified() => {}
            }
        }
        self.writer.awaited_lsn.store(0, Ordering::SeqCst);
        // A third of a worthwhile step is still written only once.
        let enough = if staged < worthwhile { (bytes / 3).max(staged + 1) } else { bytes };
        self.linger.lock().note_wait(self.next_lsn() >= durable + enough);
    }

    /// Starts the write of all staged entries. A lone caller writes a few on a quick disk itself; see the module's text.
    pub(crate) async fn commit(self: &Arc<Self>) {
        let lsn = self.next_lsn();
        if self.durable() >= lsn || self.is_stalled() {
            return;
        }
        if !self.may_write_inline() {
            return self.leave_to_writer();
        }
        // Wakes the writer's thread even if this task is dropped during a wait.
        let writer = WakeIfBehind(self);
        // Every task yields, and the first that resumes acts. So no entry depends on a task whose next turn may be far away.
        tokio::task::yield_now().await;
        if self.durable() >= lsn {
            // Later entries have tasks of their own.
            return std::mem::forget(writer);
        }
        if self.is_stalled() {
            return;
        }
        let has_company = self.flush == FlushMode::Wal && self.next_lsn() > lsn;
        if has_company || !self.may_write_inline() {
            std::mem::forget(writer);
            return self.leave_to_writer();
        }
        let began = self.env.now();
        self.env.disk_pause().await;
        if let Some(mut files) = self.files.try_lock() {
            // `write_step` handles its errors itself.
            let _outcome = self.timed_step(&mut files, began);
        }
    }

    /// Whether the staged entries are few enough, and the disk is quick enough, for a write on a network thread, and no task has
    /// left them to the writer's thread.
    fn may_write_inline(&self) -> bool {
        let staged = self.next_lsn().saturating_sub(self.durable());
        let is_small = staged <= SMALL_STEP_BYTES_MAX
            || staged < INLINE_BYTES_MAX && !self.large_steps.lock().has_streams(self.durable());
        let is_writer_called = self.writer.is_called.load(Ordering::SeqCst);
        is_small && !is_writer_called && self.pace.is_quick() && !planted(Plant::AckBeforeDurable)
    }

    /// Wakes the writer's thread, unless it lingers for more entries than are staged.
    fn leave_to_writer(&self) {
        self.writer.is_called.store(true, Ordering::SeqCst);
        if self.next_lsn() >= self.writer.awaited_lsn.load(Ordering::SeqCst) {
            self.writer.wake.notify_one();
        }
    }

    /// Wakes the writer's thread.
    pub(crate) fn kick(&self) {
        self.writer.wake.notify_one();
    }

    /// Wakes the writer's thread if entries wait. A task may have ended between its append and its commit.
    pub(crate) fn kick_if_behind(&self) {
        drop(WakeIfBehind(self));
    }

    /// Writes all staged entries on the caller's thread. After a transient error, the writer's thread retries.
    ///
    /// # Errors
    /// If the directory is offline, or a disk error takes it offline.
    pub(crate) fn write_staged(self: &Arc<Self>) -> Result<(), Failed> {
        while self.durable() < self.next_lsn() && !self.is_stalled() {
            if let WriteOutcome::Failed = self.write_step(&mut self.files.lock()) {
                return Err(self.failure());
            }
        }
        self.check()
    }

    /// Records that all entries below `lsn` are durable, and wakes the tasks that wait for them.
    pub(super) fn note_durable(&self, lsn: u64) {
        self.positions.durable.store(lsn, Ordering::SeqCst);
        self.waiters.wake_to(lsn);
        self.wake_held_back();
    }

    /// Clears the stalled state after a write has succeeded.
    pub(super) fn end_stall(&self) {
        if self.is_stalled() {
            self.writer.stalled.store(false, Ordering::SeqCst);
            self.writer.retry.notify_one();
            self.trouble.end(DiskTask::Log);
        }
    }

    /// Leaves the failed write to the writer's thread. Returns the pause before the next attempt.
    pub(super) fn stall(&self, error: &DiskError) -> Duration {
        let is_new = !self.writer.stalled.swap(true, Ordering::SeqCst);
        let wait = self.note_error(DiskTask::Log, error);
        if is_new {
            // Wake all waiting tasks, because the flusher may be among them, and perhaps only it can free the disk space for this
            // write.
            self.waiters.wake_to(u64::MAX);
            self.writer.wake.notify_one();
        }
        self.flush_wanted.notify_one();
        wait
    }

    /// Notes a transient error. Returns the pause before the next attempt.
    pub(crate) fn note_error(&self, task: DiskTask, error: &DiskError) -> Duration {
        if error.wants_room() {
            self.trouble.ask_for_room();
        }
        self.note_disk_error(task, error)
    }

    /// Notes a transient problem. Returns the pause before the next attempt. If the problem lasts, waiting appends are woken, and
    /// the clients are told to retry later.
    pub(crate) fn note_disk_error(&self, task: DiskTask, what: &dyn Display) -> Duration {
        let wait = self.trouble.note(task, what, self.env.now());
        if self.trouble.lasts() {
            self.admission.wake_all();
        }
        wait
    }

    /// Whether the last write failed and has not been retried successfully.
    pub(crate) fn is_stalled(&self) -> bool {
        self.writer.stalled.load(Ordering::SeqCst)
    }

    /// Number of writes since startup, and their total time.
    pub(crate) fn writes(&self) -> (u64, Duration) {
        self.pace.sums()
    }

    pub(crate) fn recent_write_time(&self) -> Duration {
        self.pace.recent()
    }

    /// Number of writes since startup, and the total time that their entries have waited for the disk.
    pub(crate) fn delays(&self) -> (u64, Duration) {
        self.pace.delays()
    }

    /// Histograms of the writes since startup: by duration in microseconds, and by size in bytes.
    pub(crate) fn write_histograms(&self) -> (BucketCounts, BucketCounts) {
        (self.pace.micros.read(), self.pace.bytes.read())
    }

    /// The position that is known to survive a power cut, which goes into the header of the next WAL group.
    pub(super) fn known_durable(&self) -> u64 {
        match self.flush {
            FlushMode::Wal => self.durable(),
            FlushMode::None => self.checkpointed_lsn(),
        }
    }

    /// Calls `work` with the locked files, for anything but writing a WAL group. Then wakes the writer's thread if entries were
    /// staged meanwhile.
    pub(super) fn with_files<T>(&self, work: impl FnOnce(&mut WalFiles<E::Disk>) -> T) -> T {
        let _writer = WakeIfBehind(self);
        let mut files: MutexGuard<'_, _> = self.files.lock();
        let done = work(&mut files);
        self.note_files(&files);
        done
    }

    /// Publishes the state of the files in atomics, so that readers of that state need not wait for the writer's lock.
    pub(super) fn note_files(&self, files: &WalFiles<E::Disk>) {
        self.admission.set_used_bytes(files.used_bytes());
        self.file_facts.total_bytes.store(files.total_bytes(), Ordering::Relaxed);
        self.file_facts.written_bytes.store(files.written_bytes(), Ordering::Relaxed);
        self.file_facts.wants_spare.store(files.wants_spare(), Ordering::Release);
    }

    /// Waits until all entries below `lsn` are durable (`flush=wal`) or written (`flush=none`). It does not start the write: call
    /// [`Wal::commit`] or [`Wal::kick`] first.
    ///
    /// # Errors
    /// If the directory goes offline first.
    pub(crate) async fn wait_durable(self: &Arc<Self>, lsn: u64) -> Result<(), Failed> {
        if self.durable() >= lsn {
            return Ok(());
        }
        self.wait_until(lsn, || false).await;
        if self.durable() >= lsn { Ok(()) } else { Err(self.failure()) }
    }

    /// Like [`Wal::wait_durable`], but returns early if a write fails and must be retried. Returns the durable position, at most
    /// `lsn`.
    ///
    /// # Errors
    /// If the directory goes offline first.
    pub(crate) async fn wait_settled(self: &Arc<Self>, lsn: u64) -> Result<u64, Failed> {
        self.wait_until(lsn, || self.is_stalled()).await;
        let durable = self.durable();
        if durable < lsn {
            self.check()?;
        }
        Ok(durable.min(lsn))
    }

    async fn wait_until(&self, lsn: u64, or: impl Fn() -> bool) {
        let mut waiter = WaiterGuard { wal: self, key: None };
        let is_over = || self.durable() >= lsn || self.is_offline() || or();
        poll_fn(|context| {
            let key = self.waiters.register(lsn, waiter.key, context.waker(), is_over);
            if key.is_some() {
                waiter.key = key;
                return Poll::Pending;
            }
            Poll::Ready(())
        })
        .await;
    }

    /// Completes after a disk error has taken the directory offline. Never completes if the directory is closed.
    pub(crate) async fn until_failed(&self) -> Failed {
        let mut waiter = WaiterGuard { wal: self, key: None };
        poll_fn(|context| {
            // No position reaches `u64::MAX`: only a failure or a close wakes this task.
            let key =
                self.waiters.register(u64::MAX, waiter.key, context.waker(), || self.is_offline());
            waiter.key = key;
            if key.is_some() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
        match self.lifecycle.failed.get() {
            Some(failed) => failed.clone(),
            None => std::future::pending().await,
        }
    }
}

/// Result of [`Wal::write_step`].
pub(super) enum WriteOutcome {
    /// The runs are written, or there were none.
    Done,
    /// The write failed. Retry after this time.
    Later(Duration),
    /// The directory is offline.
    Failed,
}

/// Wakes the writer's thread when dropped, if there are entries to write and no task writes them.
struct WakeIfBehind<'a, E: Env>(&'a Wal<E>);

impl<E: Env> Drop for WakeIfBehind<'_, E> {
    fn drop(&mut self) {
        let wal = self.0;
        if wal.durable() < wal.next_lsn() {
            if wal.files.is_locked() {
                // Another task holds the lock on the files, and will wake the writer's thread when it unlocks them.
                return;
            }
            wal.writer.wake.notify_one();
        }
    }
}

/// Registration of a waiting task. Removed when dropped.
struct WaiterGuard<'a, E: Env> {
    wal: &'a Wal<E>,
    key: Option<WaiterKey>,
}

impl<E: Env> Drop for WaiterGuard<'_, E> {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.wal.waiters.remove(key);
        }
    }
}
