//! Fetch sessions (KIP-227): the leader remembers which partitions a client reads, so that requests and responses
//! only list changes. The number of sessions and their memory are limited. A client without a session lists all partitions in each
//! request.

use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use ottla_env::MonoTime;
use ottla_metadata::topic_name;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_replica::leader::FollowerGaps;
use parking_lot::Mutex;
use smallvec::SmallVec;

mod active;
mod idle;
mod left_out;

pub(crate) use active::{ActivePartitions, NextStart};
pub(crate) use idle::{FetchStart, IdleMark, SessionReader};
pub(crate) use left_out::{LeftOut, LeftOutPartitions};

/// A session that was used within this time is not evicted from a full cache. Kafka's
/// `min.incremental.fetch.session.eviction.ms`.
const KEPT_MIN: Duration = Duration::from_secs(120);
/// All sessions of a node may have this much memory, also if its budget is small. It has room for about 400,000 partitions.
const SESSIONS_BYTES_MIN: usize = 128 << 20;
/// Memory of one partition in a session, without its topic's name: the entry, its hash and its index.
const ENTRY_BYTES: usize = size_of::<(CachedPartitionKey, CachedPartition, [usize; 3])>();
/// A session may have this many partitions that its client cannot read, or as many as it has readable ones if that is more. Some
/// are normal, because topics are created and deleted while a client runs.
const UNREADABLE_MAX: usize = 100;
/// The id that means no session.
pub(crate) const NO_SESSION: i32 = 0;
/// The epoch in a request that closes its session or wants none.
pub(crate) const FINAL_EPOCH: i32 = -1;
/// The epoch in a request for a new session.
pub(crate) const INITIAL_EPOCH: i32 = 0;

/// Identifies a partition: by topic name before v13, by topic id since then.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct CachedPartitionKey {
    pub(crate) topic: Str,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
}

/// What a client requests of one partition, and what it was last sent. Kafka's class has the same name.
#[derive(Debug, Clone)]
pub(crate) struct CachedPartition {
    pub(crate) fetch_offset: i64,
    pub(crate) max_bytes: i32,
    /// -1 where the client does not say.
    pub(crate) current_leader_epoch: i32,
    /// -1 where the client does not say.
    pub(crate) last_fetched_epoch: i32,
    /// The log start offset of a follower; -1 from a consumer.
    pub(crate) log_start_offset: i64,
    pub(crate) gaps: Option<FollowerGaps>,
    /// Offset after the last record that the client has got. `fetch_offset` until a response has records.
    pub(crate) next_offset: i64,
    /// The offsets in the last response to the client. `None` after an error.
    pub(crate) sent: Option<SentOffsets>,
    pub(crate) idle: Option<IdleMark>,
}

/// Offsets that are sent again only if they have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SentOffsets {
    pub(crate) high_watermark: i64,
    pub(crate) log_start_offset: i64,
}

/// All partitions that a client reads. They are in the order of its request, until a session loses some of them.
pub(crate) type CachedPartitions = IndexMap<CachedPartitionKey, CachedPartition>;

/// Counts the partitions of a response that do not exist, or that the client may not read. The broker cannot remove single
/// partitions from a session, because the client would wait for them forever. Instead it closes a session that consists mostly of
/// such partitions.
#[derive(Debug, Default)]
pub(crate) struct UnreadablePartitions {
    unknown: usize,
    denied: usize,
    has_impossible_name: bool,
}

impl UnreadablePartitions {
    pub(crate) fn count(&mut self, key: &CachedPartitionKey, error: ErrorCode) {
        match error {
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => self.unknown += 1,
            ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => {
                self.denied += 1;
            }
            _ => {}
        }
        self.has_impossible_name |= key.topic.len() > topic_name::LENGTH_MAX;
    }

    /// Whether to keep a session with `all` partitions. It is not kept if too many of them are unknown or denied.
    pub(crate) fn allow_session(&self, all: usize) -> bool {
        let unreadable = self.unknown + self.denied;
        let limit = UNREADABLE_MAX.max(all.saturating_sub(unreadable));
        !self.has_impossible_name && self.denied < all && unreadable <= limit
    }
}

/// The part of a request that concerns its session.
pub(crate) struct SessionRequest {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    /// Since v13 requests name topics by id. A session cannot change between names and ids.
    pub(crate) uses_topic_ids: bool,
    pub(crate) added: CachedPartitions,
    pub(crate) forgotten: Vec<CachedPartitionKey>,
}

/// The partitions that a fetch reads, and its relation to a fetch session. Kafka's interface has the same name.
pub(crate) enum FetchContext {
    /// A request without a session.
    Sessionless(CachedPartitions),
    /// The first request of a session, which is created if the cache has room. The flag tells whether it names topics by id.
    Full(CachedPartitions, bool),
    /// A later request of a session.
    Incremental(SessionLease),
}

impl FetchContext {
    pub(crate) fn partitions(&mut self) -> &mut CachedPartitions {
        match self {
            FetchContext::Sessionless(partitions) | FetchContext::Full(partitions, _) => partitions,
            FetchContext::Incremental(lease) => &mut lease.partitions,
        }
    }

    /// The places of the partitions that a read must visit now, in the order of reading.
    pub(crate) fn places_to_read(&mut self) -> SmallVec<usize, 8> {
        match self {
            FetchContext::Sessionless(partitions) | FetchContext::Full(partitions, _) => {
                (0..partitions.len()).collect()
            }
            FetchContext::Incremental(lease) => {
                lease.active.activate_changed();
                lease.active.places().collect()
            }
        }
    }

    /// The partitions that the client has recently removed from its session.
    pub(crate) fn left_out(&self) -> &[LeftOut] {
        match self {
            FetchContext::Sessionless(_) | FetchContext::Full(..) => &[],
            FetchContext::Incremental(lease) => lease.left_out.all(),
        }
    }

    /// Whether the response only has changed partitions.
    pub(crate) fn is_incremental(&self) -> bool {
        matches!(self, FetchContext::Incremental(_))
    }
}

/// One client's session.
pub(crate) struct FetchSession {
    id: i32,
    /// The epoch that the next request must have.
    epoch: i32,
    uses_topic_ids: bool,
    pub(crate) partitions: CachedPartitions,
    /// Total length of the topic names in `partitions`.
    names_bytes: usize,
    left_out: LeftOutPartitions,
    pub(crate) active: ActivePartitions,
    /// The last fetch that has checked all partitions. `None` if the next one must do so.
    pub(crate) full_check: Option<FetchStart>,
}

impl FetchSession {
    pub(crate) fn id(&self) -> i32 {
        self.id
    }

    /// Removes the idle marks, unless `fetch` may still use them. It uses none that are `age_max` old.
    pub(crate) fn expire_idle_marks(&mut self, fetch: FetchStart, age_max: Duration) {
        if !self.full_check.is_some_and(|last| last.has_marks_for(fetch, age_max)) {
            self.partitions.values_mut().for_each(|cached| cached.idle = None);
            self.active.activate_all(fetch.reader);
            self.full_check = Some(fetch);
        }
    }

    /// Call this when the client gets the response. Later fetches do not visit the partitions that are idle.
    pub(crate) fn deactivate_idle(&mut self) {
        self.active.deactivate_idle(&self.partitions);
    }

    /// Upper bound of the session's memory.
    fn bytes(&self) -> usize {
        self.partitions.capacity() * ENTRY_BYTES
            + self.names_bytes
            + self.left_out.bytes()
            + self.active.bytes()
    }

    /// Adds a partition, or replaces what the client requests of it.
    fn add(&mut self, key: CachedPartitionKey, cached: CachedPartition) {
        match self.partitions.get_full_mut(&key) {
            Some((place, _, known)) => {
                *known = CachedPartition { sent: known.sent, ..cached };
                self.active.activate(place);
            }
            None => {
                self.names_bytes += key.topic.len();
                self.partitions.insert(key, cached);
                self.active.push();
            }
        }
    }

    fn forget(&mut self, keys: &[CachedPartitionKey], now: MonoTime) {
        for key in keys {
            let Some((place, key, cached)) = self.partitions.swap_remove_full(key) else {
                continue;
            };
            self.active.swap_remove(place);
            self.names_bytes -= key.topic.len();
            self.left_out.add(key, cached.next_offset, now);
        }
    }
}

/// A session that is in use by a request. It returns to the cache when this is dropped. No lock is held in between.
pub(crate) struct SessionLease {
    sessions: Arc<FetchSessions>,
    session: Option<Box<FetchSession>>,
}

impl Deref for SessionLease {
    type Target = FetchSession;

    fn deref(&self) -> &FetchSession {
        self.session.as_ref().expect("a lease has its session until it is dropped")
    }
}

impl DerefMut for SessionLease {
    fn deref_mut(&mut self) -> &mut FetchSession {
        self.session.as_mut().expect("a lease has its session until it is dropped")
    }
}

impl Drop for SessionLease {
    fn drop(&mut self) {
        let Some(session) = self.session.take() else { return };
        session.active.waiter().rest();
        let mut slots = self.sessions.slots.lock();
        // The session may have been closed or evicted in the meantime.
        let Some(slot) = slots.by_id.get_mut(&session.id) else { return };
        let id = session.id;
        let bytes = session.bytes();
        let before = std::mem::replace(&mut slot.bytes, bytes);
        slot.size = session.partitions.len();
        slot.session = Some(session);
        slots.bytes = slots.bytes - before + bytes;
        // A session that grows beyond the memory limit is evicted itself, and no other. Its client then asks for a new session.
        if slots.bytes > slots.bytes_max {
            slots.evict(id);
        }
    }
}

/// The sessions of this node.
pub(crate) struct FetchSessions {
    slots: Mutex<SessionSlots>,
}

struct SessionSlots {
    /// `max.incremental.fetch.session.cache.slots`
    capacity: usize,
    /// Memory of all sessions: `bytes` <= `bytes_max`.
    bytes: usize,
    bytes_max: usize,
    evictions: u64,
    by_id: HashMap<i32, SessionSlot>,
}

struct SessionSlot {
    /// `None` while a request uses it.
    session: Option<Box<FetchSession>>,
    size: usize,
    bytes: usize,
    is_follower: bool,
    created_at: MonoTime,
    used_at: MonoTime,
}

impl FetchSessions {
    /// At most `capacity` sessions, which together take at most `memory_bytes` or [`SESSIONS_BYTES_MIN`].
    pub(crate) fn new(capacity: usize, memory_bytes: usize) -> Arc<FetchSessions> {
        Arc::new(FetchSessions {
            slots: Mutex::new(SessionSlots {
                capacity,
                bytes: 0,
                bytes_max: memory_bytes.max(SESSIONS_BYTES_MIN),
                evictions: 0,
                by_id: HashMap::new(),
            }),
        })
    }

    /// Finds the partitions that a request asks for. An error applies to the whole request.
    pub(crate) fn new_context(
        self: &Arc<Self>,
        request: SessionRequest,
        now: MonoTime,
    ) -> Result<FetchContext, ErrorCode> {
        if request.epoch == FINAL_EPOCH || request.epoch == INITIAL_EPOCH {
            if request.id != NO_SESSION {
                self.close(request.id);
            }
            return Ok(match request.epoch {
                FINAL_EPOCH => FetchContext::Sessionless(request.added),
                _ => FetchContext::Full(request.added, request.uses_topic_ids),
            });
        }
        let mut session = self.take(&request, now)?;
        session.epoch = if session.epoch == i32::MAX { 1 } else { session.epoch + 1 };
        session.left_out.forget(now, &request.added);
        for (key, cached) in request.added {
            session.add(key, cached);
        }
        session.forget(&request.forgotten, now);
        if session.partitions.is_empty() {
            self.close(session.id);
            return Ok(FetchContext::Sessionless(CachedPartitions::new()));
        }
        Ok(FetchContext::Incremental(SessionLease {
            sessions: Arc::clone(self),
            session: Some(session),
        }))
    }

    /// Creates a session and returns its id; [`NO_SESSION`] if the cache is full.
    pub(crate) fn create(
        &self,
        partitions: CachedPartitions,
        uses_topic_ids: bool,
        is_follower: bool,
        now: MonoTime,
        random: impl Fn() -> u64,
    ) -> i32 {
        let size = partitions.len();
        let mut session = Box::new(FetchSession {
            id: NO_SESSION,
            epoch: 1,
            uses_topic_ids,
            names_bytes: partitions.keys().map(|key| key.topic.len()).sum(),
            partitions,
            left_out: LeftOutPartitions::default(),
            active: ActivePartitions::new(size),
            full_check: None,
        });
        let bytes = session.bytes();
        let mut slots = self.slots.lock();
        if size == 0 || !slots.make_room(size, bytes, is_follower, now) {
            return NO_SESSION;
        }
        let id = slots.free_id(random);
        session.id = id;
        let session = Some(session);
        slots.bytes += bytes;
        let slot = SessionSlot { session, size, bytes, is_follower, created_at: now, used_at: now };
        slots.by_id.insert(id, slot);
        id
    }

    /// Closes a session if it exists.
    pub(crate) fn close(&self, id: i32) {
        self.slots.lock().remove(id);
    }

    /// Changes the limit for sessions. If there are too many, they are evicted as new ones are created.
    pub(crate) fn set_capacity(&self, capacity: usize) {
        self.slots.lock().capacity = capacity;
    }

    /// The number of sessions that were evicted.
    pub(crate) fn evictions(&self) -> u64 {
        self.slots.lock().evictions
    }

    /// The number of sessions.
    pub(crate) fn len(&self) -> usize {
        self.slots.lock().by_id.len()
    }

    fn take(
        &self,
        request: &SessionRequest,
        now: MonoTime,
    ) -> Result<Box<FetchSession>, ErrorCode> {
        let mut slots = self.slots.lock();
        let slot = slots.by_id.get_mut(&request.id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        // Another connection is using this session.
        let session = slot.session.as_ref().ok_or(ErrorCode::InvalidFetchSessionEpoch)?;
        if session.epoch != request.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != request.uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        slot.used_at = now;
        slot.session.take().ok_or(ErrorCode::InvalidFetchSessionEpoch)
    }
}

impl SessionSlots {
    /// Evicts one session if the cache is full: one that is unused, or an old one that is smaller than the new one. If
    /// that is not enough, the client's next request evicts the next one. As in Kafka, followers come first: they evict
    /// any consumer's session, and no consumer evicts one that a follower uses.
    fn make_room(&mut self, size: usize, bytes: usize, is_follower: bool, now: MonoTime) -> bool {
        let has_room = |slots: &Self| {
            slots.by_id.len() < slots.capacity && slots.bytes + bytes <= slots.bytes_max
        };
        if has_room(self) || bytes > self.bytes_max {
            return has_room(self);
        }
        let unused = self.by_id.iter().min_by_key(|(_, slot)| slot.used_at);
        let unused = unused.filter(|(_, slot)| now.since(slot.used_at) > KEPT_MIN);
        let consumer = || {
            let consumers = self.by_id.iter().filter(|(_, slot)| is_follower && !slot.is_follower);
            consumers.min_by_key(|(id, slot)| (slot.size, **id))
        };
        let smaller = || {
            let old = self.by_id.iter().filter(|(_, slot)| now.since(slot.created_at) > KEPT_MIN);
            let old = old.filter(|(_, slot)| is_follower || !slot.is_follower);
            old.min_by_key(|(_, slot)| slot.size).filter(|(_, slot)| slot.size < size)
        };
        if let Some(id) = unused.or_else(consumer).or_else(smaller).map(|(id, _)| *id) {
            self.evict(id);
        }
        has_room(self)
    }

    fn evict(&mut self, id: i32) {
        self.remove(id);
        self.evictions += 1;
    }

    fn remove(&mut self, id: i32) {
        self.bytes -= self.by_id.remove(&id).map_or(0, |slot| slot.bytes);
    }

    fn free_id(&self, random: impl Fn() -> u64) -> i32 {
        loop {
            let id = i32::try_from(random() & 0x7fff_ffff).unwrap_or(1);
            if id != NO_SESSION && !self.by_id.contains_key(&id) {
                return id;
            }
        }
    }
}

#[cfg(test)]
mod tests;
