//! The partitions of one fetcher. The replica driver changes them, and the fetcher reads them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_env::Env;
use ottla_replica::FetchPoint;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::partition::registry::HostedPartition;
use crate::partition::replica_context::PartitionKey;

/// The partitions of one fetcher.
pub(super) struct Members<E: Env> {
    partitions: Mutex<BTreeMap<PartitionKey, Arc<HostedPartition<E>>>>,
    changes: watch::Sender<u64>,
}

impl<E: Env> Default for Members<E> {
    fn default() -> Self {
        Self { partitions: Mutex::default(), changes: watch::Sender::new(0) }
    }
}

/// A partition, and the position to fetch from.
pub(super) struct DueFetch<E: Env> {
    pub(super) partition: Arc<HostedPartition<E>>,
    pub(super) point: FetchPoint,
}

/// The partitions to fetch now, and the time at which to plan again.
pub(super) struct FetchSchedule<E: Env> {
    pub(super) due: BTreeMap<PartitionKey, DueFetch<E>>,
    /// When the first of the omitted partitions is due: after its backoff, or its throttle (KIP-73).
    pub(super) next_ms: Option<i64>,
}

impl<E: Env> Members<E> {
    pub(super) fn insert(&self, key: PartitionKey, partition: Arc<HostedPartition<E>>) {
        self.partitions.lock().insert(key, partition);
    }

    pub(super) fn remove(&self, key: PartitionKey) {
        self.partitions.lock().remove(&key);
    }

    pub(super) fn matching(
        &self,
        is_wanted: impl Fn(&HostedPartition<E>) -> bool,
    ) -> Vec<Arc<HostedPartition<E>>> {
        self.partitions.lock().values().filter(|partition| is_wanted(partition)).cloned().collect()
    }

    /// Wakes the fetcher after a partition was added or has changed.
    pub(super) fn wake(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    /// Watches for new partitions.
    pub(super) fn watch(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Decides which partitions to fetch now. `throttled_for` returns the milliseconds until a throttled partition
    /// may be fetched.
    pub(super) fn plan(
        &self,
        now_ms: i64,
        throttled_for: impl Fn(&HostedPartition<E>) -> Option<i64>,
    ) -> FetchSchedule<E> {
        let mut next_ms = None;
        let partitions = self.partitions.lock();
        // A map is built much faster from sorted entries than by one insertion for each.
        let mut due = Vec::with_capacity(partitions.len());
        for (key, partition) in partitions.iter() {
            // Do not fetch for a log whose disk has failed. The leader would count the fetch as progress, although this replica
            // cannot store records.
            if partition.log.is_offline() {
                continue;
            }
            if let Some(wait) = throttled_for(partition) {
                next_ms = next_ms.into_iter().chain([now_ms + wait]).min();
                continue;
            }
            match partition.fetch_point(now_ms) {
                Some(point) => {
                    let partition = Arc::clone(partition);
                    due.push((*key, DueFetch { partition, point }));
                }
                None => {
                    let pause = partition.pauses_until(now_ms);
                    next_ms = next_ms.into_iter().chain(pause).min();
                }
            }
        }
        FetchSchedule { due: BTreeMap::from_iter(due), next_ms }
    }
}
