//! Fetches that wait for records of a partition.
//!
//! If no fetch waits, an append takes no lock. A fetch is woken when about as many bytes have been appended as it
//! asked for. It then reads again, and decides whether that is enough.
//!
//! A fetch session keeps its waiter, and the registrations of its idle partitions, between fetches. Each of them reports the
//! partition's next change to the waiter, so that a fetch finds the changed partitions without visiting the others.
//!
//! The runtime runs one woken task on the thread that has woken it, and wakes another thread for a second task. That costs more
//! than serving a small fetch. So a small append wakes only one of two followers, whose fetch then wakes the other.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A fetch that waits until all its partitions together have `min.bytes`.
#[derive(Default)]
pub struct Waiter {
    arrived: AtomicI64,
    /// The number of bytes that must arrive to wake the fetch. It is `i64::MAX` while the fetch is reading, so that nothing wakes
    /// it.
    expected: AtomicI64,
    woken: AtomicBool,
    notify: Notify,
    successor: Mutex<Successor>,
    /// The places of the session's partitions that have changed. Each registration adds at most one.
    changed: Mutex<Vec<usize>>,
    /// The session is between two fetches.
    is_resting: AtomicBool,
}

/// The fetch that a waiter wakes when its own wait ends.
#[derive(Default)]
struct Successor {
    /// The waiter is in [`Waiter::arrived`]. At any other time it may be busy for long, so it accepts no successor.
    is_accepted: bool,
    waiter: Option<Arc<Waiter>>,
}

/// Wakes the successor when a wait ends, also by a timeout or with its connection.
struct WaitGuard<'a>(&'a Waiter);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        let successor = std::mem::take(&mut *self.0.successor.lock());
        successor.waiter.inspect(|waiter| waiter.wake());
    }
}

/// The followers of a larger append are served in parallel.
const SMALL_APPEND_BYTES_MAX: u64 = 32 << 10;

impl Waiter {
    /// Resets the count of bytes. Call this before reading, and afterwards call [`Waiter::arrived`] with the number of bytes that
    /// are still missing.
    pub fn reset(&self) {
        self.expected.store(i64::MAX, Ordering::SeqCst);
        self.arrived.store(0, Ordering::SeqCst);
        self.woken.store(false, Ordering::SeqCst);
    }

    /// Completes when `bytes` have arrived since the last reset.
    pub async fn arrived(&self, bytes: i64) {
        self.successor.lock().is_accepted = true;
        let _guard = WaitGuard(self);
        self.expected.store(bytes, Ordering::SeqCst);
        if self.is_due() {
            self.wake();
        }
        self.notify.notified().await;
    }

    /// Removes and returns the places that the registrations of [`PartitionWatchers::watch_in_session`] have reported. Such a
    /// registration must be replaced before the next fetch relies on it. Call this before each read, and after [`Waiter::reset`].
    pub fn take_changed(&self) -> Vec<usize> {
        self.is_resting.store(false, Ordering::SeqCst);
        std::mem::take(&mut *self.changed.lock())
    }

    /// Ends a fetch of a session. Until the next one, a registration ends with the first change of its partition, so that an
    /// abandoned session costs the appends nothing.
    pub fn rest(&self) {
        self.reset();
        self.is_resting.store(true, Ordering::SeqCst);
    }

    /// Whether enough bytes have arrived, and the fetch has not been woken yet.
    fn is_due(&self) -> bool {
        self.arrived.load(Ordering::SeqCst) >= self.expected.load(Ordering::SeqCst)
            && !self.woken.load(Ordering::SeqCst)
    }

    /// Asks this fetch, which has just been woken, to wake `next`. Returns false if it cannot.
    fn accept_successor(&self, next: &Arc<Waiter>) -> bool {
        let mut successor = self.successor.lock();
        let is_free = successor.is_accepted && successor.waiter.is_none();
        if is_free {
            successor.waiter = Some(Arc::clone(next));
        }
        is_free
    }

    fn wake(&self) {
        if !self.woken.swap(true, Ordering::SeqCst) {
            self.notify.notify_one();
        }
    }
}

/// How far a fetch may read. Kafka's enum has the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchIsolation {
    /// A consumer sees committed records.
    HighWatermark,
    /// A follower sees all records.
    LogEnd,
}

/// The fetches that wait for one partition.
#[derive(Default)]
pub struct PartitionWatchers {
    /// Bytes appended since this process began. They are counted before readers can see them.
    appended: AtomicU64,
    /// The value of `appended` when the high watermark last advanced. Consumers may not see later bytes yet.
    visible: AtomicU64,
    waiting: Mutex<Vec<PartitionWatch>>,
    /// Whether `waiting` has entries, so that an append needs no lock if it has none.
    is_watched: AtomicBool,
    /// Counts the events that wake fetches, also while none waits.
    changes: AtomicU32,
}

struct PartitionWatch {
    waiter: Arc<Waiter>,
    isolation: FetchIsolation,
    /// The waiter also counts the progress of the high watermark, whatever its isolation is.
    awaits_commits: bool,
    /// The partition's place in a fetch session, until a change is reported.
    place: Option<usize>,
    /// Value of `appended` up to which the bytes were reported to the waiter.
    reported: u64,
}

impl PartitionWatchers {
    /// Counts bytes that are about to be appended.
    #[inline]
    pub fn appending(&self, bytes: usize) {
        self.appended.fetch_add(bytes as u64, Ordering::SeqCst);
    }

    /// A number that changes after the log end offset, the high watermark or the role has. A fetch that gets it before a read need
    /// not repeat that read while the number stays the same.
    #[inline]
    pub fn changes(&self) -> u32 {
        self.changes.load(Ordering::SeqCst)
    }

    /// Call this when consumers may see more records.
    #[inline]
    pub(crate) fn progressed(&self) {
        let appended = self.appended.load(Ordering::SeqCst);
        self.visible.store(appended, Ordering::SeqCst);
        self.tell(FetchIsolation::HighWatermark, appended);
    }

    /// Call this when followers may see more records.
    pub(crate) fn extended(&self) {
        self.tell(FetchIsolation::LogEnd, self.appended.load(Ordering::SeqCst));
    }

    fn tell(&self, isolation: FetchIsolation, appended: u64) {
        self.changes.fetch_add(1, Ordering::SeqCst);
        if !self.is_watched.load(Ordering::SeqCst) {
            return;
        }
        let mut waiting = self.waiting.lock();
        self.report_change(&mut waiting);
        let mut woken: Option<&Waiter> = None;
        for watch in waiting.iter_mut() {
            if watch.isolation != isolation && !watch.awaits_commits {
                continue;
            }
            // Count at least one byte, so that progress whose bytes were not counted, such as a control batch, is still reported.
            let bytes = appended.saturating_sub(watch.reported).max(1);
            watch.reported = appended;
            let waiter = &watch.waiter;
            waiter.arrived.fetch_add(i64::try_from(bytes).unwrap_or(i64::MAX), Ordering::SeqCst);
            if !waiter.is_due() || woken.is_some_and(|first| first.accept_successor(waiter)) {
                continue;
            }
            waiter.wake();
            if isolation == FetchIsolation::LogEnd && bytes <= SMALL_APPEND_BYTES_MAX {
                woken = Some(waiter);
            }
        }
    }

    /// Tells the sessions that the partition has changed. This comes before any of them is woken.
    fn report_change(&self, waiting: &mut Vec<PartitionWatch>) {
        waiting.retain_mut(|watch| {
            if let Some(place) = watch.place.take() {
                watch.waiter.changed.lock().push(place);
            }
            !watch.waiter.is_resting.load(Ordering::SeqCst)
        });
        if waiting.is_empty() {
            self.is_watched.store(false, Ordering::SeqCst);
        }
    }

    /// Wakes all fetches after the partition was deleted or changed its role.
    pub fn wake_all(&self) {
        self.changes.fetch_add(1, Ordering::SeqCst);
        let mut waiting = self.waiting.lock();
        self.report_change(&mut waiting);
        for watch in waiting.iter() {
            watch.waiter.wake();
        }
    }

    /// Registers a fetch until the result is dropped. Read the log only after this call, or an append in between wakes nobody.
    pub fn watch(
        self: &Arc<Self>,
        waiter: &Arc<Waiter>,
        isolation: FetchIsolation,
    ) -> Registration {
        self.register(waiter, isolation, false, None)
    }

    /// Like [`PartitionWatchers::watch`], and adds `place` to [`Waiter::take_changed`] with the partition's next change of any kind.
    /// With `awaits_commits`, a higher high watermark wakes a follower too. A waiter may have one such registration for a partition.
    pub fn watch_in_session(
        self: &Arc<Self>,
        waiter: &Arc<Waiter>,
        isolation: FetchIsolation,
        awaits_commits: bool,
        place: usize,
    ) -> Registration {
        self.register(waiter, isolation, awaits_commits, Some(place))
    }

    fn register(
        self: &Arc<Self>,
        waiter: &Arc<Waiter>,
        isolation: FetchIsolation,
        awaits_commits: bool,
        place: Option<usize>,
    ) -> Registration {
        let reported = match isolation {
            FetchIsolation::HighWatermark => self.visible.load(Ordering::SeqCst),
            FetchIsolation::LogEnd => self.appended.load(Ordering::SeqCst),
        };
        let mut waiting = self.waiting.lock();
        waiting.push(PartitionWatch {
            waiter: Arc::clone(waiter),
            isolation,
            awaits_commits,
            place,
            reported,
        });
        self.is_watched.store(true, Ordering::SeqCst);
        Registration { watchers: Arc::clone(self), waiter: Arc::clone(waiter) }
    }
}

/// The registration of a waiting fetch. It ends when this is dropped.
pub struct Registration {
    watchers: Arc<PartitionWatchers>,
    waiter: Arc<Waiter>,
}

impl Registration {
    /// Whether this is a registration with `watchers`.
    pub fn is_with(&self, watchers: &Arc<PartitionWatchers>) -> bool {
        Arc::ptr_eq(&self.watchers, watchers)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut waiting = self.watchers.waiting.lock();
        if let Some(at) = waiting.iter().position(|watch| Arc::ptr_eq(&watch.waiter, &self.waiter))
        {
            waiting.swap_remove(at);
        }
        self.watchers.is_watched.store(!waiting.is_empty(), Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests;
