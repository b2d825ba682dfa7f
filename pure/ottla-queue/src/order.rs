//! Tracks the unfinished records of each key, for share groups that deliver the records of a key in order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The unfinished records that have a key, by offset and by key. Keys are identified by a hash. If two keys have the same hash,
/// their records wait for each other, so both keys still stay in order.
#[derive(Debug, Default)]
pub(crate) struct KeyOrder {
    by_offset: BTreeMap<i64, u64>,
    by_key: BTreeSet<(u64, i64)>,
}

impl KeyOrder {
    pub(crate) fn len(&self) -> usize {
        self.by_offset.len()
    }

    pub(crate) fn add(&mut self, offset: i64, key: u64) {
        self.by_offset.insert(offset, key);
        self.by_key.insert((key, offset));
    }

    /// The offsets in this range that must wait, because an older record with the same key is unfinished.
    pub(crate) fn blocked(&self, offsets: Range<i64>) -> Vec<i64> {
        let keyed = self.by_offset.range(offsets);
        let blocked = keyed.filter(|(offset, key)| self.oldest(**key) != Some(**offset));
        blocked.map(|(offset, _)| *offset).collect()
    }

    /// Forgets these offsets. Returns the oldest remaining record of each of their keys.
    pub(crate) fn remove(&mut self, offsets: Range<i64>) -> Vec<i64> {
        let removed: Vec<(i64, u64)> = self.by_offset.extract_if(offsets, |_, _| true).collect();
        for (offset, key) in &removed {
            self.by_key.remove(&(*key, *offset));
        }
        removed.iter().filter_map(|(_, key)| self.oldest(*key)).collect()
    }

    fn oldest(&self, key: u64) -> Option<i64> {
        self.by_key.range((key, i64::MIN)..=(key, i64::MAX)).next().map(|(_, offset)| *offset)
    }
}
