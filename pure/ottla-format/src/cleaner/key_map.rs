//! The last offset of each key in the dirty part of a log. The memory is bounded: a slot has 24 bytes, however long its key is, and
//! a bitmap marks the records that a later one replaces.
//!
//! The table is much larger than the processor's caches, so most of the time goes into waiting for memory.

use std::hash::{DefaultHasher, Hasher};

/// Bytes of a slot: 16 of the key's hash, 8 of the offset.
pub const SLOT_BYTES: usize = 24;

/// Keys whose slots are loaded at the same time.
const KEYS_AHEAD: usize = 32;

/// A hash table with open addressing. It keeps no keys, only hashes of 128 bits. Two keys with the same hash would lose
/// a record, so the hash depends on a random secret: nobody can choose such keys.
pub struct KeyMap {
    /// Both halves of the hash, and the offset. An empty slot has zeroes.
    slots: Vec<[u64; 3]>,
    used: usize,
    used_max: usize,
    secret: [u64; 2],
    /// One bit for each offset from `first_offset` on. It is set if a later record has the same key.
    replaced: Vec<u8>,
    first_offset: i64,
}

impl KeyMap {
    /// A map for at most `keys_max` keys, and at least for one. `load` is the part of the slots that may be used.
    pub fn new(keys_max: usize, load: f64, secret: [u64; 2]) -> KeyMap {
        let used_max = keys_max.max(1);
        let slots = (used_max as f64 / load.clamp(0.1, 0.99)) as usize + 1;
        KeyMap {
            slots: vec![[0; 3]; slots],
            used: 0,
            used_max,
            secret,
            replaced: Vec::new(),
            first_offset: 0,
        }
    }

    /// Declares that every record from `first_offset` on will be put into the map. `is_replaced` can then use the bitmap for them
    /// instead of a second lookup.
    pub fn complete_from(self, first_offset: i64) -> KeyMap {
        KeyMap { replaced: vec![0; self.slots.len()], first_offset, ..self }
    }

    /// Sets the last offsets of keys, in order. Returns how many were stored: a full map stops at the first new key.
    pub fn put(&mut self, records: &[(&[u8], i64)]) -> usize {
        let mut taken = 0;
        for records in records.chunks(KEYS_AHEAD) {
            let mut hashes = [[0; 2]; KEYS_AHEAD];
            let hashes = &mut hashes[..records.len()];
            hashes.iter_mut().zip(records).for_each(|(hash, (key, _))| *hash = self.hash(key));
            // Read the slots of all these keys first, to bring them into the processor's cache. The reads are independent, so their
            // cache misses overlap.
            let loads =
                hashes.iter().flat_map(|hash| self.slots[self.home(*hash)..].iter().take(4));
            std::hint::black_box(loads.fold(0, |all, slot| all ^ slot[0]));
            for (hash, (_, offset)) in hashes.iter().zip(records) {
                if !self.put_hash(*hash, *offset) {
                    return taken;
                }
                taken += 1;
            }
        }
        taken
    }

    fn put_hash(&mut self, hash: [u64; 2], offset: i64) -> bool {
        let at = self.find(hash);
        if self.slots[at][..2] == [0, 0] {
            if self.used >= self.used_max {
                return false;
            }
            self.used += 1;
        } else if let Some((byte, bit)) = self.bit(self.slots[at][2].cast_signed()) {
            self.replaced[byte] |= bit;
        }
        self.slots[at] = [hash[0], hash[1], offset.cast_unsigned()];
        true
    }

    /// Whether the map has a later record with this key.
    pub fn is_replaced(&self, key: &[u8], offset: i64) -> bool {
        match self.bit(offset) {
            Some((byte, bit)) => self.replaced[byte] & bit != 0,
            None => self.get(key).is_some_and(|last| last > offset),
        }
    }

    /// The byte index and the bit mask of an offset in the bitmap `replaced`. `None` if the bitmap does not cover the offset.
    fn bit(&self, offset: i64) -> Option<(usize, u8)> {
        let at = usize::try_from(offset.checked_sub(self.first_offset)?).ok()?;
        (at / 8 < self.replaced.len()).then_some((at / 8, 1 << (at % 8)))
    }

    /// The last offset of a key. `None` if the dirty part of the log does not have it.
    fn get(&self, key: &[u8]) -> Option<i64> {
        let slot = self.slots[self.find(self.hash(key))];
        (slot[..2] != [0, 0]).then(|| slot[2].cast_signed())
    }

    /// Number of keys.
    pub fn keys_count(&self) -> usize {
        self.used
    }

    /// The slot with a hash, or the empty one where it belongs.
    fn find(&self, hash: [u64; 2]) -> usize {
        let slots = self.slots.len();
        let mut at = self.home(hash);
        while self.slots[at][..2] != [0, 0] && self.slots[at][..2] != hash {
            at = if at + 1 == slots { 0 } else { at + 1 };
        }
        at
    }

    /// The slot at which the search for a hash begins.
    fn home(&self, hash: [u64; 2]) -> usize {
        ((u128::from(hash[0]) * self.slots.len() as u128) >> 64) as usize
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        let half = |secret: u64| {
            let mut hasher = DefaultHasher::new();
            hasher.write_u64(secret);
            hasher.write(key);
            hasher.finish()
        };
        match [half(self.secret[0]), half(self.secret[1])] {
            [0, 0] => [0, 1],
            hash => hash,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::KeyMap;

    /// Goal: the map behaves like a `BTreeMap` until it is full. After that, it still updates the keys that it has.
    #[test]
    fn a_full_map_takes_only_known_keys() {
        let mut map = KeyMap::new(1000, 0.9, [3, 4]);
        let mut model = BTreeMap::new();
        for offset in 0..5000i64 {
            let key = (offset * 7 % 1300).to_be_bytes();
            let is_taken = map.put(&[(&key, offset)]) == 1;
            assert_eq!(is_taken, model.len() < 1000 || model.contains_key(&key));
            if is_taken {
                model.insert(key, offset);
            }
        }
        assert_eq!((map.keys_count(), model.len()), (1000, 1000));
        for key in (0..1300i64).map(i64::to_be_bytes) {
            assert_eq!(map.get(&key), model.get(&key).copied());
        }
    }

    /// Goal: `is_replaced` is right for records before, within and after the offsets that the bitmap covers.
    #[test]
    fn a_record_is_replaced_if_a_later_one_has_its_key() {
        let keys: Vec<[u8; 1]> = (0..600u32).map(|at| [(at / 40 + at % 3) as u8]).collect();
        let records: Vec<(&[u8], i64)> = keys.iter().map(|key| &key[..]).zip(0..).collect();
        let mut map = KeyMap::new(20, 0.9, [5, 6]).complete_from(100);
        assert_eq!(map.put(&records[100..]), 500);
        for (key, offset) in &records {
            let has_later = records[100..].iter().any(|(other, at)| other == key && at > offset);
            assert_eq!(map.is_replaced(key, *offset), has_later, "{offset}");
        }
    }

    #[test]
    fn a_map_has_room_for_one_key() {
        let mut map = KeyMap::new(0, 0.9, [1, 2]);
        assert_eq!(map.put(&[(b"a", 5), (b"a", 6), (b"b", 7), (b"a", 8)]), 2);
        assert_eq!((map.get(b"a"), map.get(b"")), (Some(6), None));
    }
}
