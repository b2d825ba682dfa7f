//! Lets producers with `acks=all` and coordinators wait until their records are committed, like Kafka's produce purgatory. The
//! waits of a partition are ordered by offset. They succeed when the high watermark passes them, and fail when the leader epoch
//! ends.
//!
//! One [`Ticket`] can wait for many partitions. It wakes its owner once, when the last of these partitions has an outcome.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};

use ottla_protocol::ErrorCode;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::Notify;

/// The epoch while this node is not the leader. Every new wait then fails at once.
pub(super) const NO_EPOCH: i32 = -1;

/// What a commit waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitDelay {
    /// The in-sync replica with this id, or with -1 an unknown one.
    Replica(i32),
    /// The leader slows producers so that the follower with this id can catch up.
    CatchUp(i32),
}

impl CommitDelay {
    pub(super) const UNKNOWN: CommitDelay = CommitDelay::Replica(-1);

    #[inline]
    fn pack(self) -> i64 {
        match self {
            CommitDelay::Replica(id) => i64::from(id) << 1,
            CommitDelay::CatchUp(id) => i64::from(id) << 1 | 1,
        }
    }

    fn unpack(word: i64) -> CommitDelay {
        let id = (word >> 1) as i32;
        if word & 1 == 0 { CommitDelay::Replica(id) } else { CommitDelay::CatchUp(id) }
    }
}

/// Tracks the commits for which one request or coordinator waits. It has one slot ("place") for each partition.
pub struct Ticket {
    left: AtomicUsize,
    outcomes: Mutex<Outcomes>,
    /// Wakes the request or coordinator that owns the ticket. One owner may have several tickets.
    notify: Arc<Notify>,
    /// The packed [`CommitDelay`] that was last seen for one of the waits.
    slowest: AtomicI64,
}

/// The outcome of each wait. `None` while it is pending.
type Outcomes = SmallVec<Option<Result<(), ErrorCode>>, 1>;

impl Ticket {
    /// Creates a ticket for this many partitions.
    #[inline]
    pub fn new(places: usize, notify: Arc<Notify>) -> Arc<Ticket> {
        let outcomes = Mutex::new(smallvec::from_elem(None, places));
        let slowest = AtomicI64::new(CommitDelay::UNKNOWN.pack());
        Arc::new(Ticket { left: AtomicUsize::new(places), outcomes, notify, slowest })
    }

    /// What the ticket waits for, or has waited for last.
    pub fn slowest(&self) -> CommitDelay {
        CommitDelay::unpack(self.slowest.load(Ordering::Relaxed))
    }

    #[inline]
    pub fn is_done(&self) -> bool {
        self.left.load(Ordering::SeqCst) == 0
    }

    /// Waits for a notification. It may be for another ticket of the same owner, so check [`Ticket::is_done`] afterwards.
    pub(crate) async fn changed(&self) {
        self.notify.notified().await;
    }

    /// The outcome for one partition. `None` while it is pending.
    #[inline]
    pub fn outcome(&self, place: usize) -> Option<Result<(), ErrorCode>> {
        self.outcomes.lock()[place]
    }

    fn settle(&self, place: usize, outcome: Result<(), ErrorCode>) {
        {
            let mut outcomes = self.outcomes.lock();
            if outcomes[place].is_some() {
                return;
            }
            outcomes[place] = Some(outcome);
        }
        if self.left.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.notify.notify_one();
        }
    }
}

/// All waits for one partition.
pub(crate) struct CommitWaits {
    waiting: Mutex<PartitionWaits>,
    /// Whether anybody waits. If not, the high watermark can advance without taking the lock.
    is_awaited: AtomicBool,
    /// The packed [`CommitDelay`] whose end has moved the high watermark last.
    raised_by: AtomicI64,
}

struct PartitionWaits {
    epoch: i32,
    /// Ordered by offset. Allocated for the first wait.
    waits: Option<Box<Waits>>,
}

#[derive(Default)]
struct Waits {
    queue: VecDeque<CommitWait>,
}

struct CommitWait {
    offset: i64,
    ticket: Arc<Ticket>,
    place: usize,
}

impl Default for CommitWaits {
    fn default() -> CommitWaits {
        let waiting = PartitionWaits { epoch: NO_EPOCH, waits: None };
        let is_awaited = AtomicBool::new(false);
        let raised_by = AtomicI64::new(CommitDelay::UNKNOWN.pack());
        CommitWaits { waiting: Mutex::new(waiting), is_awaited, raised_by }
    }
}

impl CommitWaits {
    /// Adds a wait for the high watermark to pass `offset`, which was appended in `epoch`. Afterwards, call
    /// [`CommitWaits::passed`] with the current high watermark: it may have moved before the wait was added.
    pub(crate) fn wait(&self, epoch: i32, offset: i64, ticket: &Arc<Ticket>, place: usize) {
        {
            let mut waiting = self.waiting.lock();
            if waiting.epoch == epoch {
                let waits = &mut waiting.waits.get_or_insert_default().queue;
                // Two appends may add their waits in a different order than they got their offsets.
                let at =
                    waits.iter().rposition(|wait| wait.offset <= offset).map_or(0, |at| at + 1);
                waits.insert(at, CommitWait { offset, ticket: Arc::clone(ticket), place });
                self.is_awaited.store(true, Ordering::SeqCst);
                return;
            }
        }
        ticket.settle(place, Err(ErrorCode::NotLeaderOrFollower));
    }

    /// Completes all waits below the new high watermark.
    pub(crate) fn passed(&self, high_watermark: i64, outcome: Result<(), ErrorCode>) {
        if !self.is_awaited.load(Ordering::SeqCst) {
            return;
        }
        let mut waiting = self.waiting.lock();
        let waits = &mut waiting.waits.get_or_insert_default().queue;
        let raised_by = self.raised_by.load(Ordering::Relaxed);
        while waits.front().is_some_and(|wait| wait.offset < high_watermark) {
            let wait = waits.pop_front().expect("the queue has a first wait");
            if raised_by != CommitDelay::UNKNOWN.pack() {
                wait.ticket.slowest.store(raised_by, Ordering::Relaxed);
            }
            wait.ticket.settle(wait.place, outcome);
        }
        self.is_awaited.store(!waits.is_empty(), Ordering::SeqCst);
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::SeqCst)
    }

    /// Records which replica's progress is about to advance the high watermark.
    pub(super) fn set_raised_by(&self, delay: CommitDelay) {
        self.raised_by.store(delay.pack(), Ordering::Relaxed);
    }

    /// Tells the pending tickets which replica delays them. Calls `slowest` only if a ticket is pending.
    pub(super) fn note_slowest(&self, slowest: impl FnOnce() -> Option<CommitDelay>) {
        let is_awaited = self.is_awaited.load(Ordering::SeqCst);
        let Some(delay) = is_awaited.then(slowest).flatten() else { return };
        for wait in self.waiting.lock().waits.iter().flat_map(|waits| &waits.queue) {
            wait.ticket.slowest.store(delay.pack(), Ordering::Relaxed);
        }
    }

    /// The leader epoch to which all waits belong.
    pub(super) fn epoch(&self) -> i32 {
        self.waiting.lock().epoch
    }

    /// Starts a leader epoch. All waits of the previous one fail.
    pub(crate) fn begin(&self, epoch: i32) {
        self.change_epoch(epoch, ErrorCode::NotLeaderOrFollower);
    }

    /// Ends the leadership of this node. All waits fail with `error`.
    pub(crate) fn end(&self, error: ErrorCode) {
        self.change_epoch(NO_EPOCH, error);
    }

    fn change_epoch(&self, epoch: i32, error: ErrorCode) {
        let mut waiting = self.waiting.lock();
        if waiting.epoch == epoch {
            return;
        }
        waiting.epoch = epoch;
        for wait in waiting.waits.take().into_iter().flat_map(|waits| waits.queue) {
            wait.ticket.settle(wait.place, Err(error));
        }
        self.is_awaited.store(false, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests;
