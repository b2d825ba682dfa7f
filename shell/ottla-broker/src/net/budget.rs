//! The node's memory budget for requests that are being received.
//!
//! All connections together stay within the limit, with one exception: a single connection at a time may exceed it to
//! complete its request (the overdraft). Otherwise partly received requests could use up the budget, and none of them
//! would ever be complete.
//!
//! Large requests leave a part of the budget to small ones, so that a modest client does not wait behind a bulk load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use ottla_env::Env;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// A larger request leaves the limit divided by [`SMALL_PARTS`] free.
const SMALL_BYTES_MAX: usize = 128 << 10;
const SMALL_PARTS: usize = 8;
/// The log has a warning if connections still wait this long after one began to, and then none for [`WARNING_PAUSE`].
const WARNING_DELAY: Duration = Duration::from_millis(200);
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// Limit of the memory that all connections together may occupy.
pub(crate) struct Budget {
    limit: usize,
    used: AtomicUsize,
    /// Number of connections that wait for memory.
    waiting: AtomicUsize,
    freed: Notify,
    wait_began: Notify,
    overdraft: Arc<Semaphore>,
    /// Whether the request that got the overdraft last has arrived completely.
    is_overdraft_complete: AtomicBool,
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Arc<Budget> {
        Arc::new(Budget {
            limit,
            used: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            freed: Notify::new(),
            wait_began: Notify::new(),
            overdraft: Arc::new(Semaphore::new(1)),
            is_overdraft_complete: AtomicBool::new(false),
        })
    }

    /// An empty reservation. It can grow.
    pub(crate) fn reserve(self: &Arc<Self>) -> Reservation {
        Reservation { budget: Arc::clone(self), bytes: 0, request_bytes: 0, overdraft: None }
    }

    /// The limit in bytes for all connections together.
    pub(crate) fn limit_bytes(&self) -> usize {
        self.limit
    }

    /// Bytes in use.
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// The limit in bytes, and the number of connections that wait for memory.
    pub(crate) fn pressure(&self) -> (usize, usize) {
        (self.limit, self.waiting.load(Ordering::Relaxed))
    }

    /// Whether a connection waits for memory. Stalled connections are then closed.
    pub(crate) fn is_short(&self) -> bool {
        self.waiting.load(Ordering::SeqCst) > 0
    }

    /// While memory is short: whether the next memory depends only on this node, and not on a client that has yet to send.
    pub(crate) fn waits_for_node(&self) -> bool {
        self.is_overdraft_complete.load(Ordering::Relaxed)
    }

    /// Whether connections must take no more memory than their requests need.
    #[inline]
    pub(crate) fn is_half_used(&self) -> bool {
        self.used() > self.limit / 2
    }

    /// Logs when the budget delays clients. Never completes.
    pub(crate) async fn warn_of_delays(&self, env: &impl Env) {
        loop {
            while !self.is_short() {
                self.wait_began.notified().await;
            }
            env.sleep(WARNING_DELAY).await;
            if let (limit_bytes, connections @ 1..) = self.pressure() {
                tracing::warn!(
                    connections,
                    limit_bytes,
                    "clients wait, because the memory for requests is used up; raise ottla.memory.budget, unless \
                     `ottla cluster why-slow` shows that the disk or the processor cannot keep up"
                );
                env.sleep(WARNING_PAUSE).await;
            }
        }
    }

    /// Takes `bytes` more for a reservation that will grow to `final_bytes`.
    #[inline]
    fn try_take(&self, bytes: usize, final_bytes: usize) -> bool {
        let kept = if final_bytes > SMALL_BYTES_MAX { self.limit / SMALL_PARTS } else { 0 };
        self.used
            .try_update(Ordering::SeqCst, Ordering::SeqCst, |used| {
                used.checked_add(bytes).filter(|sum| *sum <= self.limit - kept)
            })
            .is_ok()
    }
}

/// One connection's part of the budget. It is released when dropped.
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    bytes: usize,
    /// The announced size of the request, whose buffer grows step by step.
    pub(super) request_bytes: usize,
    overdraft: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    /// Grows the reservation to a total of `bytes`. Waits until the budget has them. Cancel-safe.
    pub(crate) async fn grow_to(&mut self, bytes: usize) {
        let Some(more) = bytes.checked_sub(self.bytes).filter(|more| *more > 0) else { return };
        if self.overdraft.is_none()
            && !self.budget.try_take(more, self.request_bytes.max(self.bytes + more))
        {
            self.wait_for(more).await;
        } else if self.overdraft.is_some() {
            self.budget.used.fetch_add(more, Ordering::Relaxed);
        }
        self.bytes = bytes;
    }

    /// Grows the reservation for bytes that are useful but not needed, if that takes no wait and none of the part for small requests.
    pub(crate) fn try_grow_to(&mut self, bytes: usize) -> bool {
        let has_room = self.budget.try_take(bytes.saturating_sub(self.bytes), usize::MAX);
        if has_room {
            self.bytes = self.bytes.max(bytes);
        }
        has_room
    }

    /// Returns all bytes to the budget.
    pub(crate) fn release(&mut self) {
        self.shrink_to(0);
    }

    /// Returns all but `bytes` to the budget, and the overdraft unless they need it.
    #[inline]
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let freed = self.bytes.saturating_sub(bytes);
        if freed == 0 && self.overdraft.is_none() {
            return;
        }
        let used = self.budget.used.fetch_sub(freed, Ordering::SeqCst) - freed;
        self.bytes -= freed;
        if self.bytes == 0 || used <= self.budget.limit {
            self.overdraft = None;
        }
        if self.budget.is_short() {
            self.budget.freed.notify_waiters();
        }
    }

    /// Moves all bytes to a new reservation, which belongs to a request.
    pub(crate) fn split_off(&mut self) -> Reservation {
        let budget = Arc::clone(&self.budget);
        if self.overdraft.is_some() {
            budget.is_overdraft_complete.store(true, Ordering::Relaxed);
        }
        Reservation {
            budget,
            bytes: std::mem::take(&mut self.bytes),
            request_bytes: 0,
            overdraft: self.overdraft.take(),
        }
    }

    /// Size of the reservation.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    async fn wait_for(&mut self, more: usize) {
        let budget = Arc::clone(&self.budget);
        let _waiting = CountedWaiter::enter(&budget.waiting);
        budget.wait_began.notify_one();
        loop {
            let mut freed = std::pin::pin!(budget.freed.notified());
            // Enabled before the attempt: otherwise a release in between would be missed.
            freed.as_mut().enable();
            if budget.try_take(more, self.request_bytes.max(self.bytes + more)) {
                return;
            }
            tokio::select! {
                biased;
                () = freed => {}
                permit = Arc::clone(&budget.overdraft).acquire_owned() => {
                    self.overdraft = permit.ok();
                    budget.is_overdraft_complete.store(false, Ordering::Relaxed);
                    budget.used.fetch_add(more, Ordering::Relaxed);
                    return;
                }
            }
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

/// Counts a waiting connection until it is dropped, even if the wait is cancelled.
struct CountedWaiter<'a>(&'a AtomicUsize);

impl<'a> CountedWaiter<'a> {
    fn enter(count: &'a AtomicUsize) -> CountedWaiter<'a> {
        count.fetch_add(1, Ordering::SeqCst);
        CountedWaiter(count)
    }
}

impl Drop for CountedWaiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests;
