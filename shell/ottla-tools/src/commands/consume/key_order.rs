//! Finds the keys that would get an outdated value if the output of `ottla consume` were produced to a topic again.
//!
//! A key can be in several partitions after partitions were added, or if two clients hash it differently. The output has the
//! partitions in any order, and `ottla produce` sends all records of a key to one partition. So an old record can end up after a
//! newer one, or after the key's tombstone.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use ottla_client::ConsumedRecord;

#[derive(Default)]
pub(super) struct KeyOrder {
    /// The newest record of each key, indexed by a hash of the topic and the key.
    keys: BTreeMap<u64, NewestRecord>,
    is_incomplete: bool,
}

struct NewestRecord {
    partition: i32,
    timestamp: i64,
    /// Whether the key's last record in the output is not its newest one, but an older record from another partition.
    is_overwritten: bool,
}

impl KeyOrder {
    pub(super) fn add(&mut self, record: &ConsumedRecord) {
        let Some(key) = &record.key else { return };
        let mut hasher = DefaultHasher::new();
        (record.topic.as_str(), key).hash(&mut hasher);
        let &ConsumedRecord { partition, timestamp, .. } = record;
        let newest = NewestRecord { partition, timestamp, is_overwritten: false };
        let has_room = self.keys.len() < KEYS_MAX;
        match self.keys.get_mut(&hasher.finish()) {
            Some(known) if known.partition != partition && known.timestamp > timestamp => {
                known.is_overwritten = true;
            }
            Some(known) => *known = newest,
            None if has_room => drop(self.keys.insert(hasher.finish(), newest)),
            None => self.is_incomplete = true,
        }
    }

    pub(super) fn warning(&self) -> Option<String> {
        let count = self.keys.values().filter(|newest| newest.is_overwritten).count();
        let more = if self.is_incomplete { " or more" } else { "" };
        (count > 0).then(|| {
            format!(
                "warning: for {count}{more} of the keys, the output ends with an outdated record from another partition, so loading \
                 it would bring back old values and deleted keys; --last-by-key gives the current ones"
            )
        })
    }
}

/// Only this many keys are checked.
const KEYS_MAX: usize = 200_000;
