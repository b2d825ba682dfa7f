//! The parts of the write path that all partitions share: the write-ahead log, the batches in memory, the checkpoint file, and
//! the accounting of disk space.
//!
//! An append begins in `partition/append.rs`, and `partition/flush.rs` writes its batches to segments.

pub(crate) mod retained;
pub(crate) mod tail;
pub(crate) mod wal;
pub(crate) mod checkpoint;
pub(crate) mod space;
pub(crate) mod sync_requests;
