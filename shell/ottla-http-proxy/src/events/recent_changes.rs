//! A cache of the encoded events for the latest changes of all views (the in-memory tables of compacted topics). A thousand streams
//! may get the same change, and only the first one has to encode it.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;

use super::event::{EventFormat, RecordEvent};

/// Identifies a cached event: the view's generation (which changes when it is rebuilt), the number of the change, and the event
/// format.
pub(super) type ChangeId = (u64, u64, EventFormat);

#[derive(Default)]
pub(super) struct RecentChanges(Mutex<CachedEvents>);

#[derive(Default)]
struct CachedEvents {
    events: BTreeMap<ChangeId, RecordEvent>,
    /// The ids of the cached events, oldest first.
    order: VecDeque<ChangeId>,
    bytes: usize,
}

impl RecentChanges {
    pub(super) fn get(&self, id: &ChangeId) -> Option<RecordEvent> {
        self.0.lock().events.get(id).cloned()
    }

    pub(super) fn insert(&self, id: ChangeId, event: &RecordEvent) {
        let mut cache = self.0.lock();
        if event.memory.is_some() || cache.events.contains_key(&id) {
            return;
        }
        cache.events.insert(id, event.clone());
        cache.order.push_back(id);
        cache.bytes += event.uncounted_bytes();
        while cache.bytes > BYTES_MAX
            && let Some(oldest) = cache.order.pop_front()
        {
            cache.bytes -= cache.events.remove(&oldest).map_or(0, |event| event.uncounted_bytes());
        }
    }
}

const BYTES_MAX: usize = 1 << 20;
