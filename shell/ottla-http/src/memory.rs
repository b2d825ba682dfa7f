//! Accounts for the memory of HTTP bodies, streams and consumers. At the limit a request is rejected at once; it never waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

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
        })
    }

    pub fn hold(self: &Arc<Self>, bytes: usize) -> HttpResult<HeldMemory> {
        let mut held = HeldMemory { memory: Arc::clone(self), bytes: 0, _exception: None };
        held.resize(bytes).map(|()| held)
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
        used.try_update(Relaxed, Relaxed, fits).map_err(|_| {
            HttpError::new(
                503,
                "the node's memory for HTTP is in use; try again, or raise ottla.memory.budget",
            )
        })?;
        self.bytes = bytes;
        Ok(())
    }

    /// Attaches the reservation to the bytes of a response, so that it lasts until they are written to the socket.
    pub fn with(self, bytes: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        Bytes::from_owner(CountedBytes { bytes, _memory: self })
    }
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
