//! The partitions of one fetcher. The replica driver changes them, and the fetcher reads them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_env::Env;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::schedule::{DueFetch, FetchSchedule, PlannedPartition};
use crate::partition::registry::HostedPartition;
use crate::partition::replica_context::PartitionKey;

/// The partitions of one fetcher.
pub(super) struct Members<E: Env> {
    partitions: Mutex<BTreeMap<PartitionKey, Arc<HostedPartition<E>>>>,
    /// Counts the insertions and removals. A removal does not wake the fetcher.
    edits: AtomicU64,
    changes: watch::Sender<u64>,
}

impl<E: Env> Default for Members<E> {
    fn default() -> Self {
        Self {
            partitions: Mutex::default(),
            edits: AtomicU64::new(0),
            changes: watch::Sender::new(0),
        }
    }
}

impl<E: Env> Members<E> {
    pub(super) fn insert(&self, key: PartitionKey, partition: Arc<HostedPartition<E>>) {
        self.partitions.lock().insert(key, partition);
        self.edits.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn remove(&self, key: PartitionKey) {
        self.partitions.lock().remove(&key);
        self.edits.fetch_add(1, Ordering::SeqCst);
    }

    /// A number that changes after each insertion and removal.
    pub(super) fn edits(&self) -> u64 {
        self.edits.load(Ordering::SeqCst)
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
    ) -> FetchSchedule<DueFetch<E>> {
        let partitions = self.partitions.lock();
        FetchSchedule::new(
            partitions.iter().map(|(key, one)| (*key, plan_partition(one, now_ms, &throttled_for))),
        )
    }

    /// Like [`Members::plan`], but decides only about the partitions that the last response has `answered`, and those that
    /// `schedule` omits.
    pub(super) fn update(
        &self,
        schedule: &mut FetchSchedule<DueFetch<E>>,
        answered: Vec<PartitionKey>,
        now_ms: i64,
        throttled_for: impl Fn(&HostedPartition<E>) -> Option<i64>,
    ) {
        let partitions = self.partitions.lock();
        schedule.update(answered, |key| match partitions.get(&key) {
            Some(partition) => plan_partition(partition, now_ms, &throttled_for),
            None => PlannedPartition::Omitted { until_ms: None },
        });
    }
}

fn plan_partition<E: Env>(
    partition: &Arc<HostedPartition<E>>,
    now_ms: i64,
    throttled_for: impl Fn(&HostedPartition<E>) -> Option<i64>,
) -> PlannedPartition<DueFetch<E>> {
    // Do not fetch for a log whose disk has failed. The leader would count the fetch as progress, although this replica
    // cannot store records.
    if partition.log.is_offline() {
        return PlannedPartition::Omitted { until_ms: None };
    }
    if let Some(wait) = throttled_for(partition) {
        return PlannedPartition::Omitted { until_ms: Some(now_ms + wait) };
    }
    match partition.fetch_point(now_ms) {
        Some(point) => PlannedPartition::Due(DueFetch { partition: Arc::clone(partition), point }),
        None => PlannedPartition::Omitted { until_ms: partition.pauses_until(now_ms) },
    }
}
