//! A hash table for names whose clones share memory. A table that grows too large is divided into parts by bits of the hash, so a
//! change copies only one small table and the path to it. A search hashes the name once.
//!
//! The hash is the same on every machine. Only administrators choose the keys, so it need not resist attacks.

use std::sync::Arc;

use hashbrown::HashTable;

/// Values by name, in no particular order.
#[derive(Debug, Clone)]
pub(super) struct NameMap<V> {
    root: NameNode<V>,
    len: usize,
}

impl<V> NameMap<V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline]
    pub(super) fn get(&self, name: &[u8]) -> Option<&V> {
        if self.is_empty() {
            return None;
        }
        let hash = hash_of(name);
        let mut node = &self.root;
        let mut depth = 0;
        loop {
            match node {
                NameNode::Table(table) => {
                    return table.find(hash, |(own, _)| **own == *name).map(|(_, value)| value);
                }
                NameNode::Parts(parts) => node = &parts[part_of(hash, depth)],
            }
            depth += 1;
        }
    }

    /// Whether `test` returns true for some entry. It stops at the first one.
    pub(super) fn any(&self, mut test: impl FnMut(&[u8], &V) -> bool) -> bool {
        self.root.any(&mut test)
    }
}

impl<V: Clone> NameMap<V> {
    /// Adds an entry. The map must not have the name.
    pub(super) fn insert_new(&mut self, name: &[u8], value: V) {
        self.root.insert(hash_of(name), (name.into(), value), 0);
        self.len += 1;
    }

    pub(super) fn remove(&mut self, name: &[u8]) -> Option<V> {
        let value = self.root.remove(hash_of(name), name, 0)?;
        self.len -= 1;
        Some(value)
    }
}

impl<V> Default for NameMap<V> {
    fn default() -> Self {
        NameMap { root: NameNode::default(), len: 0 }
    }
}

/// Equal maps may be divided differently, because parts are joined only when all of them are empty.
impl<V: PartialEq> PartialEq for NameMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && !self.any(|name, value| other.get(name) != Some(value))
    }
}

/// The number of names beyond which a table is divided.
const TABLE_MAX: usize = 112;
/// The bits of the hash that choose a part on each level.
const PART_BITS: u32 = 6;
const PARTS: usize = 1 << PART_BITS;
/// A table itself uses the lowest bits of the hash and the highest seven. The levels take the bits between them.
const TABLE_BITS: u32 = 16;
const DEPTH_MAX: u32 = (u64::BITS - 7 - TABLE_BITS) / PART_BITS;

type NameEntry<V> = (Arc<[u8]>, V);

#[derive(Debug, Clone)]
enum NameNode<V> {
    Table(HashTable<NameEntry<V>>),
    /// At least one part has an entry.
    Parts(Box<[Arc<NameNode<V>>; PARTS]>),
}

impl<V> Default for NameNode<V> {
    fn default() -> Self {
        NameNode::Table(HashTable::new())
    }
}

impl<V> NameNode<V> {
    fn is_empty(&self) -> bool {
        matches!(self, NameNode::Table(table) if table.is_empty())
    }

    fn any(&self, test: &mut impl FnMut(&[u8], &V) -> bool) -> bool {
        match self {
            NameNode::Table(table) => table.iter().any(|(name, value)| test(name, value)),
            NameNode::Parts(parts) => parts.iter().any(|part| part.any(test)),
        }
    }
}

impl<V: Clone> NameNode<V> {
    fn insert(&mut self, hash: u64, entry: NameEntry<V>, depth: u32) {
        match self {
            NameNode::Parts(parts) => {
                Arc::make_mut(&mut parts[part_of(hash, depth)]).insert(hash, entry, depth + 1);
            }
            NameNode::Table(table) if table.len() < TABLE_MAX || depth == DEPTH_MAX => {
                table.insert_unique(hash, entry, |(name, _)| hash_of(name));
            }
            NameNode::Table(table) => {
                let entries = std::mem::take(table);
                let empty = Arc::new(NameNode::default());
                *self = NameNode::Parts(Box::new(std::array::repeat(empty)));
                for entry in entries.into_iter().chain([entry]) {
                    self.insert(hash_of(&entry.0), entry, depth);
                }
            }
        }
    }

    fn remove(&mut self, hash: u64, name: &[u8], depth: u32) -> Option<V> {
        let (value, is_empty) = match self {
            NameNode::Table(table) => {
                let ((_, value), _) =
                    table.find_entry(hash, |(own, _)| **own == *name).ok()?.remove();
                (value, table.is_empty())
            }
            NameNode::Parts(parts) => {
                let part = Arc::make_mut(&mut parts[part_of(hash, depth)]);
                let value = part.remove(hash, name, depth + 1)?;
                (value, parts.iter().all(|part| part.is_empty()))
            }
        };
        if is_empty {
            *self = NameNode::default();
        }
        Some(value)
    }
}

#[inline]
fn part_of(hash: u64, depth: u32) -> usize {
    (hash >> (TABLE_BITS + depth * PART_BITS)) as usize % PARTS
}

/// Consumes eight bytes per multiplication.
#[inline]
pub(super) fn hash_of(name: &[u8]) -> u64 {
    let (words, rest) = name.as_chunks();
    let last = match name.last_chunk() {
        Some(last) => u64::from_le_bytes(*last),
        None => rest.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    mix(words.fold(mix(0, name.len() as u64), mix), last)
}

/// Adds a word to a hash.
#[inline]
pub(super) fn mix(hash: u64, word: u64) -> u64 {
    let product = u128::from(hash ^ word) * GOLDEN_RATIO;
    (product >> 64) as u64 ^ product as u64
}

/// The first 64 bits of the fractional part of the golden ratio.
const GOLDEN_RATIO: u128 = 0x9e37_79b9_7f4a_7c15;

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: usize) -> Vec<u8> {
        format!("orders-{number}").into_bytes()
    }

    #[test]
    fn a_divided_map_finds_its_names_and_a_clone_keeps_them() {
        let mut map = NameMap::default();
        (0..10_000).for_each(|number| map.insert_new(&name(number), number));
        let full = map.clone();
        (3..10_000).for_each(|number| assert_eq!(map.remove(&name(number)), Some(number)));
        assert!((0..10_000).all(|number| full.get(&name(number)) == Some(&number)));
        assert_eq!((map.remove(&name(3)), map.get(&name(3))), (None, None));
        let mut small = NameMap::default();
        (0..3).for_each(|number| small.insert_new(&name(number), number));
        assert!(map == small && map != full);
        (0..3).for_each(|number| assert_eq!(map.remove(&name(number)), Some(number)));
        assert!(map.root.is_empty());
    }

    #[test]
    fn a_change_copies_only_one_table() {
        let value = Arc::new(());
        let mut map = NameMap::default();
        (0..20_000).for_each(|number| map.insert_new(&name(number), Arc::clone(&value)));
        let before = map.clone();
        map.insert_new(b"new", Arc::clone(&value));
        let copied = Arc::strong_count(&value) - before.len() - 2;
        assert!(copied <= TABLE_MAX, "{copied} values were copied");
    }
}
