//! The node's memory budget for requests that are being received.
//!
//! The budget has two halves. In the *shared half*, a request takes memory step by step as its bytes arrive, as long as all the rest
//! would fit too. Large requests leave a part of that half to small ones, so that a modest client does not wait behind a bulk load.
//! Slow requests leave a part to quick ones, so that a nearby client does not wait for slow links.
//!
//! A request that finds no room there queues for the *reserved half*, which sets its whole announced size aside at once. Such a
//! request never waits for memory again. Otherwise partly received requests could use up the budget, and none of them would ever be
//! complete.
//!
//! All connections together stay within the limit, except for one request at a time that is too large for the reserved half.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ottla_env::Env;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// A request of more bytes than this is large.
const SMALL_BYTES_MAX: usize = 128 << 10;
/// The log has a warning if connections still wait this long after one began to, and then none for [`WARNING_PAUSE`].
const WARNING_DELAY: Duration = Duration::from_millis(200);
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// Limit of the memory that all connections together may occupy.
pub(crate) struct Budget {
    limit: usize,
    /// Bytes in use in the shared half.
    shared_used: AtomicUsize,
    /// Bytes in use in the reserved half. More are set aside.
    reserved_used: AtomicUsize,
    /// One permit for each byte of the reserved half.
    reserved: Arc<Semaphore>,
    /// Number of connections that wait for memory.
    waiting: AtomicUsize,
    /// Shared memory was returned. All quick requests hear of it.
    freed: Notify,
    /// Slow requests hear of it one after another, because hundreds of them would be woken in vain after each quick request.
    freed_for_slow: Notify,
    wait_began: Notify,
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Arc<Budget> {
        Arc::new(Budget {
            limit,
            shared_used: AtomicUsize::new(0),
            reserved_used: AtomicUsize::new(0),
            reserved: Arc::new(Semaphore::new(reserved_bytes(limit) as usize)),
            waiting: AtomicUsize::new(0),
            freed: Notify::new(),
            freed_for_slow: Notify::new(),
            wait_began: Notify::new(),
        })
    }

    /// An empty reservation. It can grow.
    pub(crate) fn reserve(self: &Arc<Self>) -> Reservation {
        Reservation {
            budget: Arc::clone(self),
            bytes: 0,
            request_bytes: 0,
            is_slow: false,
            whole: None,
            place: None,
        }
    }

    /// The limit in bytes for all connections together.
    pub(crate) fn limit_bytes(&self) -> usize {
        self.limit
    }

    /// Bytes in use.
    pub(crate) fn used(&self) -> usize {
        self.shared_used.load(Ordering::Relaxed) + self.reserved_used.load(Ordering::Relaxed)
    }

    /// The limit in bytes, and the number of connections that wait for memory.
    pub(crate) fn pressure(&self) -> (usize, usize) {
        (self.limit, self.waiting.load(Ordering::Relaxed))
    }

    /// Whether a connection waits for memory. Stalled connections are then closed.
    pub(crate) fn is_short(&self) -> bool {
        self.waiting.load(Ordering::SeqCst) > 0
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

    /// The use of the shared half up to which a request may take memory from it.
    #[inline]
    fn shared_limit(&self, request_bytes: usize, is_slow: bool) -> usize {
        let sixteenths = match (is_slow, request_bytes > SMALL_BYTES_MAX) {
            (false, false) => 8,
            (false, true) => 7,
            (true, false) => 6,
            (true, true) => 5,
        };
        self.limit / 16 * sixteenths
    }

    #[inline]
    fn try_take_shared(&self, bytes: usize, limit: usize) -> bool {
        self.shared_used
            .try_update(Ordering::SeqCst, Ordering::SeqCst, |used| {
                used.checked_add(bytes).filter(|sum| *sum <= limit)
            })
            .is_ok()
    }

    #[inline]
    fn return_shared(&self, bytes: usize) {
        self.shared_used.fetch_sub(bytes, Ordering::SeqCst);
        if self.is_short() {
            self.freed.notify_waiters();
            self.freed_for_slow.notify_one();
        }
    }

    /// The permits for a whole request. The largest ones get three quarters of the reserved half. So only one of them at a time
    /// exceeds its permits, and it does not have to wait for a few small requests that stay for long.
    fn permits(&self, request_bytes: usize) -> u32 {
        u32::try_from(request_bytes).unwrap_or(u32::MAX).min(reserved_bytes(self.limit) / 4 * 3)
    }
}

/// The size of the reserved half. The cap is what a semaphore can count, and is above the size of any request.
fn reserved_bytes(limit: usize) -> u32 {
    u32::try_from((limit / 2).min(Semaphore::MAX_PERMITS)).unwrap_or(u32::MAX)
}

/// One connection's part of the budget. It is released when dropped.
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    bytes: usize,
    /// The final size of the request's buffer, which grows step by step.
    pub(super) request_bytes: usize,
    /// The request arrives slowly.
    pub(super) is_slow: bool,
    /// Set if `bytes` lie in the reserved half.
    whole: Option<WholeRequest>,
    /// The place in the queue for the reserved half. It outlasts a wait, because each timer of the connection cancels that.
    place: Option<Pin<Box<dyn Future<Output = WholeRequest> + Send + Sync>>>,
}

/// The memory that the reserved half has set aside for one request.
struct WholeRequest {
    bytes: usize,
    _permits: OwnedSemaphorePermit,
}

impl Reservation {
    /// Grows the reservation to a total of `bytes`. Waits until the budget has them. Cancel-safe.
    /// The place in the queue stays until [`Reservation::leave_queue`] is called.
    pub(crate) async fn grow_to(&mut self, bytes: usize) {
        if bytes > self.bytes && !self.try_grow(bytes) {
            self.wait_for(bytes).await;
        }
    }

    /// Grows the reservation for bytes that are useful but not needed, if that takes no wait and none of the part for small requests.
    pub(crate) fn try_grow_to(&mut self, bytes: usize) -> bool {
        let limit = self.budget.shared_limit(usize::MAX, self.is_slow);
        let more = bytes.saturating_sub(self.bytes);
        let has_room = self.whole.is_none() && self.budget.try_take_shared(more, limit);
        if has_room {
            self.bytes += more;
        }
        has_room
    }

    /// Whether the connection must take no more memory than its request needs.
    #[inline]
    pub(super) fn must_be_exact(&self) -> bool {
        let is_half_used = self.budget.shared_used.load(Ordering::Relaxed) > self.budget.limit / 4;
        is_half_used || self.is_slow || self.whole.is_some()
    }

    /// Whether this reservation has shared memory that it would not get now.
    pub(super) fn exceeds_share(&self) -> bool {
        let limit = self.budget.shared_limit(self.request_bytes, self.is_slow);
        self.whole.is_none() && self.budget.shared_used.load(Ordering::Relaxed) > limit
    }

    /// Gives up the place in the queue, so that no memory is set aside for a connection that is not read.
    #[inline]
    pub(super) fn leave_queue(&mut self) {
        self.place = None;
    }

    /// Returns all bytes to the budget.
    pub(crate) fn release(&mut self) {
        self.shrink_to(0);
    }

    /// Returns all but `bytes` to the budget. Memory that is set aside returns with the last byte.
    #[inline]
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let freed = self.bytes.saturating_sub(bytes);
        if freed == 0 {
            return;
        }
        self.bytes -= freed;
        if self.whole.is_none() {
            return self.budget.return_shared(freed);
        }
        self.budget.reserved_used.fetch_sub(freed, Ordering::Relaxed);
        if self.bytes == 0 {
            self.whole = None;
        }
    }

    /// Moves all bytes to a new reservation, which belongs to a request.
    pub(crate) fn split_off(&mut self) -> Reservation {
        let mut of_request = self.budget.reserve();
        of_request.bytes = std::mem::take(&mut self.bytes);
        of_request.whole = self.whole.take();
        of_request
    }

    /// Size of the reservation.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows to `bytes` in either half, if that takes no wait.
    fn try_grow(&mut self, bytes: usize) -> bool {
        if self.whole.take_if(|whole| whole.bytes < bytes).is_some() {
            // The buffer of a small request has gone on to a larger one. To wait with permits could end in a deadlock.
            self.budget.reserved_used.fetch_sub(self.bytes, Ordering::Relaxed);
            self.budget.shared_used.fetch_add(self.bytes, Ordering::SeqCst);
        }
        let more = bytes - self.bytes;
        let final_bytes = self.request_bytes.max(bytes);
        // Without room for the rest, requests that wait for their next step could fill the shared half.
        let limit =
            self.budget.shared_limit(final_bytes, self.is_slow).saturating_sub(final_bytes - bytes);
        if self.whole.is_none() && !self.budget.try_take_shared(more, limit) {
            // This fails while others queue, because they get each permit that is returned.
            let reserved = Arc::clone(&self.budget.reserved);
            match reserved.try_acquire_many_owned(self.budget.permits(final_bytes)) {
                Ok(permits) => self.move_to(WholeRequest { bytes: final_bytes, _permits: permits }),
                Err(_) => return false,
            }
        }
        if self.whole.is_some() {
            self.budget.reserved_used.fetch_add(more, Ordering::Relaxed);
        }
        self.bytes = bytes;
        true
    }

    /// Moves the bytes from the shared half to the reserved one.
    fn move_to(&mut self, whole: WholeRequest) {
        self.whole = Some(whole);
        self.budget.return_shared(self.bytes);
        self.budget.reserved_used.fetch_add(self.bytes, Ordering::Relaxed);
    }

    async fn wait_for(&mut self, bytes: usize) {
        let budget = Arc::clone(&self.budget);
        let _waiting = CountedWaiter::enter(&budget.waiting);
        budget.wait_began.notify_one();
        loop {
            let freed = if self.is_slow { &budget.freed_for_slow } else { &budget.freed };
            let mut freed = std::pin::pin!(freed.notified());
            // Enabled before the attempt: otherwise a release in between would be missed.
            freed.as_mut().enable();
            if self.try_grow(bytes) {
                // There may be room for the next one too.
                return budget.freed_for_slow.notify_one();
            }
            let final_bytes = self.request_bytes.max(bytes);
            let place = self.place.get_or_insert_with(|| {
                let turn =
                    Arc::clone(&budget.reserved).acquire_many_owned(budget.permits(final_bytes));
                Box::pin(async move {
                    let permits = turn.await.expect("nobody closes the semaphore");
                    WholeRequest { bytes: final_bytes, _permits: permits }
                })
            });
            tokio::select! {
                biased;
                whole = place => {
                    self.leave_queue();
                    self.move_to(whole);
                }
                () = freed => {}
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
