//! The memory of bodies, streams and consumers. Past its limit a request is refused at once: it never waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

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
}

impl Drop for HeldMemory {
    fn drop(&mut self) {
        self.memory.used.fetch_sub(self.bytes, Relaxed);
    }
}
