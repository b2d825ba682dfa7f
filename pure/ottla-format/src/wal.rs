//! The bytes of the write-ahead log. See docs/storage-format.md.

pub mod checksum;
pub mod entry;
pub mod group;
pub mod epoch;
pub mod correction;
pub mod found;
