//! Backpressure: decides which appends may be staged now, and wakes the others when there is room.
//!
//! An entry is *staged* once it is in the buffers of the write-ahead log, which is before it is written. A *WAL group* is one write
//! to the write-ahead log (WAL).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ottla_env::Env;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{StageError, Urgency, Wal, WritebackMark};
use crate::fault::Failed;
use crate::options::DataDirOptions;

/// Large appends of clients wait if more WAL groups than this are queued for the disk. That is enough to keep the disk busy, and
/// few enough that a small append between them becomes durable soon.
const GROUPS_AHEAD: usize = 16;
/// See [`Wal::is_bulk`].
const BULK_BYTES: usize = 192 << 10;

/// The end position and the size of each append that may not be durable yet.
type BulkAppends = Mutex<VecDeque<(u64, u64)>>;

/// Limits of the write-ahead log, and the appends that wait because of them.
pub(super) struct Admission {
    /// Size of the files with entries that no checkpoint covers.
    used_bytes: AtomicU64,
    /// Appends are refused as busy while the WAL files in use are larger than this. It is below their size limit, so that entries
    /// which are already staged still fit.
    busy_above_bytes: u64,
    /// The size limit of the WAL files.
    cap_bytes: u64,
    /// Largest payload of one entry. An entry that is larger than a file gets a file of its own.
    pub(super) entry_bytes_max: usize,
    /// The disk has room for appends of clients up to this position.
    client_limit: AtomicU64,
    /// Large appends of clients wait while more staged bytes than this wait for the disk.
    ahead_bytes: u64,
    /// The bulk appends of clients.
    bulk_appends: BulkAppends,
    /// The bulk appends of followers that catch up. They have a limit of their own: in the queue of the clients, a fetcher would
    /// count as one of many connections, and might never catch up.
    backlog_appends: BulkAppends,
    /// The number of appends that were held back for the disk, and have not called [`Wal::wait_for_space`] yet.
    yielded: AtomicU64,
    /// The appends that wait for the disk to catch up, in order. The first one holds the lock.
    queue: tokio::sync::Mutex<()>,
    /// Wakes the first append of `queue`.
    turn: Notify,
    /// Wakes all other appends that were refused as busy.
    pub(super) space_freed: Notify,
    /// An append was refused as busy since the flusher last asked.
    was_busy: AtomicBool,
}

impl Admission {
    pub(super) fn new(options: &DataDirOptions) -> Admission {
        let cap = options.wal_cap_bytes;
        let file = options.wal_file_bytes;
        let reserve = (options.buffer_budget_bytes as u64).max(file);
        Admission {
            used_bytes: AtomicU64::new(0),
            busy_above_bytes: cap.saturating_sub(reserve).max(2 * file),
            cap_bytes: cap,
            entry_bytes_max: usize::try_from(file.max(cap / 4)).unwrap_or(usize::MAX) - 8192,
            client_limit: AtomicU64::new(u64::MAX),
            ahead_bytes: (GROUPS_AHEAD * options.group_bytes) as u64,
            bulk_appends: Mutex::default(),
            backlog_appends: Mutex::default(),
            yielded: AtomicU64::new(0),
            queue: tokio::sync::Mutex::new(()),
            turn: Notify::new(),
            space_freed: Notify::new(),
            was_busy: AtomicBool::new(false),
        }
    }

    #[inline]
    pub(super) fn set_used_bytes(&self, bytes: u64) {
        self.used_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Whether the WAL files are so full that such an entry is refused as busy.
    #[inline]
    pub(super) fn is_full_for(&self, urgency: Urgency) -> bool {
        let limit = match urgency {
            Urgency::Client | Urgency::MayWait => self.busy_above_bytes,
            Urgency::Metadata => self.cap_bytes.max(self.busy_above_bytes),
            Urgency::MustGo => return false,
        };
        self.used_bytes.load(Ordering::Relaxed) > limit
    }

    /// Wakes the first append that waits for the disk to catch up.
    pub(super) fn wake_next(&self) {
        self.turn.notify_one();
    }

    /// Wakes all waiting appends, so that they look at the log's state again.
    pub(super) fn wake_all(&self) {
        self.space_freed.notify_waiters();
        self.turn.notify_one();
    }
}

impl<E: Env> Wal<E> {
    /// Checks whether a client's append of `len` bytes may be staged now. Call it before the append is validated:
    /// otherwise each retry would validate the same bytes again.
    pub(crate) fn admit(&self, len: usize, is_bulk: bool) -> Result<(), StageError> {
        self.admit_copy()?;
        if Urgency::Client.yields(len) && self.is_behind() || is_bulk && self.is_full_of_bulk() {
            return self.hold_back();
        }
        Ok(())
    }

    /// Checks whether the writeback has room for more records of a partition (`flush=none`).
    pub(crate) fn admit_unsynced(&self, mark: WritebackMark) -> Result<(), StageError> {
        if self.writeback.holds_back(mark) { self.hold_back() } else { Ok(()) }
    }

    fn hold_back(&self) -> Result<(), StageError> {
        self.check_open()?;
        self.admission.yielded.fetch_add(1, Ordering::SeqCst);
        Err(StageError::Busy)
    }

    /// The part of [`Wal::admit`] that also applies to records fetched from another replica. Unlike large appends of clients, these
    /// are never held back because many writes are queued for the disk.
    pub(crate) fn admit_copy(&self) -> Result<(), StageError> {
        if self.trouble.lasts() {
            return Err(StageError::Unfit);
        }
        let is_full = self.next_lsn() >= self.admission.client_limit.load(Ordering::Relaxed);
        if is_full {
            self.check_open()?;
            // `busy` wakes the flusher, which measures the free space again.
            return Err(self.busy());
        }
        Ok(())
    }

    /// Fails if the log takes no more entries. An append must then not be refused as busy: [`Wal::wait_for_space`] returns at
    /// once, and the caller would retry without a pause, for ever.
    pub(super) fn check_open(&self) -> Result<(), StageError> {
        self.check().map_err(StageError::Failed)?;
        if self.is_sealed() {
            return Err(StageError::Failed(Failed("it is being closed".into())));
        }
        Ok(())
    }

    /// Lets clients append `bytes` more.
    pub(crate) fn set_free_bytes(&self, bytes: u64) {
        let limit = self.next_lsn().saturating_add(bytes);
        self.admission.client_limit.store(limit, Ordering::Relaxed);
    }

    /// Whether an append was held back for the disk, and has not begun to wait yet.
    pub(crate) fn has_held_back(&self) -> bool {
        self.admission.yielded.load(Ordering::SeqCst) > 0
    }

    /// Waits until an append that was refused as busy may be retried.
    pub(crate) async fn wait_for_space(&self) {
        let notified = self.admission.space_freed.notified();
        tokio::pin!(notified);
        notified.as_mut().enable();
        if self.is_offline() || self.is_sealed() {
            return;
        }
        let less = |count: u64| count.checked_sub(1);
        let yielded = &self.admission.yielded;
        if yielded.try_update(Ordering::SeqCst, Ordering::SeqCst, less).is_ok() {
            self.wait_for_writeback_progress().await;
            return self.wait_turn().await;
        }
        self.busy();
        notified.await;
    }

    /// Waits until a follower that catches up may stage a bulk append.
    pub(crate) async fn wait_for_backlog_turn(self: &Arc<Self>) {
        while let Some(lsn) = self.blocking_append(&self.admission.backlog_appends) {
            let _waiting = self.scheduler.hold_back();
            self.kick();
            if self.wait_durable(lsn).await.is_err() {
                // The append reports the failure.
                return;
            }
        }
    }

    /// Waits until the disk has caught up. Wakes one waiting append at a time, in order: if all retried at once, most
    /// would be refused again. An append that is woken too early stays first, or its predecessor could pass it again and again.
    async fn wait_turn(&self) {
        // This comes before the first check, so that either the check sees the end of a step, or the writer sees this append.
        let _waiting = self.scheduler.hold_back();
        self.kick();
        let _first = self.admission.queue.lock().await;
        while self.holds_back() && self.check().is_ok() && !self.trouble.lasts() {
            self.kick();
            self.admission.turn.notified().await;
        }
    }

    /// Whether so many bytes wait for the disk that large appends of clients must wait.
    fn is_behind(&self) -> bool {
        self.next_lsn().saturating_sub(self.durable()) >= self.admission.ahead_bytes
    }

    /// Whether an append is a *bulk append*, if its partition then has `pending_bytes` that are not durable.
    ///
    /// Only bulk appends are held back for the sake of small ones. So each partition can stage enough for a direct append. With
    /// less, a load on many partitions would be written twice and lose half of its rate.
    pub(crate) fn is_bulk(&self, pending_bytes: usize) -> bool {
        pending_bytes > BULK_BYTES
    }

    /// Notes a bulk append of a client, which ends at `lsn`.
    pub(crate) fn note_bulk_append(&self, len: usize, lsn: u64) {
        self.admission.bulk_appends.lock().push_back((lsn, len as u64));
        self.scheduler.note_bulk_append(len as u64);
    }

    /// Notes a bulk append of a follower that catches up, which ends at `lsn`.
    pub(crate) fn note_backlog_append(&self, len: usize, lsn: u64) {
        self.admission.backlog_appends.lock().push_back((lsn, len as u64));
        self.scheduler.note_bulk_append(len as u64);
    }

    /// Whether bulk appends of clients must wait.
    fn is_full_of_bulk(&self) -> bool {
        self.blocking_append(&self.admission.bulk_appends).is_some()
    }

    /// The end position of the oldest of `appends`, if a further one must wait. They may always stage as much as all others
    /// together, so that those cannot starve them.
    fn blocking_append(&self, appends: &BulkAppends) -> Option<u64> {
        let durable = self.durable();
        let mut appends = appends.lock();
        while appends.front().is_some_and(|(lsn, _)| *lsn <= durable) {
            appends.pop_front();
        }
        let staged = self.next_lsn().saturating_sub(durable);
        // The next append is probably as large as the last one, and must fit too.
        let (_, next_len) = appends.back()?;
        let limit = self.scheduler.append_limit().saturating_sub(*next_len);
        let is_full = staged >= limit
            && appends.iter().map(|(_, len)| len).sum::<u64>() >= limit.max(staged / 2);
        appends.front().filter(|_| is_full).map(|(lsn, _)| *lsn)
    }

    fn holds_back(&self) -> bool {
        self.is_full_of_bulk() || self.is_behind()
    }

    /// Wakes the first append that waits for the disk, if the disk has caught up.
    pub(super) fn wake_held_back(&self) {
        if self.scheduler.is_holding_back() && !self.holds_back() {
            self.admission.wake_next();
        }
    }

    /// Wakes the flusher to make room.
    pub(super) fn busy(&self) -> StageError {
        self.admission.was_busy.store(true, Ordering::Release);
        self.flush_wanted.notify_one();
        StageError::Busy
    }

    /// Whether [`Wal::take_was_busy`] would return true.
    pub(crate) fn was_busy(&self) -> bool {
        self.admission.was_busy.load(Ordering::Acquire)
    }

    /// Whether an append was refused as busy since the last call.
    pub(crate) fn take_was_busy(&self) -> bool {
        self.admission.was_busy.swap(false, Ordering::AcqRel)
    }

    /// Whether the WAL files in use have more than half the size at which appends are refused as busy.
    pub(crate) fn is_half_full(&self) -> bool {
        let used_bytes = self.admission.used_bytes.load(Ordering::Relaxed);
        used_bytes > self.admission.busy_above_bytes / 2
    }
}
