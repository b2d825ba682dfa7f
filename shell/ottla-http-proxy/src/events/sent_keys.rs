//! The keys that the client of a filtered state stream holds. Without them, each change that does not pass the filter would have to be
//! sent as the event `gone`.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use ottla_http::memory::{HeldMemory, HttpMemory};

pub(super) struct SentKeys {
    hasher: RandomState,
    /// `None` if the keys are not tracked, so that the client may hold any.
    hashes: Option<BTreeSet<u64>>,
    /// One reservation for each [`STEP_KEYS`] keys, except the first ones.
    memory: Vec<HeldMemory>,
}

impl SentKeys {
    pub(super) fn new(is_tracked: bool) -> SentKeys {
        SentKeys {
            hasher: RandomState::new(),
            hashes: is_tracked.then(BTreeSet::new),
            memory: Vec::new(),
        }
    }

    /// Stops tracking if the keys take too much memory.
    pub(super) fn insert(&mut self, key: &[u8], memory: &Arc<HttpMemory>) {
        let Some(hashes) = &mut self.hashes else { return };
        hashes.insert(self.hasher.hash_one(key));
        if hashes.len() > STEP_KEYS * (self.memory.len() + 1) {
            match memory.hold_low_priority(STEP_KEYS * KEY_BYTES) {
                Some(held) if hashes.len() <= KEYS_MAX => self.memory.push(held),
                _ => *self = SentKeys::new(false),
            }
        }
    }

    /// Returns whether the client may have held the key.
    pub(super) fn remove(&mut self, key: &[u8]) -> bool {
        self.hashes.as_mut().is_none_or(|hashes| hashes.remove(&self.hasher.hash_one(key)))
    }
}

const KEY_BYTES: usize = 16;
const STEP_KEYS: usize = 256;
const KEYS_MAX: usize = 20_000;
