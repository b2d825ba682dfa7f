//! The background work of an open data directory: flushes, checkpoints, retention, compaction, rewriting damaged segments, and
//! deleting folders.

pub(crate) mod removal;
pub(crate) mod segment_writer;
pub(crate) mod cleaning;
pub(crate) mod rewrite;
pub(crate) mod aside_check;
pub(crate) mod flusher;
pub(crate) mod syncer;
