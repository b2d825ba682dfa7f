//! The node's memory budget for requests that are being received.
//!
//! All connections together stay within the limit, with one exception: a single connection at a time may exceed it to
//! complete its request (the overdraft). Otherwise partly received requests could use up the budget, and none of them
//! would ever be complete.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Limit of the memory that all connections together may occupy.
pub(crate) struct Budget {
    limit: usize,
    used: AtomicUsize,
    /// Number of connections that wait for memory.
    waiting: AtomicUsize,
    freed: Notify,
    overdraft: Arc<Semaphore>,
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Arc<Budget> {
        Arc::new(Budget {
            limit,
            used: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            freed: Notify::new(),
            overdraft: Arc::new(Semaphore::new(1)),
        })
    }

    /// An empty reservation. It can grow.
    pub(crate) fn reserve(self: &Arc<Self>) -> Reservation {
        Reservation { budget: Arc::clone(self), bytes: 0, overdraft: None }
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

    fn try_take(&self, bytes: usize) -> bool {
        self.used
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, |used| {
                used.checked_add(bytes).filter(|sum| *sum <= self.limit)
            })
            .is_ok()
    }
}

/// One connection's part of the budget. It is released when dropped.
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    bytes: usize,
    overdraft: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    /// Grows the reservation to a total of `bytes`. Waits until the budget has them. Cancel-safe.
    pub(crate) async fn grow_to(&mut self, bytes: usize) {
        let Some(more) = bytes.checked_sub(self.bytes).filter(|more| *more > 0) else { return };
        if self.overdraft.is_none() && !self.budget.try_take(more) {
            self.wait_for(more).await;
        } else if self.overdraft.is_some() {
            self.budget.used.fetch_add(more, Ordering::Relaxed);
        }
        self.bytes = bytes;
    }

    /// Returns all bytes to the budget.
    pub(crate) fn release(&mut self) {
        if self.bytes == 0 && self.overdraft.is_none() {
            return;
        }
        self.budget.used.fetch_sub(self.bytes, Ordering::SeqCst);
        self.bytes = 0;
        self.overdraft = None;
        if self.budget.is_short() {
            self.budget.freed.notify_waiters();
        }
    }

    /// Moves all bytes to a new reservation, which belongs to a request.
    pub(crate) fn split_off(&mut self) -> Reservation {
        let budget = Arc::clone(&self.budget);
        Reservation {
            budget,
            bytes: std::mem::take(&mut self.bytes),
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
        loop {
            let mut freed = std::pin::pin!(budget.freed.notified());
            // Enabled before the attempt: otherwise a release in between would be missed.
            freed.as_mut().enable();
            if budget.try_take(more) {
                return;
            }
            tokio::select! {
                biased;
                () = freed => {}
                permit = Arc::clone(&budget.overdraft).acquire_owned() => {
                    self.overdraft = permit.ok();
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
