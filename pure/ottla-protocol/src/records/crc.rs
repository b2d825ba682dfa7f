//! Checksums of records: CRC-32C for batches, CRC-32 for old messages.

use crc_fast::{CrcAlgorithm, checksum};

// If it were inlined, each calling crate would compile the routines for all kinds of processors again.
#[inline(never)]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

pub fn crc32(bytes: &[u8]) -> u32 {
    checksum(CrcAlgorithm::Crc32IsoHdlc, bytes) as u32
}
