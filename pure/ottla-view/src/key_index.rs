//! The index of a view, which is an in-memory table with the latest record of each key. The index holds the positions of the
//! current entries in the view's changelog, sorted by key and then by partition.
//!
//! A `BTreeMap` would need a second copy of each key. This index is a B-tree of two levels that compares the keys in the changelog
//! instead. Each such comparison is likely to miss the processor's cache. So a leaf knows how many bytes all of its keys share, and
//! keeps the next four bytes of each key (its "head"), which decide most comparisons.

use crate::changelog::{Changelog, Position};
use crate::entry::Entry;

/// A key and a partition.
pub(crate) type SortKey<'a> = (&'a [u8], i32);

#[derive(Debug, Default)]
pub(crate) struct KeyIndex {
    /// No leaf is empty. The first leaf also takes all keys below its lower bound.
    leaves: Vec<Leaf>,
    len: usize,
    bound_bytes: usize,
}

#[derive(Debug, Default)]
struct Leaf {
    /// The leaf holds the keys from this one up to the lower bound of the next leaf.
    lower_bound: (Box<[u8]>, i32),
    /// The length of the prefix that both bounds share, and so every key between them. It is zero in the first and the last leaf.
    shared_bytes: usize,
    slots: Vec<Slot>,
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    head: u32,
    position: Position,
}

impl KeyIndex {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        2 * self.len * size_of::<Slot>() + self.bound_bytes
    }

    /// Makes the entry at `position` the current one of its key. Returns the position of the entry that it replaces.
    pub(crate) fn insert(&mut self, log: &Changelog, position: Position) -> Option<Position> {
        if self.leaves.is_empty() {
            self.leaves.push(Leaf::default());
        }
        let wanted = sort_key(&log[position]);
        let number = self.leaf_of(wanted);
        let leaf = &mut self.leaves[number];
        match leaf.search(log, wanted) {
            Ok(at) => return Some(std::mem::replace(&mut leaf.slots[at].position, position)),
            Err(at) => {
                if leaf.slots.len() == leaf.slots.capacity() {
                    // Doubling would leave up to half of a leaf unused.
                    leaf.slots.reserve_exact(leaf.slots.len() / 4 + 1);
                }
                leaf.slots.insert(at, Slot { head: head(wanted.0, leaf.shared_bytes), position });
            }
        }
        self.len += 1;
        if leaf.slots.len() == LEAF_SLOTS_MAX {
            self.split(log, number);
        }
        None
    }

    /// Returns the position of the key's entry, if there was one.
    pub(crate) fn remove(&mut self, log: &Changelog, wanted: SortKey<'_>) -> Option<Position> {
        let number = self.leaf_of(wanted);
        let leaf = self.leaves.get_mut(number)?;
        let removed = leaf.slots.remove(leaf.search(log, wanted).ok()?);
        self.len -= 1;
        if leaf.slots.is_empty() {
            self.bound_bytes -= self.leaves.remove(number).lower_bound.0.len();
            // The previous leaf takes over the range. If there is none, the next leaf does, which is now the first.
            self.update_heads(log, number.saturating_sub(1));
        } else if leaf.slots.len() <= leaf.slots.capacity() / 4 {
            leaf.slots.shrink_to(2 * leaf.slots.len());
        }
        Some(removed.position)
    }

    /// The entries in order, from the first that is not below `first`.
    pub(crate) fn entries_from<'a>(
        &'a self,
        log: &'a Changelog,
        first: SortKey<'_>,
    ) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let leaves = &self.leaves[self.leaf_of(first)..];
        let (Ok(at) | Err(at)) = leaves.first().map_or(Err(0), |leaf| leaf.search(log, first));
        leaves.iter().flat_map(|leaf| &leaf.slots).skip(at).map(|slot| &log[slot.position])
    }

    /// Updates the positions after a compaction of the changelog.
    pub(crate) fn relocate(&mut self, new_positions: &[Position]) {
        for slot in self.leaves.iter_mut().flat_map(|leaf| &mut leaf.slots) {
            slot.position = new_positions[slot.position as usize];
        }
    }

    fn leaf_of(&self, wanted: SortKey<'_>) -> usize {
        let later_leaves = self.leaves.get(1..).unwrap_or_default();
        later_leaves.partition_point(|leaf| (&*leaf.lower_bound.0, leaf.lower_bound.1) <= wanted)
    }

    fn split(&mut self, log: &Changelog, number: usize) {
        let lower = &mut self.leaves[number];
        let slots = lower.slots.split_off(LEAF_SLOTS_MAX / 2);
        lower.slots.shrink_to_fit();
        let (key, partition) = sort_key(&log[slots[0].position]);
        let shared_bytes = lower.shared_bytes;
        let upper = Leaf { lower_bound: (key.into(), partition), shared_bytes, slots };
        self.bound_bytes += key.len();
        self.leaves.insert(number + 1, upper);
        self.update_heads(log, number);
        self.update_heads(log, number + 1);
    }

    /// Must follow each change of a leaf's range. Otherwise the leaf could get a key that lacks its shared prefix, and the head of
    /// that key would sort it into the wrong place.
    fn update_heads(&mut self, log: &Changelog, number: usize) {
        let shared_bytes = match self.leaves.get(number..=number + 1) {
            Some([own, next]) if number > 0 => {
                let pairs = own.lower_bound.0.iter().zip(&next.lower_bound.0);
                pairs.take_while(|(lower, upper)| lower == upper).count()
            }
            _ => 0,
        };
        if let Some(leaf) = self.leaves.get_mut(number)
            && leaf.shared_bytes != shared_bytes
        {
            leaf.shared_bytes = shared_bytes;
            for slot in &mut leaf.slots {
                slot.head = head(log[slot.position].key(), shared_bytes);
            }
        }
    }
}

impl Leaf {
    /// Like [`slice::binary_search`]. The key must lie in the leaf's range.
    fn search(&self, log: &Changelog, wanted: SortKey<'_>) -> Result<usize, usize> {
        let wanted_head = head(wanted.0, self.shared_bytes);
        self.slots.binary_search_by(|slot| {
            slot.head.cmp(&wanted_head).then_with(|| sort_key(&log[slot.position]).cmp(&wanted))
        })
    }
}

fn sort_key(entry: &Entry) -> SortKey<'_> {
    (entry.key(), entry.partition)
}

/// The four bytes of a key after the shared prefix, padded with zeroes. A lower head means a lower key.
fn head(key: &[u8], shared_bytes: usize) -> u32 {
    let rest = &key[shared_bytes..];
    u32::from_be_bytes(std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0)))
}

const LEAF_SLOTS_MAX: usize = 512;
