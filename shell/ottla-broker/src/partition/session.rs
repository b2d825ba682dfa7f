//! Fetch sessions (KIP-227): the leader remembers which partitions a client reads, so that requests and responses
//! only list changes. The number of sessions is limited. A client without one lists all partitions in each request.

use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use ottla_env::MonoTime;
use ottla_protocol::{ErrorCode, Str, Uuid};
use parking_lot::Mutex;

mod left_out;

pub(crate) use left_out::{LeftOut, LeftOutPartitions};

/// A session that was used within this time is not evicted from a full cache. Kafka's
/// `min.incremental.fetch.session.eviction.ms`.
const KEPT_MIN: Duration = Duration::from_secs(120);
/// The id that means no session.
pub(crate) const NO_SESSION: i32 = 0;
/// The epoch in a request that closes its session or wants none.
const FINAL_EPOCH: i32 = -1;
/// The epoch in a request for a new session.
const INITIAL_EPOCH: i32 = 0;

/// Identifies a partition: by topic name before v13, by topic id since then.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct InterestKey {
    pub(crate) topic: Str,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
}

/// A client's request for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Interest {
    pub(crate) fetch_offset: i64,
    pub(crate) max_bytes: i32,
    /// -1 where the client does not say.
    pub(crate) current_leader_epoch: i32,
    /// -1 where the client does not say.
    pub(crate) last_fetched_epoch: i32,
    /// The log start offset of a follower; -1 from a consumer.
    pub(crate) log_start_offset: i64,
    /// Offset after the last record that the client has got. `fetch_offset` until a response has records.
    pub(crate) next_offset: i64,
    /// The offsets in the last response to the client. `None` after an error.
    pub(crate) sent: Option<SentOffsets>,
}

/// Offsets that are sent again only if they have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SentOffsets {
    pub(crate) high_watermark: i64,
    pub(crate) log_start_offset: i64,
}

/// All partitions that a client reads, in the order of its request.
pub(crate) type Interests = IndexMap<InterestKey, Interest>;

/// The part of a request that concerns its session.
pub(crate) struct SessionRequest {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    /// Since v13 requests name topics by id. A session cannot change between names and ids.
    pub(crate) uses_topic_ids: bool,
    pub(crate) added: Interests,
    pub(crate) forgotten: Vec<InterestKey>,
}

/// The partitions to answer for, and the kind of request.
pub(crate) enum Turn {
    /// A request without a session.
    Alone(Interests),
    /// The first request of a session, if the cache has room for one.
    First(Interests, bool),
    /// A later request of a session.
    Next(Lease),
}

impl Turn {
    pub(crate) fn interests(&mut self) -> &mut Interests {
        match self {
            Turn::Alone(interests) | Turn::First(interests, _) => interests,
            Turn::Next(lease) => &mut lease.interests,
        }
    }

    /// The partition to begin with. It changes, so that a full response does not always leave out the same
    /// partitions.
    pub(crate) fn start(&self) -> usize {
        match self {
            Turn::Alone(_) | Turn::First(..) => 0,
            Turn::Next(lease) => lease.start.min(lease.interests.len().saturating_sub(1)),
        }
    }

    /// The partitions that the client has just left out of its session.
    pub(crate) fn left_out(&self) -> &[LeftOut] {
        match self {
            Turn::Alone(_) | Turn::First(..) => &[],
            Turn::Next(lease) => lease.left_out.all(),
        }
    }

    /// Whether the response only has changed partitions.
    pub(crate) fn is_incremental(&self) -> bool {
        matches!(self, Turn::Next(_))
    }
}

/// One client's session.
pub(crate) struct FetchSession {
    id: i32,
    /// The epoch that the next request must have.
    epoch: i32,
    uses_topic_ids: bool,
    pub(crate) interests: Interests,
    left_out: LeftOutPartitions,
    /// Index of the partition with which the next response begins.
    pub(crate) start: usize,
}

impl FetchSession {
    pub(crate) fn id(&self) -> i32 {
        self.id
    }
}

/// A session that is in use by a request. It returns to the cache when this is dropped. No lock is held in between.
pub(crate) struct Lease {
    sessions: Arc<FetchSessions>,
    session: Option<Box<FetchSession>>,
}

impl Deref for Lease {
    type Target = FetchSession;

    fn deref(&self) -> &FetchSession {
        self.session.as_ref().expect("a lease has its session until it is dropped")
    }
}

impl DerefMut for Lease {
    fn deref_mut(&mut self) -> &mut FetchSession {
        self.session.as_mut().expect("a lease has its session until it is dropped")
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let Some(session) = self.session.take() else { return };
        let mut slots = self.sessions.slots.lock();
        // The session may have been closed or evicted in the meantime.
        if let Some(slot) = slots.by_id.get_mut(&session.id) {
            slot.size = session.interests.len();
            slot.session = Some(session);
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
    evictions: u64,
    by_id: HashMap<i32, SessionSlot>,
}

struct SessionSlot {
    /// `None` while a request uses it.
    session: Option<Box<FetchSession>>,
    size: usize,
    created_at: MonoTime,
    used_at: MonoTime,
}

impl FetchSessions {
    pub(crate) fn new(capacity: usize) -> Arc<FetchSessions> {
        Arc::new(FetchSessions {
            slots: Mutex::new(SessionSlots { capacity, evictions: 0, by_id: HashMap::new() }),
        })
    }

    /// Finds the partitions that a request asks for. An error applies to the whole request.
    pub(crate) fn turn(
        self: &Arc<Self>,
        request: SessionRequest,
        now: MonoTime,
    ) -> Result<Turn, ErrorCode> {
        if request.epoch == FINAL_EPOCH || request.epoch == INITIAL_EPOCH {
            if request.id != NO_SESSION {
                self.close(request.id);
            }
            return Ok(match request.epoch {
                FINAL_EPOCH => Turn::Alone(request.added),
                _ => Turn::First(request.added, request.uses_topic_ids),
            });
        }
        let mut session = self.take(&request, now)?;
        session.epoch = if session.epoch == i32::MAX { 1 } else { session.epoch + 1 };
        session.left_out.forget(now, &request.added);
        for (key, interest) in request.added {
            match session.interests.get_mut(&key) {
                Some(known) => *known = Interest { sent: known.sent, ..interest },
                None => {
                    session.interests.insert(key, interest);
                }
            }
        }
        for key in &request.forgotten {
            if let Some((key, interest)) = session.interests.shift_remove_entry(key) {
                session.left_out.add(key, interest.next_offset, now);
            }
        }
        if session.interests.is_empty() {
            self.close(session.id);
            return Ok(Turn::Alone(Interests::new()));
        }
        Ok(Turn::Next(Lease { sessions: Arc::clone(self), session: Some(session) }))
    }

    /// Creates a session and returns its id; [`NO_SESSION`] if the cache is full.
    pub(crate) fn create(
        &self,
        interests: Interests,
        uses_topic_ids: bool,
        now: MonoTime,
        random: impl Fn() -> u64,
    ) -> i32 {
        let mut slots = self.slots.lock();
        let size = interests.len();
        if size == 0 || !slots.make_room(size, now) {
            return NO_SESSION;
        }
        let id = slots.free_id(random);
        let left_out = LeftOutPartitions::default();
        let session = FetchSession { id, epoch: 1, uses_topic_ids, interests, left_out, start: 0 };
        let session = Some(Box::new(session));
        slots.by_id.insert(id, SessionSlot { session, size, created_at: now, used_at: now });
        id
    }

    /// Closes a session if it exists.
    pub(crate) fn close(&self, id: i32) {
        self.slots.lock().by_id.remove(&id);
    }

    /// Changes the limit for sessions. If there are too many, they are evicted as new ones are created.
    pub(crate) fn set_capacity(&self, capacity: usize) {
        self.slots.lock().capacity = capacity;
    }

    /// The number of sessions that made room for others.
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
    /// Evicts one session if the cache is full: one that is unused, or an old one that is smaller than the new one.
    fn make_room(&mut self, size: usize, now: MonoTime) -> bool {
        if self.by_id.len() < self.capacity {
            return true;
        }
        let unused = self.by_id.iter().min_by_key(|(_, slot)| slot.used_at);
        let unused = unused.filter(|(_, slot)| now.since(slot.used_at) > KEPT_MIN);
        let smaller = || {
            let old = self.by_id.iter().filter(|(_, slot)| now.since(slot.created_at) > KEPT_MIN);
            old.min_by_key(|(_, slot)| slot.size).filter(|(_, slot)| slot.size < size)
        };
        match unused.or_else(smaller).map(|(id, _)| *id) {
            Some(id) => {
                self.by_id.remove(&id);
                self.evictions += 1;
                self.by_id.len() < self.capacity
            }
            None => false,
        }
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
