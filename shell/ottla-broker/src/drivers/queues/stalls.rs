//! Finds the queues that have workers and stand still, for `ottla cluster health` and the metrics. It samples the queues
//! periodically, so fetches and acknowledgements pay nothing for it.
//!
//! A *queue* is what Kafka calls a share-partition: the delivery state of one partition for one share group.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ottla_coordinator::ShareStateKey;
use ottla_env::Env;
use ottla_protocol::{Str, Uuid};
use ottla_queue::StallClock;

use super::QueueDriver;
use super::leases::LINGER;

/// A queue that has work and workers, and finishes nothing.
#[derive(Debug, Clone)]
pub(crate) struct QueueStall {
    pub(crate) group: Str,
    pub(crate) topic: Str,
    pub(crate) partition: i32,
    pub(crate) for_ms: i64,
    /// The records that are due and unfinished.
    pub(crate) jobs: i64,
    /// False if workers have begun all of the jobs, or if the group still finishes jobs of other partitions.
    pub(crate) holds_up_jobs: bool,
}

/// The results of the last checks.
#[derive(Default)]
pub(super) struct KnownStalls {
    led: Vec<QueueStall>,
    unfetched: Vec<QueueStall>,
    /// The clock of each queue, with the last time at which the queue had a worker.
    clocks: BTreeMap<ShareStateKey, (StallClock, i64)>,
}

/// A queue is unloaded when its last worker disconnects. Its clock is paused, and kept for this long, or else a worker that is
/// killed and restarted during each job would never be reported.
const CLOCK_KEPT_MS: i64 = 60_000;

impl<E: Env> QueueDriver<E> {
    /// Samples the loaded queues. `moving` has the groups that are known to finish jobs on other leaders. Returns the groups and
    /// topics with jobs that wait for a worker.
    pub(crate) fn check_stalls(
        &self,
        now_ms: i64,
        mut moving: BTreeSet<Str>,
    ) -> BTreeSet<(Str, Uuid)> {
        let mut stalls = Vec::new();
        let mut waiting = BTreeSet::new();
        let mut clocks = std::mem::take(&mut self.stalls.lock().clocks);
        clocks.retain(|_, (_, worked_ms)| now_ms - *worked_ms < CLOCK_KEPT_MS);
        for queue in self.all() {
            let sampled = queue.step(|state| {
                Some((state.machine.as_ref()?.work(state.upper), state.settings.rules.lock_ms))
            });
            let Some((work, lock_ms)) = sampled else { continue };
            let (clock, worked_ms) =
                clocks.entry(queue.key.clone()).or_insert((StallClock::new(now_ms, work), now_ms));
            let has_workers = self.has_workers(&queue.key);
            match has_workers {
                true => *worked_ms = now_ms,
                false => clock.pause(now_ms),
            }
            let stall = clock.sample(now_ms, work, lock_ms);
            let group = &queue.key.group;
            if clock.has_moved_lately(now_ms) {
                moving.insert(group.clone());
            }
            let has_waiting_jobs = work.ready + work.blocked > 0 || work.holds_failed;
            if has_waiting_jobs {
                waiting.insert((group.clone(), queue.key.topic_id));
            }
            if let Some(for_ms) = stall
                && has_workers
            {
                stalls.push(QueueStall {
                    group: group.clone(),
                    topic: queue.partition.topic().clone(),
                    partition: queue.key.partition,
                    for_ms,
                    jobs: work.ready + work.begun + work.blocked,
                    holds_up_jobs: has_waiting_jobs,
                });
            }
        }
        // This changes only the clocks of the queues that are not loaded.
        clocks.values_mut().for_each(|(clock, _)| clock.pause(now_ms));
        stalls.iter_mut().for_each(|stall| stall.holds_up_jobs &= !moving.contains(&stall.group));
        let known = &mut *self.stalls.lock();
        known.led = stalls;
        known.clocks = clocks;
        waiting
    }

    /// Sets the stalls that this node has found as a group coordinator: those of queues that no leader has loaded.
    pub(crate) fn set_unfetched(&self, stalls: Vec<QueueStall>) {
        self.stalls.lock().unfetched = stalls;
    }

    pub(crate) fn stalls(&self) -> Vec<QueueStall> {
        let KnownStalls { led, unfetched, .. } = &*self.stalls.lock();
        [led.as_slice(), unfetched].concat()
    }

    /// A worker over HTTP has no session. It counts for as long as the locks of its last call can last.
    fn has_workers(&self, ShareStateKey { group, topic_id, partition }: &ShareStateKey) -> bool {
        let table = self.table.lock();
        table.sessions.has_partition(group, (*topic_id, *partition))
            || table.leased.get(group).is_some_and(|until| self.env.now() + LINGER < *until)
    }
}

impl fmt::Display for QueueStall {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, topic, partition, for_ms, jobs, .. } = self;
        write!(
            out,
            "{topic}-{partition} of {group} (0 of {jobs} jobs finished in {} s)",
            for_ms / 1000
        )
    }
}
