//! A cache of values that can be recreated. It evicts entries that have been idle for long.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::MonoTime;
use parking_lot::Mutex;

/// An entry without use for this time is dropped.
const IDLE_MAX: Duration = Duration::from_secs(120);

pub struct IdleTable<K, V> {
    entries_max: usize,
    entries: Mutex<BTreeMap<K, (V, MonoTime)>>,
}

impl<K: Ord + Clone, V: Clone> IdleTable<K, V> {
    pub fn new(entries_max: usize) -> Self {
        IdleTable { entries_max, entries: Mutex::default() }
    }

    /// Returns the value for a key, and creates it if necessary. In a full table, a new entry replaces the least recently used one.
    pub fn get(&self, key: &K, now: MonoTime, make: impl FnOnce() -> V) -> V {
        let mut entries = self.entries.lock();
        if let Some((value, used_at)) = entries.get_mut(key) {
            *used_at = now;
            return value.clone();
        }
        if entries.len() >= self.entries_max
            && let Some(oldest) =
                entries.iter().min_by_key(|(_, (_, at))| *at).map(|(key, _)| key.clone())
        {
            entries.remove(&oldest);
        }
        entries.entry(key.clone()).or_insert((make(), now)).0.clone()
    }

    pub fn remove(&self, key: &K) {
        self.entries.lock().remove(key);
    }

    pub fn sweep(&self, now: MonoTime) {
        self.entries.lock().retain(|_, (_, used_at)| now < *used_at + IDLE_MAX);
    }
}
