//! Positions (LSNs) of the write-ahead log: how far each step of its work has come.

use std::sync::atomic::AtomicU64;

/// `checkpointed <= flushed <= durable <= next`, and `synced <= durable`. No position ever falls.
pub(super) struct LsnWatermarks {
    /// The position after the last staged entry.
    pub(super) next: AtomicU64,
    /// All entries below are durable (`flush=wal`) or written (`flush=none`).
    pub(super) durable: AtomicU64,
    /// All entries below are synced. Only `flush=none` uses it.
    pub(super) synced: AtomicU64,
    /// All entries below are in segments.
    pub(super) flushed: AtomicU64,
    /// A checkpoint covers all entries below.
    pub(super) checkpointed: AtomicU64,
    /// The checkpoint that is being written will cover all entries below. Only `flush=none` uses it.
    pub(super) covering: AtomicU64,
}

impl LsnWatermarks {
    pub(super) fn new(start_lsn: u64) -> LsnWatermarks {
        LsnWatermarks {
            next: AtomicU64::new(start_lsn),
            durable: AtomicU64::new(start_lsn),
            synced: AtomicU64::new(start_lsn),
            flushed: AtomicU64::new(start_lsn),
            checkpointed: AtomicU64::new(start_lsn),
            covering: AtomicU64::new(start_lsn),
        }
    }
}
