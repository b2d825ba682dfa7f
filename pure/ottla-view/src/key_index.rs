//! An index of a view, which is an in-memory table with the latest record of each key. The index holds the positions of entries in
//! the view's changelog, sorted by the bytes or the text form of their keys, and then by partition.
//!
//! A `BTreeMap` would need a second copy of each key. This index is a B-tree of two levels that compares the keys in the changelog
//! instead. Each such comparison is likely to miss the processor's cache. So a leaf knows how many bytes all of its keys share, and
//! keeps the next four bytes of each key (its "head"), which decide most comparisons.

use crate::changelog::{Changelog, Position};
use crate::entry::Entry;

/// The bytes by which the index sorts, the key if those are its text form, and the partition.
pub(crate) type SortKey<'a> = (&'a [u8], &'a [u8], i32);

#[derive(Debug, Default)]
pub(crate) struct KeyIndex<const BY_TEXT: bool> {
    /// No leaf is empty. The first leaf also takes all keys below its lower bound.
    leaves: Vec<Leaf>,
    len: usize,
    bound_bytes: usize,
}

#[derive(Debug, Default)]
struct Leaf {
    /// The leaf holds the keys from this one up to the lower bound of the next leaf.
    lower_bound: (Box<[u8]>, Box<[u8]>, i32),
    /// The first bytes of the lower bound, which save most searches a further miss of the cache.
    bound_start: u128,
    /// The length of the prefix that both bounds share, and so every key between them. It is zero in the first and the last leaf.
    shared_bytes: usize,
    slots: Vec<Slot>,
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    head: u32,
    position: Position,
}

/// The outcome of [`KeyIndex::insert`].
pub(crate) struct Insertion {
    pub(crate) replaced: Option<Position>,
    /// False if no other entry has the key. That is the usual case, and this saves it a second search.
    pub(crate) may_share_key: bool,
}

impl<const BY_TEXT: bool> KeyIndex<BY_TEXT> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        2 * self.len * size_of::<Slot>() + self.bound_bytes
    }

    /// Makes the entry at `position` the one of its key and partition.
    pub(crate) fn insert(&mut self, log: &Changelog, position: Position) -> Insertion {
        if self.leaves.is_empty() {
            self.leaves.push(Leaf::default());
        }
        let wanted = sort_key::<BY_TEXT>(&log[position]);
        let number = self.leaf_of(wanted);
        let leaf = &mut self.leaves[number];
        let found = leaf.search::<BY_TEXT>(log, wanted);
        let head = head(wanted.0, leaf.shared_bytes);
        let (Ok(at) | Err(at)) = found;
        let neighbours = [at.wrapping_sub(1), at + usize::from(found.is_ok())];
        let has_key = |slot: &Slot| {
            slot.head == head && sort_key::<BY_TEXT>(&log[slot.position]).0 == wanted.0
        };
        let may_share_key = neighbours.iter().any(|at| leaf.slots.get(*at).is_none_or(has_key));
        match found {
            Ok(at) => {
                let replaced = Some(std::mem::replace(&mut leaf.slots[at].position, position));
                return Insertion { replaced, may_share_key };
            }
            Err(at) => {
                if leaf.slots.len() == leaf.slots.capacity() {
                    // Doubling would leave up to half of a leaf unused.
                    leaf.slots.reserve_exact(leaf.slots.len() / 4 + 1);
                }
                leaf.slots.insert(at, Slot { head, position });
            }
        }
        self.len += 1;
        if leaf.slots.len() == LEAF_SLOTS_MAX {
            self.split(log, number);
        }
        Insertion { replaced: None, may_share_key }
    }

    pub(crate) fn remove(&mut self, log: &Changelog, position: Position) {
        let wanted = sort_key::<BY_TEXT>(&log[position]);
        let number = self.leaf_of(wanted);
        let Some(leaf) = self.leaves.get_mut(number) else { return };
        let Ok(at) = leaf.search::<BY_TEXT>(log, wanted) else { return };
        leaf.slots.remove(at);
        self.len -= 1;
        if leaf.slots.is_empty() {
            self.bound_bytes -= self.leaves.remove(number).bound_bytes();
            // The previous leaf takes over the range. If there is none, the next leaf does, which is now the first.
            self.update_heads(log, number.saturating_sub(1));
        } else if leaf.slots.len() <= leaf.slots.capacity() / 4 {
            leaf.slots.shrink_to(2 * leaf.slots.len());
        }
    }

    /// The positions in order, from the first entry that is not below `first`.
    pub(crate) fn positions_from<'a>(
        &'a self,
        log: &Changelog,
        first: SortKey<'_>,
    ) -> impl Iterator<Item = Position> + use<'a, BY_TEXT> {
        let (number, _, upper) = self.split_at(log, first);
        let later = self.leaves.iter().skip(number + 1).flat_map(|leaf| &leaf.slots);
        upper.iter().chain(later).map(|slot| slot.position)
    }

    /// The positions in reverse order, from the last entry that is below `end`.
    pub(crate) fn positions_before<'a>(
        &'a self,
        log: &Changelog,
        end: SortKey<'_>,
    ) -> impl Iterator<Item = Position> + use<'a, BY_TEXT> {
        let (number, lower, _) = self.split_at(log, end);
        let earlier = self.leaves[..number].iter().flat_map(|leaf| &leaf.slots);
        earlier.chain(lower).rev().map(|slot| slot.position)
    }

    /// The number of the leaf for a key, its slots below the key, and its other slots.
    fn split_at(&self, log: &Changelog, wanted: SortKey<'_>) -> (usize, &[Slot], &[Slot]) {
        let number = self.leaf_of(wanted);
        let Some(leaf) = self.leaves.get(number) else { return (0, &[], &[]) };
        let (Ok(at) | Err(at)) = leaf.search::<BY_TEXT>(log, wanted);
        (number, &leaf.slots[..at], &leaf.slots[at..])
    }

    /// Updates the positions after a compaction of the changelog.
    pub(crate) fn relocate(&mut self, new_positions: &[Position]) {
        for slot in self.leaves.iter_mut().flat_map(|leaf| &mut leaf.slots) {
            slot.position = new_positions[slot.position as usize];
        }
    }

    fn leaf_of(&self, wanted: SortKey<'_>) -> usize {
        let later_leaves = self.leaves.get(1..).unwrap_or_default();
        let wanted_start = first_bytes(wanted.0);
        later_leaves.partition_point(|Leaf { lower_bound: bound, bound_start, .. }| {
            bound_start
                .cmp(&wanted_start)
                .then_with(|| (&*bound.0, &*bound.1, bound.2).cmp(&wanted))
                .is_le()
        })
    }

    fn split(&mut self, log: &Changelog, number: usize) {
        let lower = &mut self.leaves[number];
        let slots = lower.slots.split_off(LEAF_SLOTS_MAX / 2);
        lower.slots.shrink_to_fit();
        let (sorted, key, partition) = sort_key::<BY_TEXT>(&log[slots[0].position]);
        let shared_bytes = lower.shared_bytes;
        let upper = Leaf {
            lower_bound: (sorted.into(), key.into(), partition),
            bound_start: first_bytes(sorted),
            shared_bytes,
            slots,
        };
        self.bound_bytes += upper.bound_bytes();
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
                slot.head = head(sort_key::<BY_TEXT>(&log[slot.position]).0, shared_bytes);
            }
        }
    }
}

impl Leaf {
    fn bound_bytes(&self) -> usize {
        self.lower_bound.0.len() + self.lower_bound.1.len()
    }

    /// Like [`slice::binary_search`]. The key must lie in the leaf's range.
    fn search<const BY_TEXT: bool>(
        &self,
        log: &Changelog,
        wanted: SortKey<'_>,
    ) -> Result<usize, usize> {
        let wanted_head = head(wanted.0, self.shared_bytes);
        // The loads of this scan overlap, while a binary search would wait for one cache line after another.
        let lower =
            self.slots.iter().step_by(SCAN_STEP).filter(|slot| slot.head < wanted_head).count();
        let start = lower.saturating_sub(1) * SCAN_STEP;
        let is_near = self.slots.get(start + SCAN_STEP).is_some_and(|slot| slot.head > wanted_head);
        let end = if is_near { start + SCAN_STEP } else { self.slots.len() };
        let found = self.slots[start..end].binary_search_by(|slot| {
            slot.head
                .cmp(&wanted_head)
                .then_with(|| sort_key::<BY_TEXT>(&log[slot.position]).cmp(&wanted))
        });
        found.map(|at| start + at).map_err(|at| start + at)
    }
}

/// The first 16 bytes of a key, padded with zeroes.
fn first_bytes(key: &[u8]) -> u128 {
    u128::from_be_bytes(std::array::from_fn(|at| key.get(at).copied().unwrap_or(0)))
}

pub(crate) fn sort_key<const BY_TEXT: bool>(entry: &Entry) -> SortKey<'_> {
    match BY_TEXT {
        true => (entry.text().unwrap_or_default(), entry.key(), entry.partition),
        false => (entry.key(), &[], entry.partition),
    }
}

/// The four bytes of a key after the shared prefix, padded with zeroes. A lower head means a lower key.
fn head(key: &[u8], shared_bytes: usize) -> u32 {
    let rest = &key[shared_bytes..];
    u32::from_be_bytes(std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0)))
}

/// The slots in one cache line.
const SCAN_STEP: usize = 8;
const LEAF_SLOTS_MAX: usize = 512;
