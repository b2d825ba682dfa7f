//! The cache of the chunks and indexes that were downloaded from the tier, and the downloads ("loads") in progress.
//!
//! Readers of the same chunk or index share one load. A load reserves its memory before it sends its request, and the reservation
//! lasts until the last response with these bytes is sent. A failure is cached only briefly, as a backoff.
//!
//! An object in the tier has an index and several *chunks*: runs of batches that are downloaded and cached as a unit. A *slot* is
//! the cache's entry for one chunk, index or listing.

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
    /// Held by the load that is waiting for memory, so that loads get memory first come, first served.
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
    /// The chunk's byte range in the object. A second upload under the same name has the same batches, but may split them
    /// differently.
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

/// The result of a load.
pub(super) enum LoadEnd {
    /// The downloaded value, and how long it is protected from eviction when another download needs its memory.
    Value(CachedValue, Duration),
    /// The load has failed, or has stored its result outside the cache. The next load may begin after this time.
    Pause(Duration),
}

enum CacheSlot {
    /// `began` is `None` while the load waits for memory or for the quota. `was_queued` tells whether it ever had to wait for them.
    Loading {
        began: Option<MonoTime>,
        was_queued: bool,
        wait: TierWait,
    },
    Pausing {
        until: MonoTime,
    },
    /// The value may be evicted once a reader has reached its end (`is_spent`), or once it has been unused for `kept_for`.
    Ready {
        value: CachedValue,
        used: MonoTime,
        kept_for: Duration,
        is_spent: bool,
    },
}

/// The reason why a reader cannot get its records yet.
pub enum TierDelay {
    /// The download waits for memory or for the download quota, or has had to. That is not a failure, however long it takes.
    Queued(TierWait),
    /// The download waits for the object store.
    Loading(TierWait),
    /// The download has waited for the object store for so long that clients get an error.
    Slow(TierWait),
    /// The store has failed, or lacks the records. Clients retry.
    Failed,
}

/// A handle for waiting until a load has ended.
#[derive(Clone)]
pub struct TierWait(watch::Receiver<()>);

impl<E: Env> TierCache<E> {
    pub(super) fn new(env: E, capacity: usize) -> TierCache<E> {
        let room = Arc::new(Semaphore::new(capacity));
        TierCache { env, capacity, room, turn: Default::default(), slots: Mutex::default() }
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.capacity - self.room.available_permits()
    }

    pub(super) fn capacity(&self) -> usize {
        self.capacity
    }

    /// The value of a slot, or the reason why it has none yet. `None` if no load has begun.
    pub(super) fn peek(&self, key: &SlotKey) -> Option<Result<CachedValue, TierDelay>> {
        self.slots.lock().get_mut(key)?.read(self.env.now())
    }

    /// Returns the cached value for `key`. If it is neither cached nor being downloaded, calls `begin`. That must start a task that
    /// calls [`TierCache::end`] and then drops the sender.
    pub(super) fn get(
        &self,
        key: SlotKey,
        begin: impl FnOnce(SlotKey, watch::Sender<()>),
    ) -> Result<CachedValue, TierDelay> {
        let now = self.env.now();
        let mut slots = self.slots.lock();
        if let Some(found) = slots.get_mut(&key).and_then(|slot| slot.read(now)) {
            return found;
        }
        if slots.len() >= SLOTS_MAX && !remove_oldest(&mut slots, |_| true) {
            return Err(TierDelay::Failed);
        }
        let (sender, receiver) = watch::channel(());
        let wait = TierWait(receiver);
        slots.insert(
            key.clone(),
            CacheSlot::Loading { began: Some(now), was_queued: false, wait: wait.clone() },
        );
        drop(slots);
        begin(key, sender);
        Err(TierDelay::Loading(wait))
    }

    /// Awaits the memory or the quota for a load. This time does not count towards [`SLOW_AFTER`].
    pub(super) async fn queued<T>(&self, key: &SlotKey, turn: impl Future<Output = T>) -> T {
        let note = |time: Option<MonoTime>, has_waited: bool| {
            if let Some(CacheSlot::Loading { began, was_queued, .. }) =
                self.slots.lock().get_mut(key)
            {
                *began = time;
                *was_queued |= has_waited;
            }
        };
        let asked = self.env.now();
        note(None, false);
        let admitted = turn.await;
        let now = self.env.now();
        note(Some(now), now.since(asked) >= ROOM_PAUSE);
        admitted
    }

    pub(super) fn end(&self, key: SlotKey, end: LoadEnd) {
        let now = self.env.now();
        let slot = match end {
            LoadEnd::Value(value, kept_for) => {
                CacheSlot::Ready { value, used: now, kept_for, is_spent: false }
            }
            LoadEnd::Pause(pause) => CacheSlot::Pausing { until: now + pause },
        };
        self.slots.lock().insert(key, slot);
    }

    pub(super) fn has(&self, key: &SlotKey) -> bool {
        self.slots.lock().contains_key(key)
    }

    /// Notes that a reader has reached the end of this chunk, so that it is evicted first.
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

    /// Waits for memory. A chunk is not evicted while its reader keeps fetching from it. Otherwise many readers would evict each
    /// other's chunks before anybody has read them.
    pub(super) async fn reserve(&self, bytes: u64) -> OwnedSemaphorePermit {
        let _turn = self.turn.lock().await;
        let began = self.env.now();
        loop {
            let now = self.env.now();
            let is_urgent = now.since(began) >= 2 * KEPT_FOR_CONSUMER;
            let may_go = |slot: &CacheSlot| is_urgent || slot.is_spent() || slot.is_abandoned(now);
            if let Some(memory) = self.take_room(bytes, may_go) {
                return memory;
            }
            self.env.sleep(ROOM_PAUSE).await;
        }
    }

    /// Reserves memory for read-ahead. Read-ahead leaves half of the cache to the chunks that readers are waiting for, and never
    /// evicts an unread chunk.
    pub(super) fn reserve_spare(&self, bytes: u64) -> Option<OwnedSemaphorePermit> {
        let _turn = self.turn.try_lock().ok()?;
        let now = self.env.now();
        let may_go = |slot: &CacheSlot| slot.is_spent() || slot.is_idle_for(now, SPENT_IDLE_MAX);
        let free_bytes = |(key, slot): (&SlotKey, &CacheSlot)| match key.1 {
            CachedPart::Chunk(start, end) if may_go(slot) => end - start,
            _ => 0,
        };
        let freeable: u64 = self.slots.lock().iter().map(free_bytes).sum();
        let room = freeable + self.room.available_permits() as u64;
        (room >= bytes + self.capacity as u64 / 2).then(|| self.take_room(bytes, may_go))?
    }

    fn take_room(
        &self,
        bytes: u64,
        may_go: impl Fn(&CacheSlot) -> bool,
    ) -> Option<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes.min(self.capacity as u64)).unwrap_or(u32::MAX);
        loop {
            if let Ok(memory) = Arc::clone(&self.room).try_acquire_many_owned(bytes) {
                return Some(memory);
            }
            remove_oldest(&mut self.slots.lock(), &may_go).then_some(())?;
        }
    }

    /// Removes the values that have been unused for too long, and the backoffs that have expired.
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

impl CacheSlot {
    /// Returns the slot's value, or the reason why it has none yet. `None` if a new download may begin.
    fn read(&mut self, now: MonoTime) -> Option<Result<CachedValue, TierDelay>> {
        Some(Err(match self {
            CacheSlot::Ready { value, used, .. } => {
                *used = now;
                return Some(Ok(value.clone()));
            }
            // The load's task was aborted because the node stops. Report a failure, or its waiters would spin.
            CacheSlot::Loading { wait, .. } if wait.0.has_changed().is_err() => TierDelay::Failed,
            CacheSlot::Loading { began: Some(began), wait, .. }
                if now.since(*began) >= SLOW_AFTER =>
            {
                TierDelay::Slow(wait.clone())
            }
            CacheSlot::Loading { began: None, wait, .. }
            | CacheSlot::Loading { was_queued: true, wait, .. } => TierDelay::Queued(wait.clone()),
            CacheSlot::Loading { wait, .. } => TierDelay::Loading(wait.clone()),
            CacheSlot::Pausing { until } if now < *until => TierDelay::Failed,
            CacheSlot::Pausing { .. } => return None,
        }))
    }

    fn is_spent(&self) -> bool {
        matches!(self, CacheSlot::Ready { is_spent: true, .. })
    }

    fn is_idle_for(&self, now: MonoTime, time: Duration) -> bool {
        matches!(self, CacheSlot::Ready { used, .. } if now.since(*used) >= time)
    }

    fn is_abandoned(&self, now: MonoTime) -> bool {
        matches!(self, CacheSlot::Ready { kept_for, .. } if self.is_idle_for(now, *kept_for))
    }
}

/// Evicts one value for which `may_go` is true, preferring those that were read to their end. Returns whether there was one.
fn remove_oldest(
    slots: &mut BTreeMap<SlotKey, CacheSlot>,
    may_go: impl Fn(&CacheSlot) -> bool,
) -> bool {
    let ranked = slots.iter().filter_map(|(key, slot)| match *slot {
        CacheSlot::Ready { used, is_spent, .. } if may_go(slot) => Some((!is_spent, used, key)),
        _ => None,
    });
    let oldest = ranked.min().map(|(_, _, key)| key.clone());
    oldest.and_then(|key| slots.remove(&key)).is_some()
}

impl TierWait {
    pub async fn ended(mut self) {
        let _nothing_is_ever_sent = self.0.changed().await;
    }
}

impl AsRef<[u8]> for Reserved<Bytes> {
    fn as_ref(&self) -> &[u8] {
        &self.value
    }
}

const SLOTS_MAX: usize = 16_384;
/// Clients get an error once a download has waited this long for the object store.
pub const SLOW_AFTER: Duration = Duration::from_secs(5);
/// How long an unused chunk is kept for its consumer. A consumer with full buffers pauses its fetches, librdkafka for a second.
/// This is less than [`SLOW_AFTER`], so that a waiting fetch gets the memory of a consumer that has left before it fails.
pub(super) const KEPT_FOR_CONSUMER: Duration = Duration::from_secs(4);
/// How long an index is kept, or a chunk whose reader wants a single record.
pub(super) const KEPT_BRIEFLY: Duration = Duration::from_secs(1);
const SPENT_IDLE_MAX: Duration = Duration::from_secs(30);
/// How long an unused value stays cached. This is longer than the interval between two scrapes of the metrics, so that the second
/// scrape still finds the record from which a group's lag in seconds is computed.
const IDLE_MAX: Duration = Duration::from_secs(360);
const ROOM_PAUSE: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use ottla_env::sim::Sim;

    use super::{CachedPart, TierCache, TierDelay};

    #[test]
    fn nobody_waits_for_a_load_whose_task_is_gone() {
        let sim = Sim::new(1);
        let cache = TierCache::new(sim.node("n"), 1);
        let key = (String::new(), CachedPart::Index);
        let mut load = None;
        let first = cache.get(key.clone(), |_, waiters| load = Some(waiters));
        assert!(matches!(first, Err(TierDelay::Loading(_))));
        drop(load);
        assert!(matches!(cache.get(key, |_, _| ()), Err(TierDelay::Failed)));
    }
}
