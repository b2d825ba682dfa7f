//! The partitions that a fetcher asks for. Between two fetches it is updated for the partitions that the leader has answered, so
//! that the cost of a fetch does not depend on the number of idle partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_env::Env;
use ottla_replica::FetchPoint;

use crate::partition::registry::HostedPartition;
use crate::partition::replica_context::PartitionKey;

/// The partitions to fetch now, and the time at which to plan again.
pub(super) struct FetchSchedule<T> {
    pub(super) due: BTreeMap<PartitionKey, T>,
    /// When the first of the omitted partitions is due: after its backoff, or its throttle (KIP-73).
    pub(super) next_ms: Option<i64>,
    /// The only partitions that may differ from the previous schedule, in ascending order. `None` if all may.
    pub(super) updated: Option<Vec<PartitionKey>>,
    /// The omitted partitions that will be due.
    paused: Vec<PartitionKey>,
}

/// The decision about one partition.
pub(super) enum PlannedPartition<T> {
    Due(T),
    /// Without a time, the partition is omitted until a new schedule is made.
    Omitted {
        until_ms: Option<i64>,
    },
}

/// A partition, and the position to fetch from.
pub(super) struct DueFetch<E: Env> {
    pub(super) partition: Arc<HostedPartition<E>>,
    pub(super) point: FetchPoint,
}

impl<T> FetchSchedule<T> {
    pub(super) fn new(all: impl Iterator<Item = (PartitionKey, PlannedPartition<T>)>) -> Self {
        let mut schedule = FetchSchedule {
            due: BTreeMap::new(),
            next_ms: None,
            updated: None,
            paused: Vec::new(),
        };
        // A map is built much faster from sorted entries than by one insertion for each.
        let mut due = Vec::with_capacity(all.size_hint().0);
        for (key, planned) in all {
            match planned {
                PlannedPartition::Due(fetch) => due.push((key, fetch)),
                PlannedPartition::Omitted { until_ms } => schedule.omit(key, until_ms),
            }
        }
        schedule.due = BTreeMap::from_iter(due);
        schedule
    }

    /// Decides again about the `answered` partitions and the paused ones.
    pub(super) fn update(
        &mut self,
        answered: Vec<PartitionKey>,
        mut decide: impl FnMut(PartitionKey) -> PlannedPartition<T>,
    ) {
        let mut keys = answered;
        keys.append(&mut self.paused);
        keys.sort_unstable();
        keys.dedup();
        self.next_ms = None;
        for key in &keys {
            match decide(*key) {
                PlannedPartition::Due(fetch) => {
                    self.due.insert(*key, fetch);
                }
                PlannedPartition::Omitted { until_ms } => self.omit(*key, until_ms),
            }
        }
        self.updated = Some(keys);
    }

    fn omit(&mut self, key: PartitionKey, until_ms: Option<i64>) {
        self.due.remove(&key);
        self.paused.extend(until_ms.map(|_| key));
        self.next_ms = self.next_ms.into_iter().chain(until_ms).min();
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Uuid;

    use super::PlannedPartition::{Due, Omitted};
    use super::*;

    /// Goal: an update decides about no idle partition, and keeps deciding about a paused one until it is due.
    #[test]
    fn an_update_decides_only_about_answered_and_paused_partitions() {
        let key = |index| (Uuid::ZERO, index);
        let mut schedule = FetchSchedule::new((0..1_000).map(|index| (key(index), Due(0))));
        // Each row: the answered partitions, whether partition 7 pauses, and the partitions that are decided about.
        let table = [
            (vec![9, 7], true, vec![7, 9]),
            (vec![3], true, vec![3, 7]),
            (vec![], false, vec![7]),
            (vec![], false, vec![]),
        ];
        for (answered, pauses, expected) in table {
            let mut decided = Vec::new();
            schedule.update(answered.into_iter().map(key).collect(), |(_, index)| {
                decided.push(index);
                if index == 7 && pauses { Omitted { until_ms: Some(20) } } else { Due(1) }
            });
            assert_eq!(decided, expected);
            assert_eq!(schedule.updated, Some(expected.into_iter().map(key).collect()));
            assert_eq!(schedule.next_ms, pauses.then_some(20));
            assert_eq!(schedule.due.len(), 1_000 - usize::from(pauses));
        }
        assert_eq!(schedule.due.values().sum::<i32>(), 3);
    }
}
