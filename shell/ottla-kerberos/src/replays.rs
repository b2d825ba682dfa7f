//! The replay cache: the authenticators that a node has accepted, for as long as it would accept them again.

use std::collections::{BTreeMap, BTreeSet};

use ring::digest::{SHA256, digest};

use crate::principal::Principal;

/// It never forgets an entry early, because a flood of logins could then make room for a replay. A principal may instead have only as many
/// entries as are still free. So the one that floods is refused while half of the room is left for all others.
pub struct ReplayCache {
    /// The time and the hash of each authenticator.
    entries: BTreeMap<Principal, BTreeSet<(i64, [u8; HASH_BYTES])>>,
    count: usize,
    capacity: usize,
    swept_ms: i64,
}

#[derive(Debug, PartialEq)]
pub(crate) enum ReplayRefusal {
    Repeated,
    TooMany,
}

impl Default for ReplayCache {
    fn default() -> ReplayCache {
        ReplayCache::with_capacity(CAPACITY)
    }
}

impl ReplayCache {
    fn with_capacity(capacity: usize) -> ReplayCache {
        ReplayCache { entries: BTreeMap::new(), count: 0, capacity, swept_ms: 0 }
    }

    /// Two clients may send the same time, so an authenticator is known by its encrypted bytes (KAFKA-7119). The caller refuses
    /// each that was made before `oldest_ms`.
    pub(crate) fn add(
        &mut self,
        client: &Principal,
        authenticator: &[u8],
        made_ms: i64,
        oldest_ms: i64,
    ) -> Result<(), ReplayRefusal> {
        if oldest_ms.abs_diff(self.swept_ms) >= SWEEP_EVERY_MS {
            self.swept_ms = oldest_ms;
            self.entries.retain(|_, own| {
                *own = own.split_off(&(oldest_ms, [0; HASH_BYTES]));
                !own.is_empty()
            });
            self.count = self.entries.values().map(BTreeSet::len).sum();
        }
        let mut entry = (made_ms, [0; HASH_BYTES]);
        entry.1.copy_from_slice(&digest(&SHA256, authenticator).as_ref()[..HASH_BYTES]);
        let own = self.entries.entry(client.clone()).or_default();
        if own.contains(&entry) {
            return Err(ReplayRefusal::Repeated);
        }
        if own.len() >= self.capacity.saturating_sub(self.count).max(SHARE_MIN) {
            return Err(ReplayRefusal::TooMany);
        }
        own.insert(entry);
        self.count += 1;
        Ok(())
    }
}

/// An entry takes about 45 bytes.
const CAPACITY: usize = 500_000;
/// Each principal gets so many entries even if many others flood.
const SHARE_MIN: usize = 16;
const HASH_BYTES: usize = 16;
const SWEEP_EVERY_MS: u64 = 5000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_stops_only_its_principal_and_nothing_is_forgotten_early() {
        let [flooder, modest] = ["a@R", "b@R"].map(|name| Principal::parse(name, None).unwrap());
        let mut cache = ReplayCache::with_capacity(1000);
        let admitted = (0..2000_u32)
            .filter(|count| cache.add(&flooder, &count.to_be_bytes(), 10_000, 0).is_ok());
        assert_eq!(admitted.count(), 500);
        assert_eq!(cache.add(&modest, b"one", 10_000, 0), Ok(()));
        assert_eq!(cache.add(&flooder, &[0; 4], 10_000, 10_000), Err(ReplayRefusal::Repeated));
        assert_eq!(cache.add(&flooder, b"new", 20_000, 10_000), Err(ReplayRefusal::TooMany));
        assert_eq!(cache.add(&flooder, b"new", 20_000, 15_000), Ok(()));
        assert_eq!((cache.count, cache.entries.len()), (1, 1));
    }
}
