//! `.index`: offset minus base offset, and position. Each has 4 bytes, big endian. There is about one entry for 4 KiB
//! of log.
//!
//! An entry has the LAST offset of a batch, and the position where this batch begins. So a lookup returns where a
//! search must start, not where the offset is.

use std::io;

use super::{ReadAt, array, partition_point};
use crate::error::Corruption;

/// One entry, with its absolute offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetEntry {
    pub offset: i64,
    pub position: u32,
}

/// The offset index of an active segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetIndex {
    base_offset: i64,
    /// (relative offset, position). Both strictly increase.
    entries: Vec<(u32, u32)>,
}

const ENTRY: usize = 8;

impl OffsetIndex {
    /// An index without entries.
    pub const fn new(base_offset: i64) -> OffsetIndex {
        OffsetIndex { base_offset, entries: Vec::new() }
    }

    /// Number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether a file of `segment.index.bytes` has no room for another entry.
    pub fn is_full(&self, max_bytes: u32) -> bool {
        self.entries.len() >= max_bytes as usize / ENTRY
    }

    /// Adds an entry. Ignores it if it does not come after the last one, or if its offset or position is too large. A
    /// segment rolls before that happens.
    pub fn append(&mut self, offset: i64, position: u64) {
        let relative = u32::try_from(offset - self.base_offset);
        let (Ok(relative), Ok(position)) = (relative, u32::try_from(position)) else { return };
        if self.entries.last().is_none_or(|last| last.0 < relative && last.1 < position) {
            self.entries.push((relative, position));
        }
    }

    /// The last entry at or below `offset`. Without one, the segment's beginning.
    pub fn lookup(&self, offset: i64) -> OffsetEntry {
        let relative = offset - self.base_offset;
        let after = self.entries.partition_point(|entry| i64::from(entry.0) <= relative);
        self.entry(after.checked_sub(1))
    }

    /// The last entry. Without one, the segment's beginning.
    pub fn last(&self) -> OffsetEntry {
        self.entry(self.entries.len().checked_sub(1))
    }

    /// The last entry whose batch begins at or before `position` and ends below `upper`. Without one, the segment's
    /// beginning. No batch before the returned position reaches `upper`.
    pub fn last_within(&self, position: u64, upper: i64) -> OffsetEntry {
        let relative = upper - self.base_offset;
        let after = self.entries.partition_point(|entry| {
            u64::from(entry.1) <= position && i64::from(entry.0) < relative
        });
        self.entry(after.checked_sub(1))
    }

    /// Removes entries whose batch begins at or after `position`.
    pub fn truncate(&mut self, position: u64) {
        let keep = self.entries.partition_point(|entry| u64::from(entry.1) < position);
        self.entries.truncate(keep);
    }

    /// Encodes the file.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.entries.len() * ENTRY);
        for (relative, position) in &self.entries {
            bytes.extend_from_slice(&relative.to_be_bytes());
            bytes.extend_from_slice(&position.to_be_bytes());
        }
        bytes
    }

    /// Decodes a file. Checks that its entries increase and lie in the segment. Ignores zeroes at the end, which a
    /// preallocated file has after a crash.
    ///
    /// # Errors
    /// If the file is not valid. The index must then be rebuilt from the log.
    pub fn decode_checked(
        bytes: &[u8],
        base_offset: i64,
        segment_size: u64,
    ) -> Result<OffsetIndex, Corruption> {
        if !bytes.len().is_multiple_of(ENTRY) {
            return Err(Corruption::new(
                bytes.len() as u64,
                "the offset index ends in the middle of an entry",
            ));
        }
        let mut entries: Vec<(u32, u32)> = Vec::with_capacity(bytes.len() / ENTRY);
        for (number, chunk) in bytes.as_chunks::<ENTRY>().0.iter().enumerate() {
            let entry = (u32::from_be_bytes(array(chunk, 0)), u32::from_be_bytes(array(chunk, 4)));
            if number > 0 && entry == (0, 0) && bytes[number * ENTRY..].iter().all(|b| *b == 0) {
                break;
            }
            let increases = entries.last().is_none_or(|last| last.0 < entry.0 && last.1 < entry.1);
            if !increases || u64::from(entry.1) >= segment_size {
                let what = format!(
                    "offset index entry {number} is out of order or outside of the segment"
                );
                return Err(Corruption::new((number * ENTRY) as u64, what));
            }
            entries.push(entry);
        }
        Ok(OffsetIndex { base_offset, entries })
    }

    /// Like [`OffsetIndex::lookup`], in the file of a sealed segment.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn lookup_in(
        source: &(impl ReadAt + ?Sized),
        base_offset: i64,
        offset: i64,
    ) -> io::Result<OffsetEntry> {
        let relative = offset - base_offset;
        OffsetIndex::last_in(source, base_offset, |entry_offset, _| entry_offset <= relative)
    }

    /// Like [`OffsetIndex::last_within`], in the file of a sealed segment.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn last_within_in(
        source: &(impl ReadAt + ?Sized),
        base_offset: i64,
        position: u64,
        upper: i64,
    ) -> io::Result<OffsetEntry> {
        let relative = upper - base_offset;
        OffsetIndex::last_in(source, base_offset, |entry_offset, entry_position| {
            u64::from(entry_position) <= position && entry_offset < relative
        })
    }

    /// The last entry of a file for which `holds` returns true. Without one, the segment's beginning. `holds` gets the
    /// relative offset and the position, and must return true for all earlier entries too.
    fn last_in(
        source: &(impl ReadAt + ?Sized),
        base_offset: i64,
        holds: impl Fn(i64, u32) -> bool,
    ) -> io::Result<OffsetEntry> {
        let after = partition_point(source, ENTRY, |entry| {
            let offset = i64::from(u32::from_be_bytes(array(entry, 0)));
            holds(offset, u32::from_be_bytes(array(entry, 4)))
        })?;
        let Some(found) = after.checked_sub(1) else {
            return Ok(OffsetEntry { offset: base_offset, position: 0 });
        };
        let mut entry = [0; ENTRY];
        source.read_exact_at(&mut entry, found * ENTRY as u64)?;
        let offset = base_offset + i64::from(u32::from_be_bytes(array(&entry, 0)));
        Ok(OffsetEntry { offset, position: u32::from_be_bytes(array(&entry, 4)) })
    }

    fn entry(&self, index: Option<usize>) -> OffsetEntry {
        match index.and_then(|index| self.entries.get(index)) {
            Some(entry) => {
                OffsetEntry { offset: self.base_offset + i64::from(entry.0), position: entry.1 }
            }
            None => OffsetEntry { offset: self.base_offset, position: 0 },
        }
    }
}

#[cfg(test)]
mod tests;
