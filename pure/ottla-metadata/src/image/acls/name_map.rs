//! A hash table for names, with the same hash on every machine. Only administrators choose the keys, so the hash need
//! not resist attacks.

use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

pub(super) type NameMap<V> = hashbrown::HashMap<Arc<[u8]>, V, BuildHasherDefault<NameHasher>>;

/// A hasher that consumes eight bytes per multiplication.
#[derive(Default)]
pub(super) struct NameHasher(u64);

impl Hasher for NameHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|word| self.write_u64(u64::from_le_bytes(*word)));
        self.write_u64(match bytes.last_chunk() {
            Some(last) => u64::from_le_bytes(*last),
            None => rest.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)),
        });
    }

    #[inline]
    fn write_u64(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word) * GOLDEN_RATIO;
        self.0 = (product >> 64) as u64 ^ product as u64;
    }

    fn write_usize(&mut self, length: usize) {
        self.write_u64(length as u64);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// The first 64 bits of the fractional part of the golden ratio.
const GOLDEN_RATIO: u128 = 0x9e37_79b9_7f4a_7c15;
