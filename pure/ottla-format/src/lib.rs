//! The files of a data directory as values, and the rules of a log that need no disk: segments, indexes, producers, leader epochs,
//! the checkpoint, the write-ahead log, retention and compaction. `docs/storage-format.md` describes the bytes.
//!
//! Bytes come through [`index::ReadAt`]. `ottla-log` opens and writes the files.

pub mod error;
pub mod id;
pub mod origin;
pub mod config;
pub mod epochs;
pub mod lazy;
pub mod producers;
pub mod index;
pub mod segment;
pub mod retention;
pub mod kafka_dir;
pub mod wal;
pub mod checkpoint;
pub mod cleaner;
