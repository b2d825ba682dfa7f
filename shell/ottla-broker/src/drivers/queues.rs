//! Serves share consumers (KIP-932) on a partition's leader. It has this node's share sessions, and a queue for each share group
//! and partition that they fetch from (ADR 45). A queue is what Kafka calls a share-partition. Each has a background task (`task`).
//!
//! A queue is loaded by its first fetch. It ends when this node loses the leadership, or when the group's last session or lease on
//! this node ends. It must not stay longer, because an operator may reset the offsets of an empty group, and nobody tells the
//! leader. The session of a stalled consumer can still keep a queue loaded. So when a new consumer arrives, the share coordinator
//! must first confirm that the queue's state is current.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use ottla_coordinator::ShareStateKey;
use ottla_env::{Env, MonoTime, Task, WarningPause};
use ottla_protocol::{ErrorCode, Str};
use ottla_queue::{
    QueueCounts, QueueRefusal, QueueTotals, SessionPartition, ShareSessionKey, ShareSessionTable,
    SharedQueue,
};
use ottla_replica_manager::{HostedPartition, PartitionRegistry};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::NodeHandles;
use super::channel::ControllerChannel;
use super::coordinators::Coordinators;
use super::metadata::MetadataDriver;
use super::producer::NodeProducer;
use super::share_state::link::ShareStateLink;
use crate::config::ConfigCell;
use crate::meters::Counter;

mod task;
mod leases;
mod led;
mod dead_letters;
mod pauses;
mod read;
mod reports;
mod settings;
mod stalls;

pub(crate) use led::{LedQueue, PendingAck};
use pauses::KeptPauses;
pub(crate) use read::{TakeLimits, TakeOutcome};
use settings::QueueSettingsCache;
pub(crate) use stalls::QueueStall;

/// Limit of the queues on one node.
const QUEUES_MAX: usize = 100_000;

pub(crate) struct QueueDriver<E: Env> {
    env: E,
    config: ConfigCell,
    metadata: Arc<MetadataDriver<E>>,
    channel: Arc<ControllerChannel<E>>,
    link: Arc<ShareStateLink<E>>,
    producer: NodeProducer<E>,
    /// Lock order: this lock comes before the lock of any queue.
    table: Mutex<QueueTable<E>>,
    /// The last id that was given to a connection or to a waiting fetch.
    last_number: AtomicU64,
    /// The number of offset ranges and keyed records that all queues track in memory.
    tracked: Arc<AtomicUsize>,
    /// The bytes that all queues have read ahead.
    ahead_bytes: Arc<AtomicUsize>,
    has_stopped: watch::Sender<bool>,
    warnings: WarningPause,
    level_warning: WarningPause,
    pub(crate) dead_letter_failures: Counter,
    stalls: Mutex<stalls::KnownStalls>,
}

struct QueueTable<E: Env> {
    sessions: ShareSessionTable,
    /// The groups whose consumers fetch without a share session (see `leases`), each with the time until which its queues stay
    /// loaded.
    leased: BTreeMap<Str, MonoTime>,
    by_group: BTreeMap<Str, BTreeMap<SessionPartition, Arc<LedQueue<E>>>>,
    /// The number of queues whose task is running.
    count: usize,
    settings: QueueSettingsCache,
    /// The event counts that were collected from the queues so far.
    totals: QueueTotals,
    pauses: KeptPauses,
}

/// A connection that has sent requests of share sessions. Dropping it ends the sessions that it has opened.
pub(crate) struct ShareConnection<E: Env> {
    driver: Arc<QueueDriver<E>>,
    pub(crate) number: u64,
}

impl<E: Env> QueueDriver<E> {
    pub(crate) fn new(
        handles: &NodeHandles<E>,
        registry: &Arc<PartitionRegistry<E>>,
        metadata: &Arc<MetadataDriver<E>>,
        channel: &Arc<ControllerChannel<E>>,
        coordinators: &Coordinators<E>,
    ) -> Arc<Self> {
        let (sessions, by_group, settings, totals, pauses) = Default::default();
        Arc::new(Self {
            env: handles.env.clone(),
            config: handles.config.clone(),
            metadata: Arc::clone(metadata),
            channel: Arc::clone(channel),
            link: Arc::clone(&coordinators.share_state),
            producer: NodeProducer::new(handles, registry, metadata),
            table: Mutex::new(QueueTable {
                sessions,
                leased: BTreeMap::new(),
                by_group,
                count: 0,
                settings,
                totals,
                pauses,
            }),
            last_number: AtomicU64::new(0),
            tracked: Arc::default(),
            ahead_bytes: Arc::default(),
            has_stopped: watch::Sender::new(false),
            warnings: WarningPause::new(),
            level_warning: WarningPause::new(),
            dead_letter_failures: Counter::default(),
            stalls: Mutex::default(),
        })
    }

    /// Starts the task that passes changed settings on to the queues. The queues' own tasks end with it.
    pub(crate) fn start(self: &Arc<Self>) -> Task {
        let driver = Arc::clone(self);
        let stop = TaskStop(self.has_stopped.clone());
        let mut image = self.metadata.watch_image();
        let mut config = self.config.watch();
        self.env.spawn_lasting("queues", async move {
            let _stop = stop;
            loop {
                let changed = tokio::select! {
                    biased;
                    changed = image.changed() => changed,
                    changed = config.changed() => changed,
                };
                if changed.is_err() {
                    return;
                }
                let QueueTable { by_group, settings, .. } = &mut *driver.table.lock();
                for (group, queues) in by_group {
                    let settings =
                        settings.of(group, &driver.metadata.image(), driver.config.get());
                    queues.values().for_each(|queue| queue.configure(&settings));
                    driver.warn_of_dropped_dead_letters(group, &settings);
                }
            }
        })
    }

    fn warn_of_dropped_dead_letters(&self, group: &str, settings: &settings::QueueSettings) {
        let are_dropped =
            !settings.dead_letter_topic.is_empty() && !settings.rules.has_dead_letters;
        if are_dropped && self.level_warning.is_over(&self.env) {
            tracing::warn!(
                example = group,
                "no group gets its dead letters until you run `kafka-features.sh upgrade --feature share.version=2`"
            );
        }
    }

    pub(crate) fn connection(self: &Arc<Self>) -> ShareConnection<E> {
        ShareConnection { driver: Arc::clone(self), number: self.next_number() }
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.last_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Use [`QueueDriver::close`] to end a session.
    pub(crate) fn with_sessions<T>(&self, act: impl FnOnce(&mut ShareSessionTable) -> T) -> T {
        act(&mut self.table.lock().sessions)
    }

    /// Ends a session, and releases its records.
    pub(crate) fn close(&self, key: &ShareSessionKey) {
        self.table.lock().close(key);
    }

    /// The group's record lock duration.
    pub(crate) fn lock_ms(&self, group: &str) -> i32 {
        let settings =
            self.table.lock().settings.of(group, &self.metadata.image(), self.config.get());
        i32::try_from(settings.rules.lock_ms).unwrap_or(i32::MAX)
    }

    /// The group's queue of a partition, if a fetch has asked for it.
    pub(crate) fn loaded(
        &self,
        group: &Str,
        partition: &Arc<HostedPartition<E>>,
    ) -> Result<Option<Arc<LedQueue<E>>>, QueueRefusal> {
        let epoch = partition.leadership()?.epoch;
        let table = &mut *self.table.lock();
        let settings = table.settings.of(group, &self.metadata.image(), self.config.get());
        let known = table.get(group, partition).filter(|queue| queue.serves(partition, epoch));
        Ok(known.inspect(|queue| queue.configure(&settings)).cloned())
    }

    /// The group's queue of a partition. Begins to load it if there is none.
    pub(crate) fn queue(
        self: &Arc<Self>,
        group: &Str,
        partition: &Arc<HostedPartition<E>>,
    ) -> Result<Arc<LedQueue<E>>, QueueRefusal> {
        let epoch = partition.leadership()?.epoch;
        let table = &mut *self.table.lock();
        let settings = table.settings.of(group, &self.metadata.image(), self.config.get());
        let known = table.get(group, partition);
        if let Some(queue) = known.filter(|queue| queue.serves(partition, epoch)) {
            queue.configure(&settings);
            return Ok(Arc::clone(queue));
        }
        if !table.is_used(group) {
            // Another connection has closed the group's last session meanwhile. Create no queue, because nothing would ever unload
            // it.
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        if table.count >= QUEUES_MAX {
            let message =
                "This broker leads 100,000 partitions of share groups, which is its limit.";
            return Err(QueueRefusal::new(ErrorCode::UnknownServerError, message));
        }
        self.warn_of_dropped_dead_letters(group, &settings);
        let predecessor = known.map(|old| old.replace());
        let topic_id = partition.topic_id();
        let index = partition.index();
        let key = ShareStateKey { group: group.detach(), topic_id, partition: index };
        let (queue, alive) = LedQueue::new(
            self.env.clone(),
            key,
            partition,
            epoch,
            settings,
            Arc::clone(&self.tracked),
            Arc::clone(&self.ahead_bytes),
        );
        let queues = table.by_group.entry(queue.key.group.clone()).or_default();
        queues.insert((topic_id, index), Arc::clone(&queue));
        table.count += 1;
        let keeping = task::run_queue(Arc::clone(self), Arc::clone(&queue), predecessor, alive);
        drop(self.env.spawn("queue", keeping));
        Ok(queue)
    }

    /// The counts of all loaded queues.
    pub(crate) fn counts(&self) -> Vec<QueueCounts> {
        self.all().iter().filter_map(|queue| queue.counts()).collect()
    }

    /// The queues whose dead-letter records cannot be written, each with the cause.
    pub(crate) fn dead_letter_faults(&self) -> Vec<String> {
        let fault = |queue: &Arc<LedQueue<E>>| {
            let cause = queue.with_state(|state| state.dead_letter_fault.clone())?;
            let group = &queue.key.group;
            let partition = queue.partition.log.id();
            Some(format!(
                "{partition} of {group} to {} ({cause})",
                queue.settings().dead_letter_topic
            ))
        };
        self.all().iter().filter_map(fault).collect()
    }

    /// The event counts of all queues since this node started.
    pub(crate) fn totals(&self) -> QueueTotals {
        for queue in self.all() {
            let more = queue.take_totals();
            self.table.lock().totals += more;
        }
        self.table.lock().totals
    }

    fn all(&self) -> Vec<Arc<LedQueue<E>>> {
        self.table.lock().by_group.values().flat_map(BTreeMap::values).cloned().collect()
    }

    /// Removes a queue whose task has ended.
    fn forget(&self, queue: &Arc<LedQueue<E>>) {
        let pauses = queue.with_state(|state| state.machine.as_ref().map(SharedQueue::pauses));
        let table = &mut *self.table.lock();
        if let Some(pauses) = pauses {
            table.pauses.run_queue(&queue.key, pauses);
        }
        table.count -= 1;
        table.totals += queue.take_totals();
        let ShareStateKey { group, topic_id, partition } = &queue.key;
        let Some(queues) = table.by_group.get_mut(group) else { return };
        if queues.get(&(*topic_id, *partition)).is_some_and(|known| Arc::ptr_eq(known, queue)) {
            queues.remove(&(*topic_id, *partition));
        }
        if queues.is_empty() {
            table.by_group.remove(group);
        }
    }
}

impl<E: Env> QueueTable<E> {
    fn get(&self, group: &Str, partition: &HostedPartition<E>) -> Option<&Arc<LedQueue<E>>> {
        self.by_group.get(group)?.get(&(partition.topic_id(), partition.index()))
    }

    fn close(&mut self, key: &ShareSessionKey) {
        let Some(holder) = self.sessions.close(key) else { return };
        for queue in self.by_group.get(&key.group).into_iter().flat_map(BTreeMap::values) {
            queue.release_all(holder, !self.is_used(&key.group));
        }
    }

    fn is_used(&self, group: &Str) -> bool {
        self.sessions.has_group(group) || self.leased.contains_key(group)
    }

    fn retire_if_unused(&self, group: &Str) {
        if let Some(queues) = self.by_group.get(group)
            && !self.is_used(group)
        {
            queues.values().for_each(|queue| queue.retire());
        }
    }
}

impl<E: Env> Drop for ShareConnection<E> {
    fn drop(&mut self) {
        let mut table = self.driver.table.lock();
        for key in table.sessions.of_connection(self.number) {
            table.close(&key);
        }
    }
}

/// Stops the tasks of all queues when it is dropped.
struct TaskStop(watch::Sender<bool>);

impl Drop for TaskStop {
    fn drop(&mut self) {
        self.0.send_replace(true);
    }
}
