//! The memory of bodies, streams and consumers. Past its limit a request is refused at once: it never waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::{HttpError, HttpResult};

/// A scan of the console holds this much from its start. Each larger answer, batch, record or text counts by itself.
pub const USUAL_BYTES_MAX: usize = 2 << 20;

/// HTTP's part of `ottla.memory.budget`.
#[derive(Debug)]
pub struct HttpMemory {
    pub limit_bytes: usize,
    used: AtomicUsize,
    /// One permit for work that can wait, and that goes on although no memory is spare.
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

    /// Holds nothing for up to [`USUAL_BYTES_MAX`].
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

    /// For work that can wait. An eighth of the memory stays free for requests, and for the pieces of streams.
    pub fn hold_unhurried(self: &Arc<Self>, bytes: usize) -> Option<HeldMemory> {
        let mut held = self.hold(bytes.saturating_add(self.limit_bytes / 8)).ok()?;
        held.resize(bytes).ok().map(|()| held)
    }

    /// For work that can wait. While half of the memory is in use, only one at a time gets any: consumer instances
    /// and open streams may keep that half for ever.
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
    /// Holds `bytes` in all.
    pub fn resize(&mut self, bytes: usize) -> HttpResult<()> {
        let HttpMemory { limit_bytes, used, .. } = &*self.memory;
        let fits =
            |used: usize| (used - self.bytes).checked_add(bytes).filter(|sum| sum <= limit_bytes);
        used.fetch_update(Relaxed, Relaxed, fits).map_err(|_| {
            HttpError::new(
                503,
                "the node's memory for HTTP is in use; try again, or raise ottla.memory.budget",
            )
        })?;
        self.bytes = bytes;
        Ok(())
    }

    /// Bytes of a response that count until the socket has taken them.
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
