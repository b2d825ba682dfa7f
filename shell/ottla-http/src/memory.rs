//! Accounts for the memory of HTTP bodies, streams and consumers. At the limit a request is rejected at once. Only slow bodies wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use crate::error::{HttpError, HttpResult};

/// The memory that a record scan of the console reserves when it starts. Any larger response, batch, record or text is accounted
/// for separately.
pub const USUAL_BYTES_MAX: usize = 2 << 20;

/// HTTP's part of `ottla.memory.budget`.
#[derive(Debug)]
pub struct HttpMemory {
    pub limit_bytes: usize,
    used: AtomicUsize,
    /// Lets one piece of background work at a time proceed although no memory is spare, so that it cannot starve.
    exception: Arc<Semaphore>,
    /// One permit for each KiB of half the memory.
    slow_bodies: Semaphore,
}

/// Bytes that count as used until this is dropped.
#[derive(Debug)]
pub struct HeldMemory {
    memory: Arc<HttpMemory>,
    bytes: usize,
    _exception: Option<OwnedSemaphorePermit>,
}

impl HttpMemory {
    pub fn new(limit_bytes: usize) -> Arc<HttpMemory> {
        Arc::new(HttpMemory {
            limit_bytes,
            used: AtomicUsize::new(0),
            exception: Arc::new(Semaphore::new(1)),
            slow_bodies: Semaphore::new((limit_bytes / 2).div_ceil(1024)),
        })
    }

    pub fn hold(self: &Arc<Self>, bytes: usize) -> HttpResult<HeldMemory> {
        let mut held = HeldMemory { memory: Arc::clone(self), bytes: 0, _exception: None };
        held.resize(bytes).map(|()| held)
    }

    /// Whether a slow body must take its turn before it gets more memory.
    pub(crate) fn is_busy(&self) -> bool {
        self.used.load(Relaxed) > self.limit_bytes / 8
    }

    /// Waits until a slow body of `bytes` fits into half of the memory, beside the other bodies that have their turn. The rest stays
    /// free for quick requests.
    pub(crate) async fn slow_body_turn(&self, bytes: usize) -> SemaphorePermit<'_> {
        let kib = bytes.min(self.limit_bytes / 2).div_ceil(1024);
        let turn = self.slow_bodies.acquire_many(u32::try_from(kib).unwrap_or(u32::MAX));
        turn.await.expect("nobody closes the semaphore")
    }

    /// Reserves memory only for sizes above [`USUAL_BYTES_MAX`].
    pub fn hold_if_large(self: &Arc<Self>, bytes: usize) -> HttpResult<HeldMemory> {
        self.hold(if bytes > USUAL_BYTES_MAX { bytes } else { 0 }).map_err(|_| {
            let message = format!(
                "these records need {} MiB, and the node has not that much memory for HTTP free; \
                 try again, raise ottla.memory.budget, or use `ottla consume`",
                bytes.div_ceil(1 << 20)
            );
            HttpError::new(503, message)
        })
    }

    /// Reserves memory for work that can wait. Leaves an eighth of the memory free for requests and for chunks of streams.
    pub fn hold_low_priority(self: &Arc<Self>, bytes: usize) -> Option<HeldMemory> {
        let mut held = self.hold(bytes.saturating_add(self.limit_bytes / 8)).ok()?;
        held.resize(bytes).ok().map(|()| held)
    }

    /// Reserves memory for work that can wait, normally only while less than half is in use. Beyond that, one piece of work at a
    /// time still gets memory, because consumer instances and open streams may occupy that half indefinitely.
    pub fn hold_spare(self: &Arc<Self>, bytes: usize) -> Option<HeldMemory> {
        let exception = match self.used.load(Relaxed) < self.limit_bytes / 2 {
            true => None,
            false => Some(Arc::clone(&self.exception).try_acquire_owned().ok()?),
        };
        let mut held = HeldMemory { memory: Arc::clone(self), bytes: 0, _exception: exception };
        held.resize(bytes).ok().map(|()| held)
    }
}

impl HeldMemory {
    /// Changes the reservation to `bytes` in total.
    pub fn resize(&mut self, bytes: usize) -> HttpResult<()> {
        let HttpMemory { limit_bytes, used, .. } = &*self.memory;
        let fits =
            |used: usize| (used - self.bytes).checked_add(bytes).filter(|sum| sum <= limit_bytes);
        used.try_update(Relaxed, Relaxed, fits).map_err(|_| in_use())?;
        self.bytes = bytes;
        Ok(())
    }

    /// Attaches the reservation to the bytes of a response, so that it lasts until they are written to the socket.
    pub fn with(self, bytes: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        Bytes::from_owner(CountedBytes { bytes, _memory: self })
    }
}

pub(crate) fn in_use() -> HttpError {
    let text = "the node's memory for HTTP is in use; try again, or raise ottla.memory.budget";
    HttpError::new(503, text)
}

struct CountedBytes<T> {
    bytes: T,
    _memory: HeldMemory,
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for CountedBytes<T> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

impl Drop for HeldMemory {
    fn drop(&mut self) {
        self.memory.used.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::HttpMemory;

    #[test]
    fn slow_bodies_take_turns_in_half_of_the_memory() {
        let memory = HttpMemory::new(8 << 20);
        let try_turn = || {
            let turn = pin!(memory.slow_body_turn(1_000_000));
            turn.poll(&mut Context::from_waker(Waker::noop()))
        };
        let turns = [(); 5].map(|()| try_turn());
        assert_eq!(turns.each_ref().map(Poll::is_ready), [true, true, true, true, false]);
        drop(turns);
        assert!(try_turn().is_ready());
    }
}
