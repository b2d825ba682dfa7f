//! The memory of bodies, streams and consumers. Past its limit a request is refused at once: it never waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;

use crate::error::{HttpError, HttpResult};

/// HTTP's part of `ottla.memory.budget`.
pub(crate) struct HttpMemory {
    pub(crate) limit_bytes: usize,
    used: AtomicUsize,
}

/// Bytes that count as used until this is dropped.
pub(crate) struct HeldMemory {
    memory: Arc<HttpMemory>,
    bytes: usize,
}

impl HttpMemory {
    pub(crate) fn new(limit_bytes: usize) -> Arc<HttpMemory> {
        Arc::new(HttpMemory { limit_bytes, used: AtomicUsize::new(0) })
    }

    pub(crate) fn hold(self: &Arc<Self>, bytes: usize) -> HttpResult<HeldMemory> {
        let mut held = HeldMemory { memory: Arc::clone(self), bytes: 0 };
        held.resize(bytes).map(|()| held)
    }

    /// For work that can wait. `None` while half of the memory is in use.
    pub(crate) fn hold_spare(self: &Arc<Self>, bytes: usize) -> Option<HeldMemory> {
        (self.used.load(Relaxed) < self.limit_bytes / 2).then(|| self.hold(bytes).ok())?
    }
}

impl HeldMemory {
    /// Holds `bytes` in all.
    pub(crate) fn resize(&mut self, bytes: usize) -> HttpResult<()> {
        let HttpMemory { limit_bytes, used } = &*self.memory;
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
    pub(crate) fn with(self, bytes: impl AsRef<[u8]> + Send + 'static) -> Bytes {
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
