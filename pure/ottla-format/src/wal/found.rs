//! Finds the valid WAL groups in the files of a write-ahead log at startup. A WAL group is the entries of one write.

use std::ops::Range;
use std::path::PathBuf;

use bytes::Bytes;

use super::correction::{CorrectedBit, correct};
use super::group::{GROUP_ALIGNMENT, GroupHeader, HEADER_BYTES, WalEpochId};

/// A small file that names the newest WAL file of an epoch, so that startup notices if that file is lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewestFileNote {
    pub epoch: u64,
    pub start_lsn: u64,
    /// The length of that file. Releases before 0.5.0 do not note it, and a crash may lose it.
    pub file_bytes: Option<u64>,
    pub path: PathBuf,
}

/// A file of the write-ahead log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalFile {
    pub start_lsn: u64,
    pub path: PathBuf,
}

/// A valid group and its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundGroup {
    /// Index of the file in the scanned list.
    pub file: usize,
    pub position: usize,
    pub header: GroupHeader,
    /// Set if one bit of the group is flipped in the file. It is corrected when the payload is read.
    pub flipped: Option<CorrectedBit>,
}

impl FoundGroup {
    /// The position after the group in its file.
    pub fn end(&self) -> u64 {
        self.position as u64 + u64::from(self.header.padded_bytes)
    }

    /// The payload. `file` has the bytes of the group's file.
    pub fn payload(&self, file: &Bytes) -> Bytes {
        self.restore(file.slice(self.place()))
    }

    /// Returns the payload with its flipped bit corrected, if it has one. `stored` are the file's bytes at [`FoundGroup::place`].
    pub fn restore(&self, stored: Bytes) -> Bytes {
        match self.flipped {
            Some(bit) => bit.restore(stored),
            None => stored,
        }
    }

    /// The place of the payload in the file.
    pub fn place(&self) -> Range<usize> {
        let start = self.position + HEADER_BYTES;
        start..start + self.header.payload_bytes as usize
    }
}

/// The valid groups in a file that begin at or after position `from_lsn`. Each begins at or after the end of the
/// previous one.
pub fn groups(wal_epoch: &WalEpochId, bytes: &[u8], file: usize, from_lsn: u64) -> Vec<FoundGroup> {
    let mut found = Vec::new();
    let mut position = 0;
    let mut least = from_lsn;
    let mut expected_at = 0;
    while position + HEADER_BYTES <= bytes.len() {
        let parsed = match GroupHeader::parse(wal_epoch, &bytes[position..]) {
            None if position == expected_at => {
                correct(wal_epoch, &bytes[position..]).map(|(header, bit)| (header, Some(bit)))
            }
            whole => whole.map(|header| (header, None)),
        };
        match parsed {
            Some((header, flipped)) if header.start_lsn >= least => {
                found.push(FoundGroup { file, position, header, flipped });
                least = header.end_lsn();
                position += header.padded_bytes as usize;
                expected_at = position;
            }
            // This group is torn, or from an earlier WAL epoch, or was never written. A valid one may follow.
            _ => position += GROUP_ALIGNMENT,
        }
    }
    found
}
