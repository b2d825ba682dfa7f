//! The follower's side of a fetch session (KIP-227). The leader remembers the requested partitions, so a request
//! lists only changes.

use std::collections::BTreeMap;

use ottla_env::Env;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_protocol::{Str, Uuid};
use ottla_replica::leader::FollowerGaps;

use super::schedule::{DueFetch, FetchSchedule};
use crate::partition::gap_field;
use crate::partition::replica_context::PartitionKey;

/// The id that means no session, and the epoch that asks for a new one.
const NONE: i32 = 0;
/// First version of Fetch that names topics by id.
const BY_ID: i16 = 13;
/// First version with the data directory of the follower's log.
const WITH_DIRECTORY: i16 = 17;
/// First version with the epoch of the follower's last record.
const WITH_LAST_EPOCH: i16 = 12;

/// The fields that a fetch request has for one partition. Within a session, the partition is sent again only when one of them
/// changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct AskedPartition {
    leader_epoch: i32,
    offset: i64,
    last_fetched_epoch: i32,
    log_start: i64,
    gaps: Option<FollowerGaps>,
    max_bytes: i32,
    directory: Uuid,
}

impl AskedPartition {
    fn of<E: Env>(one: &DueFetch<E>, params: &FetcherParams) -> AskedPartition {
        AskedPartition {
            leader_epoch: one.point.leader_epoch,
            offset: one.point.offset,
            last_fetched_epoch: one.point.last_fetched_epoch,
            log_start: one.partition.log.offsets().log_start_offset,
            gaps: one.partition.own_gaps(),
            max_bytes: params.partition_max_bytes,
            directory: one.partition.log.directory_id(),
        }
    }
}

/// Values that are the same for all partitions in a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct FetcherParams {
    pub(super) version: i16,
    pub(super) partition_max_bytes: i32,
}

/// The session of one fetcher.
#[derive(Debug, Default)]
pub(super) struct FollowerSession {
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    /// The partitions that the leader remembers, with the topic's name.
    requested: BTreeMap<PartitionKey, (Str, AskedPartition)>,
    /// The number of responses without a session. It rotates the order of the partitions in the requests.
    turn: usize,
}

impl FollowerSession {
    /// Adds the changed partitions to a request. If `plan` is an update, the previous request must have had the plan before it.
    pub(super) fn ask<E: Env>(
        &mut self,
        request: &mut FetchRequest,
        plan: &FetchSchedule<DueFetch<E>>,
        params: &FetcherParams,
    ) {
        (request.session_id, request.session_epoch) = (self.id, self.epoch);
        let due = &plan.due;
        if self.id == NONE {
            self.requested.clear();
        } else if let Some(updated) = &plan.updated {
            for key in updated {
                self.ask_for(request, *key, due.get(key), params);
            }
            return;
        }
        // Nearly always the session has the same partitions as before, and none has to be searched for.
        if self.requested.keys().eq(due.keys()) {
            for ((key, one), (name, known)) in due.iter().zip(self.requested.values_mut()) {
                let requested = AskedPartition::of(one, params);
                if std::mem::replace(known, requested) != requested {
                    name_partition(request, *key, name, &requested, params);
                }
            }
            return;
        }
        let removed: Vec<PartitionKey> =
            self.requested.keys().filter(|key| !due.contains_key(key)).copied().collect();
        for key in removed {
            self.ask_for::<E>(request, key, None, params);
        }
        for (key, one) in self.in_turn(due) {
            self.ask_for(request, *key, Some(one), params);
        }
    }

    /// Adds one partition to a request if it has changed. If it is not `due`, the request removes it from the session.
    fn ask_for<E: Env>(
        &mut self,
        request: &mut FetchRequest,
        key: PartitionKey,
        due: Option<&DueFetch<E>>,
        params: &FetcherParams,
    ) {
        let Some(one) = due else {
            if let Some((name, _)) = self.requested.remove(&key) {
                forget(request, key, name, params);
            }
            return;
        };
        let requested = AskedPartition::of(one, params);
        if self.requested.get(&key).is_none_or(|(_, known)| *known != requested) {
            let name = one.partition.topic().clone();
            name_partition(request, key, &name, &requested, params);
            self.requested.insert(key, (name, requested));
        }
    }

    /// Whether the leader remembers the partitions of the last request.
    pub(super) fn is_open(&self) -> bool {
        self.id != NONE
    }

    /// Without a session the leader fills its response in the order of the request. So each request begins with another
    /// partition, or a backlog in the first ones would hold up all others.
    fn in_turn<'a, K, V>(
        &self,
        due: &'a BTreeMap<K, V>,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        let first = if self.id == NONE { self.turn % due.len().max(1) } else { 0 };
        due.iter().skip(first).chain(due.iter().take(first))
    }

    /// Updates the session after a successful response with this session id.
    pub(super) fn answered(&mut self, id: i32) {
        if id == NONE {
            // The leader has no room for a session: every request has to list all partitions.
            (self.id, self.epoch) = (NONE, NONE);
            self.turn = self.turn.wrapping_add(1);
        } else if self.id == NONE {
            (self.id, self.epoch) = (id, 1);
        } else {
            self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
        }
    }

    /// Starts a new session with the next request.
    pub(super) fn forget(&mut self) {
        *self = FollowerSession::default();
    }
}

fn name_partition(
    request: &mut FetchRequest,
    (topic_id, index): PartitionKey,
    name: &Str,
    requested: &AskedPartition,
    params: &FetcherParams,
) {
    let by_id = params.version >= BY_ID;
    let gaps = if params.version >= WITH_LAST_EPOCH { requested.gaps } else { None };
    let partition = FetchPartition {
        unknown_tagged_fields: Vec::from_iter(gaps.map(gap_field::of_follower)),
        partition: index,
        current_leader_epoch: requested.leader_epoch,
        fetch_offset: requested.offset,
        last_fetched_epoch: match params.version {
            WITH_LAST_EPOCH.. => requested.last_fetched_epoch,
            _ => -1,
        },
        log_start_offset: requested.log_start,
        partition_max_bytes: requested.max_bytes,
        replica_directory_id: match params.version {
            WITH_DIRECTORY.. => requested.directory,
            _ => Uuid::ZERO,
        },
        ..FetchPartition::default()
    };
    let same = |topic: &&mut FetchTopic| match by_id {
        true => topic.topic_id == topic_id,
        false => topic.topic == *name,
    };
    match request.topics.last_mut().filter(same) {
        Some(topic) => topic.partitions.push(partition),
        None => request.topics.push(FetchTopic {
            topic: if by_id { Str::default() } else { name.clone() },
            topic_id: if by_id { topic_id } else { Uuid::ZERO },
            partitions: vec![partition],
            ..FetchTopic::default()
        }),
    }
}

fn forget(
    request: &mut FetchRequest,
    (topic_id, index): PartitionKey,
    name: Str,
    params: &FetcherParams,
) {
    let by_id = params.version >= BY_ID;
    request.forgotten_topics_data.push(ForgottenTopic {
        topic: if by_id { Str::default() } else { name },
        topic_id: if by_id { topic_id } else { Uuid::ZERO },
        partitions: vec![index],
        ..ForgottenTopic::default()
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_comes_first_in_turn_without_a_session() {
        let mut session = FollowerSession::default();
        let due = BTreeMap::from([(0, ()), (1, ()), (2, ())]);
        for expected in [[0, 1, 2], [1, 2, 0], [2, 0, 1], [0, 1, 2]] {
            let order: Vec<i32> = session.in_turn(&due).map(|(key, ())| *key).collect();
            assert_eq!(order, expected);
            session.answered(NONE);
        }
    }
}
