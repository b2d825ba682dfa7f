//! The changelog of a view. A view is an in-memory table with the latest record of each key of a compacted topic, and its changelog
//! lists the entries in the order in which they changed. This is not a Kafka topic.
//!
//! The entries are stored in chunks, so that growth never copies all of them. An entry is "obsolete" once it has been replaced or
//! removed.

use std::ops::Index;

use crate::entry::{Entry, EntryState};

/// The index of an entry in the changelog. It stays valid until the changelog is next compacted.
pub(crate) type Position = u32;

#[derive(Debug, Default)]
pub(crate) struct Changelog {
    /// All chunks but the last are full.
    chunks: Vec<Vec<Entry>>,
    len: Position,
    obsolete: Position,
    heap_bytes: usize,
}

impl Changelog {
    pub(crate) fn len(&self) -> Position {
        self.len
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.heap_bytes + self.len as usize * size_of::<Entry>()
    }

    pub(crate) fn push(&mut self, entry: Entry) -> Position {
        let last = self.chunks.last().and_then(|chunk| chunk.last());
        assert!(
            last.is_none_or(|last| last.change < entry.change),
            "entries are in the order of their changes"
        );
        self.heap_bytes += entry.heap_bytes();
        match self.chunks.last_mut() {
            Some(chunk) if chunk.len() < CHUNK_ENTRIES => chunk.push(entry),
            _ => self.chunks.push(vec![entry]),
        }
        self.len += 1;
        self.len - 1
    }

    pub(crate) fn make_obsolete(&mut self, position: Position) {
        let at = position as usize;
        let entry = &mut self.chunks[at / CHUNK_ENTRIES][at % CHUNK_ENTRIES];
        self.heap_bytes -= entry.heap_bytes();
        self.obsolete += 1;
        entry.make_obsolete();
    }

    /// The position of the first entry with a higher change number.
    pub(crate) fn position_after(&self, change: u64) -> Position {
        let is_passed = |entry: &Entry| entry.change <= change;
        let full = self.chunks.partition_point(|chunk| chunk.last().is_some_and(is_passed));
        match self.chunks.get(full) {
            Some(chunk) => (full * CHUNK_ENTRIES + chunk.partition_point(is_passed)) as Position,
            None => self.len,
        }
    }

    /// Removes the obsolete entries once they are a quarter of all. Then it returns the new position for each old one.
    pub(crate) fn compact_if_due(&mut self) -> Option<Vec<Position>> {
        if self.obsolete < (self.len / 4).max(OBSOLETE_MIN) {
            return None;
        }
        let old = std::mem::take(self);
        let mut positions = Vec::with_capacity(old.len as usize);
        for entry in old.chunks.into_iter().flatten() {
            positions.push(self.len);
            if entry.state != EntryState::Obsolete {
                self.push(entry);
            }
        }
        Some(positions)
    }
}

impl Index<Position> for Changelog {
    type Output = Entry;

    fn index(&self, position: Position) -> &Entry {
        &self.chunks[position as usize / CHUNK_ENTRIES][position as usize % CHUNK_ENTRIES]
    }
}

const CHUNK_ENTRIES: usize = 1024;
const OBSOLETE_MIN: Position = 64;
