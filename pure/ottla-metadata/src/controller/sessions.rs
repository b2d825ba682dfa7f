//! `BrokerSessions`: the last heartbeat of each broker, and its position in the metadata log. Not
//! replicated: a new controller starts a new session for every broker.

use std::collections::BTreeMap;

use crate::image::{BrokerRegistration, Brokers};

/// Session of one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BrokerSession {
    /// Broker epoch that the session belongs to.
    epoch: i64,
    last_contact_ms: i64,
    /// Offset of the last metadata record that the broker has applied. -1 until it reports one.
    metadata_offset: i64,
    /// The offset of the next record at the last time that the broker was unfenced, or -1.
    unfenced_until: i64,
    /// The offset of the first record of the broker's last fence, or -1 if this controller has not fenced it.
    fence_offset: i64,
    /// The broker may stop once all other brokers have applied the record at this offset.
    shutdown_offset: Option<i64>,
    /// The broker runs in this process, so its session never expires.
    is_own: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct BrokerSessions {
    by_broker: BTreeMap<i32, BrokerSession>,
}

impl BrokerSessions {
    /// Starts a session for each broker that is new or has a new epoch. Call it before each decision.
    pub(super) fn follow(&mut self, brokers: &Brokers, next_offset: i64, now_ms: i64) {
        self.by_broker.retain(|id, session| {
            brokers.get(*id).is_some_and(|broker| broker.epoch == session.epoch)
        });
        for broker in brokers.iter() {
            let fresh = || BrokerSession::fresh(broker, now_ms);
            let session = self.by_broker.entry(broker.id).or_insert_with(fresh);
            if broker.fenced {
                session.fence_offset = session.unfenced_until;
            } else {
                session.unfenced_until = next_offset;
            }
        }
    }

    /// Starts the session of a broker whose registration is about to be written.
    pub(super) fn begin(&mut self, id: i32, epoch: i64, now_ms: i64, is_own: bool) {
        let session = BrokerSession {
            epoch,
            last_contact_ms: now_ms,
            metadata_offset: -1,
            unfenced_until: -1,
            fence_offset: -1,
            shutdown_offset: None,
            is_own,
        };
        self.by_broker.insert(id, session);
    }

    pub(super) fn touch(&mut self, id: i32, now_ms: i64, metadata_offset: i64, fenced: bool) {
        if let Some(session) = self.by_broker.get_mut(&id) {
            session.last_contact_ms = now_ms;
            session.metadata_offset = metadata_offset;
            if fenced {
                session.shutdown_offset = None;
            }
        }
    }

    /// Whether a broker that has applied the metadata up to `offset` knows of its last fence.
    ///
    /// A broker that was cut off may send heartbeats again long before it has the metadata. The first of them unfences it, so no
    /// response ever says that it is fenced. The responses must say that it is not caught up instead. Otherwise it would go on
    /// acknowledging records for partitions that others lead by now.
    pub(super) fn knows_fence(&self, id: i32, offset: i64) -> bool {
        self.by_broker.get(&id).is_none_or(|session| offset >= session.fence_offset)
    }

    /// Whether the broker runs in this process.
    pub(super) fn is_own(&self, id: i32) -> bool {
        self.by_broker.get(&id).is_some_and(|session| session.is_own)
    }

    /// Ends the session. The next process of the broker may register at once.
    pub(super) fn end(&mut self, id: i32) {
        if let Some(session) = self.by_broker.get_mut(&id) {
            session.last_contact_ms = i64::MIN / 2;
        }
    }

    pub(super) fn begin_shutdown(&mut self, id: i32, offset: i64) {
        if let Some(session) = self.by_broker.get_mut(&id) {
            session.shutdown_offset.get_or_insert(offset);
        }
    }

    pub(super) fn shutdown_offset(&self, id: i32) -> Option<i64> {
        self.by_broker.get(&id)?.shutdown_offset
    }

    pub(super) fn silent_ms(&self, id: i32, now_ms: i64) -> i64 {
        self.by_broker.get(&id).map_or(0, |session| now_ms.saturating_sub(session.last_contact_ms))
    }

    pub(super) fn is_live(&self, id: i32, now_ms: i64, timeout_ms: i64) -> bool {
        self.by_broker.get(&id).is_some_and(|session| session.is_live(now_ms, timeout_ms))
    }

    /// Lowest metadata offset of all active brokers. `i64::MAX` if there are none.
    pub(super) fn lowest_active_offset(&self, brokers: &Brokers) -> i64 {
        let active = brokers.iter().filter(|broker| broker.is_active());
        let offset = |broker: &BrokerRegistration| {
            self.by_broker.get(&broker.id).map_or(-1, |s| s.metadata_offset)
        };
        active.map(offset).min().unwrap_or(i64::MAX)
    }

    /// The unfenced broker with the oldest heartbeat, if its session has expired.
    pub(super) fn expired(&self, brokers: &Brokers, now_ms: i64, timeout_ms: i64) -> Option<i32> {
        let (id, session) = self.oldest(brokers)?;
        (!session.is_live(now_ms, timeout_ms)).then_some(id)
    }

    /// When the next session expires, unless a heartbeat arrives.
    pub(super) fn deadline_ms(&self, brokers: &Brokers, timeout_ms: i64) -> Option<i64> {
        let (_, session) = self.oldest(brokers)?;
        Some(session.last_contact_ms.saturating_add(timeout_ms).saturating_add(1))
    }

    fn oldest(&self, brokers: &Brokers) -> Option<(i32, &BrokerSession)> {
        let unfenced = brokers.iter().filter(|broker| !broker.fenced);
        let sessions =
            unfenced.filter_map(|broker| Some((broker.id, self.by_broker.get(&broker.id)?)));
        sessions.filter(|(_, session)| !session.is_own).min_by_key(|(_, s)| s.last_contact_ms)
    }
}

impl BrokerSession {
    fn fresh(broker: &BrokerRegistration, now_ms: i64) -> Self {
        Self {
            epoch: broker.epoch,
            last_contact_ms: now_ms,
            metadata_offset: -1,
            unfenced_until: -1,
            fence_offset: -1,
            shutdown_offset: None,
            is_own: false,
        }
    }

    fn is_live(&self, now_ms: i64, timeout_ms: i64) -> bool {
        self.is_own || self.last_contact_ms.saturating_add(timeout_ms) >= now_ms
    }
}
