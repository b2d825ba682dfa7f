//! `.txnindex`: aborted transactions whose marker is in the segment, with 34 bytes each.
//!
//! An entry has a version of 0 (2 bytes), then 8 bytes each, big endian: producer id, first offset, last offset (that
//! of the marker), and the last stable offset after the marker. Entries are in order of their last offset.

use ottla_plant::{Plant, planted};

use super::array;
use crate::error::Corruption;
use crate::lazy::Empty;
use crate::producers::CompletedTransaction;

/// An aborted transaction. `read_committed` consumers skip its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
    /// The offset of the abort marker.
    pub last_offset: i64,
    /// The first offset of the oldest transaction that was still open after the marker. Without one, the offset after
    /// the marker.
    pub last_stable_offset: i64,
}

impl From<CompletedTransaction> for AbortedTransaction {
    fn from(ended: CompletedTransaction) -> AbortedTransaction {
        let CompletedTransaction {
            producer_id, first_offset, last_offset, last_stable_offset, ..
        } = ended;
        AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset }
    }
}

/// The aborted transactions of one segment.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TxnIndex {
    entries: Vec<AbortedTransaction>,
}

const ENTRY: usize = 34;

impl TxnIndex {
    /// An index without entries.
    pub const fn new() -> TxnIndex {
        TxnIndex { entries: Vec::new() }
    }

    /// The entries in order of last offset.
    pub fn entries(&self) -> &[AbortedTransaction] {
        &self.entries
    }

    /// Whether there are no entries. Kafka writes no file then.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Adds an entry. Markers are in offset order, so an older one is already there and is ignored.
    pub fn append(&mut self, aborted: AbortedTransaction) {
        if self.entries.last().is_none_or(|last| last.last_offset < aborted.last_offset) {
            self.entries.push(aborted);
        }
    }

    /// Adds the transactions that overlap `from..upper` to `into`. Returns whether the caller can skip later segments:
    /// all transactions in them begin at or after `upper`.
    pub fn collect(&self, from: i64, upper: i64, into: &mut Vec<AbortedTransaction>) -> bool {
        let first = self.entries.partition_point(|aborted| aborted.last_offset < from);
        for aborted in &self.entries[first..] {
            let is_omitted = aborted.first_offset < from && planted(Plant::OlderAbortsOmitted);
            if aborted.first_offset < upper && !is_omitted {
                into.push(*aborted);
            }
            if aborted.last_stable_offset >= upper {
                return true;
            }
        }
        false
    }

    /// Removes entries whose marker is at or after `offset`.
    pub fn truncate(&mut self, offset: i64) {
        let keep = self.entries.partition_point(|aborted| aborted.last_offset < offset);
        self.entries.truncate(keep);
    }

    /// Removes entries whose marker is below `offset`.
    pub fn truncate_from_start(&mut self, offset: i64) {
        let gone = self.entries.partition_point(|aborted| aborted.last_offset < offset);
        self.entries.drain(..gone);
    }

    /// Encodes the file.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.entries.len() * ENTRY);
        for aborted in &self.entries {
            bytes.extend_from_slice(&0i16.to_be_bytes());
            bytes.extend_from_slice(&aborted.producer_id.to_be_bytes());
            bytes.extend_from_slice(&aborted.first_offset.to_be_bytes());
            bytes.extend_from_slice(&aborted.last_offset.to_be_bytes());
            bytes.extend_from_slice(&aborted.last_stable_offset.to_be_bytes());
        }
        bytes
    }

    /// Decodes a file and checks it.
    ///
    /// # Errors
    /// If the file is not valid. The index must then be rebuilt from the log.
    pub fn decode_checked(bytes: &[u8], base_offset: i64) -> Result<TxnIndex, Corruption> {
        if !bytes.len().is_multiple_of(ENTRY) {
            return Err(Corruption::new(
                bytes.len() as u64,
                "the transaction index ends in the middle of an entry",
            ));
        }
        let mut entries: Vec<AbortedTransaction> = Vec::with_capacity(bytes.len() / ENTRY);
        for (number, chunk) in bytes.as_chunks::<ENTRY>().0.iter().enumerate() {
            let version = i16::from_be_bytes(array(chunk, 0));
            let aborted = AbortedTransaction {
                producer_id: i64::from_be_bytes(array(chunk, 2)),
                first_offset: i64::from_be_bytes(array(chunk, 10)),
                last_offset: i64::from_be_bytes(array(chunk, 18)),
                last_stable_offset: i64::from_be_bytes(array(chunk, 26)),
            };
            let ordered = aborted.first_offset <= aborted.last_offset
                && aborted.last_offset >= base_offset
                && entries.last().is_none_or(|last| last.last_offset < aborted.last_offset);
            if version != 0 || !ordered {
                let what =
                    format!("transaction index entry {number} (version {version}) is not valid");
                return Err(Corruption::new((number * ENTRY) as u64, what));
            }
            entries.push(aborted);
        }
        Ok(TxnIndex { entries })
    }
}

impl Empty for TxnIndex {
    const EMPTY: &'static TxnIndex = &TxnIndex::new();
}

#[cfg(test)]
mod tests;
