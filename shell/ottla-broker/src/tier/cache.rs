//! The chunks and indexes that readers of the tier use, and the loads that bring them.
//!
//! Readers of one thing share one load. A load reserves its memory before its request, and the reservation lasts until the
//! last response with these bytes is sent. A failure is kept only for a pause.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::{Env, MonoTime};
use ottla_tier::{TierChunk, TierIndex};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

pub(crate) struct TierCache<E: Env> {
    env: E,
    capacity: usize,
    room: Arc<Semaphore>,
    /// Held by the load that waits for memory, so that loads get it in their order.
    turn: tokio::sync::Mutex<()>,
    slots: Mutex<BTreeMap<SlotKey, CacheSlot>>,
}

/// The name of an object or of a partition's folder, and a part of it.
pub(super) type SlotKey = (String, CachedPart);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CachedPart {
    Listing,
    Beginning,
    Index,
    /// Its place in the object. A second upload under the same name has the same batches, but may have other chunks.
    Chunk(u64, u64),
}

impl CachedPart {
    pub(super) fn of(chunk: &TierChunk) -> CachedPart {
        CachedPart::Chunk(chunk.bytes.start, chunk.bytes.end)
    }
}

#[derive(Clone)]
pub(super) enum CachedValue {
    Index(Arc<Reserved<TierIndex>>),
    Chunk(Bytes),
}

pub(super) struct Reserved<T> {
    pub(super) value: T,
    pub(super) _memory: OwnedSemaphorePermit,
}

/// The end of a load.
pub(super) enum LoadEnd {
    Value(CachedValue),
    /// The load has failed, or has left its result elsewhere. The next one may begin after this time.
    Pause(Duration),
}

enum CacheSlot {
    Loading { began: MonoTime, wait: TierWait },
    Pausing { until: MonoTime },
    Ready { value: CachedValue, used: MonoTime, is_spent: bool },
}

/// Why a reader gets nothing now.
pub(crate) enum TierDelay {
    /// A load is under way.
    Loading(TierWait),
    /// The same, but for so long that clients shall hear of it.
    Slow(TierWait),
    /// The store has failed, or lacks the records. Clients retry.
    Failed,
}

/// Ends with a load.
#[derive(Clone)]
pub(crate) struct TierWait(watch::Receiver<()>);

impl<E: Env> TierCache<E> {
    pub(super) fn new(env: E, capacity: usize) -> TierCache<E> {
        let room = Arc::new(Semaphore::new(capacity));
        TierCache { env, capacity, room, turn: Default::default(), slots: Mutex::default() }
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.capacity - self.room.available_permits()
    }

    /// The value of a slot. If nobody loads it, calls `begin`, which must start a task that calls [`TierCache::end`] and then
    /// drops the sender.
    pub(super) fn get(
        &self,
        key: SlotKey,
        begin: impl FnOnce(SlotKey, watch::Sender<()>),
    ) -> Result<CachedValue, TierDelay> {
        let (now, mut slots) = (self.env.now(), self.slots.lock());
        match slots.get_mut(&key) {
            Some(CacheSlot::Ready { value, used, .. }) => {
                *used = now;
                return Ok(value.clone());
            }
            // The load's task was ended with the node. Its waiters would wake at once, again and again.
            Some(CacheSlot::Loading { wait, .. }) if wait.0.has_changed().is_err() => {
                return Err(TierDelay::Failed);
            }
            Some(CacheSlot::Loading { began, wait }) if now.since(*began) >= SLOW_AFTER => {
                return Err(TierDelay::Slow(wait.clone()));
            }
            Some(CacheSlot::Loading { wait, .. }) => return Err(TierDelay::Loading(wait.clone())),
            Some(CacheSlot::Pausing { until }) if now < *until => return Err(TierDelay::Failed),
            _ => {}
        }
        if slots.len() >= SLOTS_MAX && !remove_oldest(&mut slots, |_, _| true) {
            return Err(TierDelay::Failed);
        }
        let (sender, receiver) = watch::channel(());
        let wait = TierWait(receiver);
        slots.insert(key.clone(), CacheSlot::Loading { began: now, wait: wait.clone() });
        drop(slots);
        begin(key, sender);
        Err(TierDelay::Loading(wait))
    }

    pub(super) fn end(&self, key: SlotKey, end: LoadEnd) {
        let now = self.env.now();
        let slot = match end {
            LoadEnd::Value(value) => CacheSlot::Ready { value, used: now, is_spent: false },
            LoadEnd::Pause(pause) => CacheSlot::Pausing { until: now + pause },
        };
        self.slots.lock().insert(key, slot);
    }

    pub(super) fn has(&self, key: &SlotKey) -> bool {
        self.slots.lock().contains_key(key)
    }

    /// A reader has reached the end of this chunk, so it goes first.
    pub(super) fn note_spent(&self, key: &SlotKey) {
        if let Some(CacheSlot::Ready { is_spent, .. }) = self.slots.lock().get_mut(key) {
            *is_spent = true;
        }
    }

    pub(super) fn forget(&self, key: &SlotKey) {
        let mut slots = self.slots.lock();
        if matches!(slots.get(key), Some(CacheSlot::Ready { .. })) {
            slots.remove(key);
        }
    }

    /// Waits for memory. A chunk stays while its reader comes for more, or else many readers would each lose theirs before
    /// they have read it.
    pub(super) async fn reserve(&self, bytes: u64) -> OwnedSemaphorePermit {
        let _turn = self.turn.lock().await;
        let began = self.env.now();
        loop {
            let is_urgent = self.env.now().since(began) >= 2 * KEPT_FOR;
            if let Some(memory) = self.take_room(bytes, is_urgent) {
                return memory;
            }
            self.env.sleep(ROOM_PAUSE).await;
        }
    }

    /// Memory that no reader needs now.
    pub(super) fn reserve_spare(&self, bytes: u64) -> Option<OwnedSemaphorePermit> {
        let _turn = self.turn.try_lock().ok()?;
        self.take_room(bytes, false)
    }

    fn take_room(&self, bytes: u64, is_urgent: bool) -> Option<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes.min(self.capacity as u64)).unwrap_or(u32::MAX);
        let now = self.env.now();
        let may_go = |used, is_spent| is_spent || is_urgent || now.since(used) >= KEPT_FOR;
        loop {
            if let Ok(memory) = Arc::clone(&self.room).try_acquire_many_owned(bytes) {
                return Some(memory);
            }
            remove_oldest(&mut self.slots.lock(), may_go).then_some(())?;
        }
    }

    /// Frees what nobody has used for a while.
    pub(crate) fn tidy(&self) {
        let now = self.env.now();
        self.slots.lock().retain(|_, slot| match slot {
            CacheSlot::Loading { .. } => true,
            CacheSlot::Pausing { until } => now < *until,
            CacheSlot::Ready { used, is_spent, .. } => {
                now.since(*used) < if *is_spent { SPENT_IDLE_MAX } else { IDLE_MAX }
            }
        });
    }
}

/// Removes a value that `may_go` by its last use and by whether it is spent. Returns whether there was one.
fn remove_oldest(
    slots: &mut BTreeMap<SlotKey, CacheSlot>,
    may_go: impl Fn(MonoTime, bool) -> bool,
) -> bool {
    let ranked = slots.iter().filter_map(|(key, slot)| match *slot {
        CacheSlot::Ready { used, is_spent, .. } if may_go(used, is_spent) => {
            Some((!is_spent, used, key))
        }
        _ => None,
    });
    let oldest = ranked.min().map(|(_, _, key)| key.clone());
    oldest.and_then(|key| slots.remove(&key)).is_some()
}

impl TierWait {
    pub(crate) async fn ended(mut self) {
        let _nothing_is_ever_sent = self.0.changed().await;
    }
}

impl AsRef<[u8]> for Reserved<Bytes> {
    fn as_ref(&self) -> &[u8] {
        &self.value
    }
}

const SLOTS_MAX: usize = 16_384;
/// Clients get an error once a load takes so long.
pub(crate) const SLOW_AFTER: Duration = Duration::from_secs(5);
const KEPT_FOR: Duration = Duration::from_secs(1);
const SPENT_IDLE_MAX: Duration = Duration::from_secs(30);
/// Longer than the pause between two scrapes, so that the second finds the record for a group's lag in seconds.
const IDLE_MAX: Duration = Duration::from_secs(360);
const ROOM_PAUSE: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use ottla_env::sim::Sim;

    use super::{CachedPart, TierCache, TierDelay};

    #[test]
    fn nobody_waits_for_a_load_whose_task_is_gone() {
        let sim = Sim::new(1);
        let (cache, key) = (TierCache::new(sim.node("n"), 1), (String::new(), CachedPart::Index));
        let mut load = None;
        let first = cache.get(key.clone(), |_, waiters| load = Some(waiters));
        assert!(matches!(first, Err(TierDelay::Loading(_))));
        drop(load);
        assert!(matches!(cache.get(key, |_, _| ()), Err(TierDelay::Failed)));
    }
}
