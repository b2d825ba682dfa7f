//! The index of a view, which is an in-memory table with the latest record of each key. The index holds the positions of the
//! current entries in the view's changelog, sorted by key and then by partition.
//!
//! A `BTreeMap` would need a second copy of each key. This list compares the keys in the changelog instead, and costs about six
//! bytes for each. It is cut into chunks, so that an insertion moves few positions.

use crate::changelog::{Changelog, Position};
use crate::entry::Entry;

#[derive(Debug, Default)]
pub(crate) struct KeyIndex {
    /// No chunk is empty.
    chunks: Vec<Vec<Position>>,
    len: usize,
}

impl KeyIndex {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        2 * self.len * size_of::<Position>()
    }

    /// Makes the entry at `position` the current one of its key. Returns the position of the entry that it replaces.
    pub(crate) fn insert(&mut self, log: &Changelog, position: Position) -> Option<Position> {
        let wanted = (log[position].key(), log[position].partition);
        let (mut number, mut at) = self.seek(log, |entry| (entry.key(), entry.partition) < wanted);
        if let Some(found) = self.chunks.get_mut(number).map(|chunk| &mut chunk[at]) {
            if (log[*found].key(), log[*found].partition) == wanted {
                return Some(std::mem::replace(found, position));
            }
        } else if let Some(last) = self.chunks.last() {
            number -= 1;
            at = last.len();
        } else {
            self.chunks.push(Vec::new());
        }
        self.len += 1;
        let chunk = &mut self.chunks[number];
        chunk.insert(at, position);
        if chunk.len() == CHUNK_POSITIONS_MAX {
            let upper = chunk.split_off(CHUNK_POSITIONS_MAX / 2);
            self.chunks.insert(number + 1, upper);
        }
        None
    }

    /// Returns the position of the key's entry, if there was one.
    pub(crate) fn remove(
        &mut self,
        log: &Changelog,
        key: &[u8],
        partition: i32,
    ) -> Option<Position> {
        let (number, at) =
            self.seek(log, |entry| (entry.key(), entry.partition) < (key, partition));
        let chunk = self.chunks.get_mut(number)?;
        let position = chunk[at];
        if (log[position].key(), log[position].partition) != (key, partition) {
            return None;
        }
        self.len -= 1;
        chunk.remove(at);
        if chunk.is_empty() {
            self.chunks.remove(number);
        } else if chunk.len() <= chunk.capacity() / 4 {
            chunk.shrink_to(2 * chunk.len());
        }
        Some(position)
    }

    /// The entries in order, from the first for which `is_before` is false.
    pub(crate) fn entries_from<'a>(
        &'a self,
        log: &'a Changelog,
        is_before: &dyn Fn(&Entry) -> bool,
    ) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let (number, at) = self.seek(log, is_before);
        self.chunks[number..].iter().flatten().skip(at).map(|position| &log[*position])
    }

    /// Updates the positions after a compaction of the changelog.
    pub(crate) fn relocate(&mut self, new_positions: &[Position]) {
        for position in self.chunks.iter_mut().flatten() {
            *position = new_positions[*position as usize];
        }
    }

    /// The chunk and the index of the first entry for which `is_before` is false. If there is none, the chunk is past the last one.
    fn seek(&self, log: &Changelog, is_before: impl Fn(&Entry) -> bool) -> (usize, usize) {
        let is_before = |position: &Position| is_before(&log[*position]);
        let number = self.chunks.partition_point(|chunk| chunk.last().is_some_and(is_before));
        (number, self.chunks.get(number).map_or(0, |chunk| chunk.partition_point(is_before)))
    }
}

const CHUNK_POSITIONS_MAX: usize = 512;
