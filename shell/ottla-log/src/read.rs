//! The parts of the read path that all partitions share: open segment files, their cache, indexes, and reads of damaged files.
//!
//! A partition's own reads are in `partition/warm.rs` (from the page cache) and `partition/cold.rs` (from the disk).

pub mod index;
pub(crate) mod open_file;
pub(crate) mod handles;
pub(crate) mod salvage;
pub(crate) mod scheduled;
