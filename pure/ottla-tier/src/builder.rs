//! Builds the index of a tiered storage object while its batches are uploaded, and checks each batch on the way.

use std::ops::Range;

use bytes::Bytes;
use ottla_format::epochs::EpochCache;
use ottla_format::index::{AbortedTransaction, TxnIndex};
use ottla_format::producers::{Producers, end_marker};
use ottla_protocol::records::{batches, crc32c};

use crate::index::{TierChunk, TierIndex};
use crate::object::TierObject;

/// An object that is being uploaded.
pub struct TierObjectBuilder {
    object: TierObject,
    chunks: Vec<TierChunk>,
    /// The producer state, which is carried over from the previous object and updated with each batch. So the log needs no producer
    /// snapshot at the end of each segment.
    producers: Producers,
    next_offset: i64,
}

impl TierObjectBuilder {
    /// `producers` is the producer state at the object's first offset.
    pub fn new(object: TierObject, producers: Producers) -> TierObjectBuilder {
        let next_offset = object.offsets.start;
        TierObjectBuilder { object, chunks: Vec::new(), producers, next_offset }
    }

    /// The offsets that have not been added yet.
    pub fn rest(&self) -> Range<i64> {
        self.next_offset..self.object.offsets.end
    }

    /// Adds the next chunk.
    ///
    /// # Errors
    /// If a batch is out of order, or does not fit the object's name.
    pub fn add(&mut self, chunk: &Bytes) -> Result<(), String> {
        let mut max_timestamp = -1;
        let start = self.chunks.last().map_or(0, |last| last.bytes.end);
        for (number, batch) in batches(chunk).enumerate() {
            let (header, batch) = batch.map_err(|error| error.to_string())?;
            // After DeleteRecords, the log start offset may lie within the first batch.
            let is_first = start == 0 && number == 0;
            let first = if is_first { header.last_offset() } else { header.base_offset };
            if first < self.next_offset || header.next_offset() > self.object.offsets.end {
                return Err(format!("the batch at offset {} is out of order", header.base_offset));
            }
            let marker = end_marker(&header, &batch).map_err(|error| error.to_string())?;
            self.producers.apply(&header, marker);
            self.next_offset = header.next_offset();
            max_timestamp = max_timestamp.max(header.max_timestamp);
        }
        if max_timestamp > self.object.newest_ms {
            return Err(format!("the segment has the unexpected timestamp {max_timestamp}"));
        }
        self.producers.on_high_watermark(self.next_offset);
        let bytes = start..start + chunk.len() as u64;
        let end_offset = self.next_offset;
        self.chunks.push(TierChunk { bytes, end_offset, max_timestamp, crc: crc32c(chunk) });
        Ok(())
    }

    /// Returns the bytes that follow the batches in the object. `aborted` are the transactions that overlap the object. Producers
    /// that have not written since `idle_before_ms` are left out.
    ///
    /// # Errors
    /// If the size of the batches differs from that in the object's name.
    pub fn finish(
        mut self,
        aborted: &[AbortedTransaction],
        mut epochs: EpochCache,
        idle_before_ms: i64,
    ) -> Result<Vec<u8>, String> {
        let found = self.chunks.last().map_or(0, |c| c.bytes.end);
        let expected = self.object.bytes;
        if found != expected {
            return Err(format!("the segment has {found} bytes instead of {expected}"));
        }
        let mut index = TxnIndex::new();
        aborted.iter().for_each(|one| index.append(*one));
        epochs.truncate_from_end(self.object.offsets.end);
        self.producers.expire(idle_before_ms, 0);
        Ok(TierIndex::encode(&self.object, &self.chunks, &index, &epochs, &self.producers))
    }
}
