//! Large batches that stay in the buffer of their request, instead of being copied to a staging buffer.
//!
//! A leader must write the base offset and its epoch into each batch, but the request's buffer is shared and cannot change.
//! Both fields lie in the first 16 bytes, before the part that the CRC covers. So the log keeps a corrected copy of those
//! bytes, and writes and sends the batch as two slices.

use std::ops::Range;
use std::sync::OnceLock;

use bytes::Bytes;
use ottla_protocol::records::{set_base_offset, set_leader_epoch};

/// Whole batches in the memory in which they were received.
#[derive(Debug)]
pub(crate) struct RetainedRecords {
    records: Bytes,
    /// Replaces the first bytes of `records`, which then hold exactly one batch.
    prefix: Option<[u8; PREFIX_BYTES]>,
    /// The batch with its prefix, for readers that need it in one piece. A share group may read a batch once for each of its
    /// records, so the copy is made only once.
    joined: OnceLock<Bytes>,
}

impl RetainedRecords {
    /// Batches that have their offsets already, because they come from a leader.
    pub(crate) fn unchanged(records: Bytes) -> RetainedRecords {
        RetainedRecords { records, prefix: None, joined: OnceLock::new() }
    }

    /// One batch of a producer, with the offset and the epoch that the leader gives it.
    pub(crate) fn assigned(batch: Bytes, base_offset: i64, leader_epoch: i32) -> RetainedRecords {
        let mut prefix = *batch.first_chunk().expect("a validated batch has a header");
        set_base_offset(&mut prefix, base_offset);
        set_leader_epoch(&mut prefix, leader_epoch);
        RetainedRecords { records: batch, prefix: Some(prefix), joined: OnceLock::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    /// The bytes of whole batches, in order. The first slice may be empty.
    pub(crate) fn slices(&self, range: Range<usize>) -> [&[u8]; 2] {
        match &self.prefix {
            Some(prefix) => [prefix, &self.records[PREFIX_BYTES..]],
            None => [&[], &self.records[range]],
        }
    }

    /// Like [`RetainedRecords::slices`], with references that keep the bytes in memory.
    pub(crate) fn share_slices(&self, range: Range<usize>) -> [Bytes; 2] {
        match &self.prefix {
            Some(prefix) => [Bytes::copy_from_slice(prefix), self.records.slice(PREFIX_BYTES..)],
            None => [Bytes::new(), self.records.slice(range)],
        }
    }

    /// The bytes of whole batches in one piece.
    pub(crate) fn share(&self, range: Range<usize>) -> Bytes {
        match self.prefix {
            Some(_) => self.joined.get_or_init(|| self.slices(range).concat().into()).clone(),
            None => self.records.slice(range),
        }
    }
}

/// The base offset, the length and the leader epoch of a batch.
const PREFIX_BYTES: usize = 16;
