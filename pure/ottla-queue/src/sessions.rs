//! Share sessions: the partitions that a member fetches from this node, and the epoch that orders its requests.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::spans::LockHolder;

/// The epochs of a request that opens a session, and of one that closes it.
const FIRST_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// The maximum number of partitions in one session.
const PARTITIONS_MAX: usize = 10_000;

/// The share sessions of one node. A session belongs to the connection that opened it.
#[derive(Debug, Default)]
pub struct ShareSessionTable {
    sessions: BTreeMap<ShareSessionKey, OpenShareSession>,
    by_connection: BTreeSet<(u64, ShareSessionKey)>,
    last_holder: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareSessionKey {
    pub group: Str,
    pub member: Str,
}

/// A topic's id and a partition's index.
pub type SessionPartition = (Uuid, i32);

/// The context of a request that its share session has accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareSessionContext {
    pub holder: LockHolder,
    /// The partitions to fetch from. Their order rotates with the epoch, so that each is first in its turn.
    pub partitions: Vec<SessionPartition>,
    /// The caller must [`ShareSessionTable::close`] the session after the request's acknowledgements.
    pub is_final: bool,
}

#[derive(Debug)]
struct OpenShareSession {
    holder: LockHolder,
    connection: u64,
    next_epoch: i32,
    /// The session's partitions, in the order in which they were added.
    partitions: Vec<SessionPartition>,
    /// Each partition, and whether the next response must list it even if it has no records.
    is_owed: BTreeMap<SessionPartition, bool>,
    /// The partitions that were added since the last call of [`ShareSessionTable::arrivals`], and (next field) the time of that
    /// call.
    added: Vec<SessionPartition>,
    asked_ms: i64,
}

impl ShareSessionTable {
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    pub fn has_group(&self, group: &Str) -> bool {
        let first = ShareSessionKey { group: group.clone(), member: Str::default() };
        self.sessions.range(first..).next().is_some_and(|(key, _)| key.group == *group)
    }

    /// Whether a session of the group fetches from the partition.
    pub fn has_partition(&self, group: &Str, partition: SessionPartition) -> bool {
        let first = ShareSessionKey { group: group.clone(), member: Str::default() };
        let mut sessions = self.sessions.range(first..).take_while(|(key, _)| key.group == *group);
        sessions.any(|(_, session)| session.is_owed.contains_key(&partition))
    }

    /// Opens a session for a request with epoch 0, if there are fewer than `sessions_max`. If it replaces an existing session of
    /// the member, it inherits that session's locks.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED, or INVALID_REQUEST for too many partitions.
    pub fn open(
        &mut self,
        key: &ShareSessionKey,
        connection: u64,
        added: &[SessionPartition],
        sessions_max: usize,
    ) -> Result<ShareSessionContext, ErrorCode> {
        if added.len() > PARTITIONS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        let holder = match self.close(key) {
            Some(holder) => holder,
            None if self.len() >= sessions_max => return Err(ErrorCode::ShareSessionLimitReached),
            None => {
                self.last_holder = (self.last_holder + 1) & !LockHolder::LEASED;
                LockHolder(self.last_holder)
            }
        };
        let (partitions, is_owed) = Default::default();
        let mut session = OpenShareSession {
            holder,
            connection,
            next_epoch: 1,
            partitions,
            is_owed,
            added: Vec::new(),
            asked_ms: 0,
        };
        session.change(added, &[]);
        let turn =
            ShareSessionContext { holder, partitions: session.partitions.clone(), is_final: false };
        // Copy the strings, because a reference into the request would keep the whole request in memory.
        let key = ShareSessionKey { group: key.group.detach(), member: key.member.detach() };
        self.by_connection.insert((connection, key.clone()));
        self.sessions.insert(key, session);
        Ok(turn)
    }

    /// Accepts a request for an existing session. ShareFetch and ShareAcknowledge increment the same session epoch.
    ///
    /// # Errors
    /// SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH, or INVALID_REQUEST for too many partitions.
    pub fn resume(
        &mut self,
        key: &ShareSessionKey,
        epoch: i32,
        added: &[SessionPartition],
        forgotten: &[SessionPartition],
    ) -> Result<ShareSessionContext, ErrorCode> {
        if epoch == FIRST_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let session = self.sessions.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        let holder = session.holder;
        if epoch == FINAL_EPOCH {
            return Ok(ShareSessionContext { holder, partitions: Vec::new(), is_final: true });
        }
        if epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let new = added.iter().filter(|one| !session.is_owed.contains_key(one)).count();
        if session.partitions.len() + new > PARTITIONS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        session.change(added, forgotten);
        let mut partitions = session.partitions.clone();
        let first = (epoch as usize).checked_rem(partitions.len()).unwrap_or(0);
        partitions.rotate_left(first);
        Ok(ShareSessionContext { holder, partitions, is_final: false })
    }

    /// Treats the partitions that a fetch names without acknowledgements as newly added. A consumer that has left its group and
    /// rejoined may have kept them in its session.
    pub fn add_again(&mut self, key: &ShareSessionKey, named: &[SessionPartition]) {
        if let Some(session) = self.sessions.get_mut(key) {
            session.added.extend(named.iter().filter(|one| session.is_owed.contains_key(one)));
            session.added.sort_unstable();
            session.added.dedup();
        }
    }

    /// The partitions that the consumer has just started to fetch: those that its fetch has added, or all of them after a long
    /// pause. The group may have been empty before, and an administrator may have changed its offsets. Call it for each fetch, with
    /// the monotonic time and the shortest session timeout that a member may have.
    pub fn arrivals(
        &mut self,
        key: &ShareSessionKey,
        now_ms: i64,
        timeout_ms: i32,
    ) -> Vec<SessionPartition> {
        let Some(session) = self.sessions.get_mut(key) else { return Vec::new() };
        let added = std::mem::take(&mut session.added);
        let pause_ms = now_ms - std::mem::replace(&mut session.asked_ms, now_ms);
        // Use half the timeout, because the consumer's last heartbeat may be older than its last fetch.
        if pause_ms >= i64::from(timeout_ms) / 2 { session.partitions.clone() } else { added }
    }

    /// Whether the response must list a partition although it has no records. It must if the partition is new in the session, has
    /// an error, or had an error in the previous response.
    pub fn lists(
        &mut self,
        key: &ShareSessionKey,
        partition: SessionPartition,
        has_error: bool,
    ) -> bool {
        let owed =
            self.sessions.get_mut(key).and_then(|session| session.is_owed.get_mut(&partition));
        owed.is_some_and(|is_owed| std::mem::replace(is_owed, has_error)) || has_error
    }

    /// Ends a session. Returns the owner of its locks.
    pub fn close(&mut self, key: &ShareSessionKey) -> Option<LockHolder> {
        let (key, session) = self.sessions.remove_entry(key)?;
        self.by_connection.remove(&(session.connection, key));
        Some(session.holder)
    }

    /// The sessions that end with a connection.
    pub fn of_connection(&self, connection: u64) -> Vec<ShareSessionKey> {
        let first = ShareSessionKey { group: Str::default(), member: Str::default() };
        let own = self.by_connection.range((connection, first)..);
        own.take_while(|(one, _)| *one == connection).map(|(_, key)| key.clone()).collect()
    }
}

impl OpenShareSession {
    fn change(&mut self, added: &[SessionPartition], forgotten: &[SessionPartition]) {
        for partition in added {
            self.is_owed.entry(*partition).or_insert_with(|| {
                self.partitions.push(*partition);
                self.added.push(*partition);
                true
            });
        }
        if !forgotten.is_empty() {
            for partition in forgotten {
                self.is_owed.remove(partition);
            }
            self.partitions.retain(|partition| self.is_owed.contains_key(partition));
        }
    }
}

#[cfg(test)]
mod tests;
