//! A reader's position in a partition. It does no I/O: a [`PartitionCursor`] says what to ask the leader next, and turns the answer into
//! batches, a gap or a divergence. How to react to those is up to the reader.
//!
//! # Invariants
//!
//! - The position moves only when the reader moves it, and moves back only by [`PartitionCursor::move_to`].
//! - After a reconnect, no batch is handed out until the leader's log has been compared with all that the position knows (ADR 63).
//! - A divergence lies below the position, and a gap above it.
//! - Compaction is never a divergence.

mod position;
mod batches;
mod cursor;

pub use batches::{
    AbortFilter, FetchedBatch, FetchedBatches, UNPACKED_BYTES_MAX, committed_records,
};
pub use cursor::{
    CursorEvent, CursorOptions, CursorStep, Divergence, FetchPoint, LeaderView, PartitionCursor,
};
pub use position::{Fingerprint, LogPosition};
