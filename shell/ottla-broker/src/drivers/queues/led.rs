//! A queue (share-partition) that this node leads: its state machine under a lock, and the fetches and acknowledgements that wait
//! for it.
//!
//! A step after which records are available wakes one waiting fetch. That fetch acquires what it can, and its own step wakes the
//! next fetch. So a record wakes only one consumer, however many are waiting.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_coordinator::ShareStateKey;
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_queue::{
    AckRange, LockHolder, QueueCounts, QueueRefusal, QueueRules, QueueTime, QueueTotals,
    SharedQueue,
};
use ottla_replica_manager::HostedPartition;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};

use super::settings::QueueSettings;

/// One partition for one share group, in one leader epoch.
pub(crate) struct LedQueue<E: Env> {
    pub(super) env: E,
    pub(super) key: ShareStateKey,
    pub(crate) partition: Arc<HostedPartition<E>>,
    pub(super) leader_epoch: i32,
    state: Mutex<LedState>,
    /// Wakes the queue's background task.
    pub(super) task: Notify,
    /// Closed once the background task has ended.
    alive: watch::Receiver<()>,
    /// True once the state is loaded, or the queue has ended.
    pub(super) has_loaded: watch::Sender<bool>,
    /// Held by the fetch that reads the log, so that two fetches never read the same offsets. The value is the average size of a
    /// record in the last read.
    pub(super) reader: tokio::sync::Mutex<usize>,
}

pub(super) struct LedState {
    /// The queue's state machine. It is `None` while the stored state is being loaded.
    pub(super) machine: Option<SharedQueue>,
    pub(super) settings: Arc<QueueSettings>,
    /// The end of the records that the group may see.
    pub(super) upper: i64,
    /// Once the queue has ended, the error for all further requests.
    pub(super) ended: Option<QueueRefusal>,
    /// The group has no session on this node any more. The queue stays only to finish its writes and dead-letter records.
    pub(super) is_retired: bool,
    pub(super) trust: QueueTrust,
    /// Waiting fetches, the oldest first.
    pub(super) sleepers: BTreeMap<u64, Arc<Notify>>,
    /// The waiting fetch that was woken and has not run yet.
    pub(super) called: Option<u64>,
    /// Acknowledgements that wait for the next write.
    pub(super) unwritten: Vec<AckSender>,
    /// A fetch is reading the log. It wakes the next fetch when it is done.
    pub(super) is_read: bool,
    pub(super) task: TaskWaits,
    /// The error, while dead-letter records cannot be written.
    pub(super) dead_letter_fault: Option<String>,
    tracked: TrackedShare,
    ahead_bytes: TrackedShare,
}

/// Whether the stored state may have been changed by somebody else since the queue was loaded. Only a trusted queue delivers
/// records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueueTrust {
    Trusted,
    /// The stored state may have changed, and the write that would confirm it has not begun yet.
    Doubted,
    /// A write that began after the state became doubtful is in progress. If it succeeds, the queue is trusted again.
    Tested,
}

/// One queue's contribution to a node-wide total.
struct TrackedShare {
    own: usize,
    node: Arc<AtomicUsize>,
}

/// While the queues of a node together track this many offset ranges and keyed records, they take in no new records. Each tracked
/// entry takes about 100 bytes.
const NODE_TRACKED_MAX: usize = 4_000_000;
/// The maximum bytes of records that the queues of a node cache before these records are due for delivery.
const NODE_AHEAD_BYTES_MAX: usize = 32 << 20;

impl TrackedShare {
    /// Sets this queue's contribution, and returns the node's total.
    fn set(&mut self, own: usize) -> usize {
        if own != self.own {
            self.node.fetch_add(own.wrapping_sub(self.own), Ordering::Relaxed);
            self.own = own;
        }
        self.node.load(Ordering::Relaxed)
    }
}

impl Drop for TrackedShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The events for which the background task is already waiting. It must be woken for all others.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TaskWaits {
    pub(super) for_records: bool,
    pub(super) for_dead_letters: bool,
    pub(super) until_ms: Option<i64>,
}

pub(super) type AckSender = oneshot::Sender<Result<(), QueueRefusal>>;

/// The response to the acknowledgements of one partition.
pub(crate) enum PendingAck {
    Known(Result<(), QueueRefusal>),
    Writing(oneshot::Receiver<Result<(), QueueRefusal>>),
}

impl PendingAck {
    pub(crate) async fn wait(self) -> Result<(), QueueRefusal> {
        match self {
            PendingAck::Known(outcome) => outcome,
            PendingAck::Writing(write) => write.await.unwrap_or(Err(NOT_LEADER)),
        }
    }
}

pub(super) const NOT_LEADER: QueueRefusal =
    QueueRefusal::new(ErrorCode::NotLeaderOrFollower, "The partition's leader has changed.");

impl<E: Env> LedQueue<E> {
    /// Creates a queue that is not loaded yet. Its background task holds the sender of `alive`.
    pub(super) fn new(
        env: E,
        key: ShareStateKey,
        partition: &Arc<HostedPartition<E>>,
        leader_epoch: i32,
        settings: Arc<QueueSettings>,
        tracked: Arc<AtomicUsize>,
        ahead_bytes: Arc<AtomicUsize>,
    ) -> (Arc<Self>, watch::Sender<()>) {
        let state = Mutex::new(LedState {
            machine: None,
            settings,
            upper: 0,
            ended: None,
            is_retired: false,
            trust: QueueTrust::Trusted,
            sleepers: BTreeMap::new(),
            called: None,
            unwritten: Vec::new(),
            is_read: false,
            task: TaskWaits::default(),
            dead_letter_fault: None,
            tracked: TrackedShare { own: 0, node: tracked },
            ahead_bytes: TrackedShare { own: 0, node: ahead_bytes },
        });
        let (sender, alive) = watch::channel(());
        let partition = Arc::clone(partition);
        let task = Notify::new();
        let reader = 256.into();
        let has_loaded = watch::Sender::new(false);
        (
            Arc::new(Self {
                env,
                key,
                partition,
                leader_epoch,
                state,
                task,
                alive,
                has_loaded,
                reader,
            }),
            sender,
        )
    }

    pub(crate) async fn loaded(&self) {
        drop(self.has_loaded.subscribe().wait_for(|has_loaded| *has_loaded).await);
    }

    pub(crate) fn acknowledge(&self, holder: LockHolder, ranges: &[AckRange]) -> PendingAck {
        self.step(|state| {
            let outcome = match (state.ended, &mut state.machine) {
                (Some(refusal), _) => Err(refusal),
                (None, Some(machine)) => machine.acknowledge(holder, ranges),
                (None, None) => {
                    Err(QueueRefusal::new(ErrorCode::InvalidRecordState, "No record is acquired."))
                }
            };
            if outcome != Ok(true) {
                return PendingAck::Known(outcome.map(drop));
            }
            let (sender, receiver) = oneshot::channel();
            state.unwritten.push(sender);
            PendingAck::Writing(receiver)
        })
    }

    /// Checks with the share coordinator that the stored state is still the one that was loaded. If it is not, the queue ends
    /// before the result is returned.
    pub(crate) fn confirm(&self) -> PendingAck {
        self.step(|state| {
            if state.ended.is_some() || state.is_retired {
                return PendingAck::Known(Ok(()));
            }
            let Some(machine) = state.machine.as_mut() else {
                return PendingAck::Known(Ok(()));
            };
            let (sender, receiver) = oneshot::channel();
            machine.request_write();
            state.unwritten.push(sender);
            PendingAck::Writing(receiver)
        })
    }

    /// Stops deliveries until a new write to the share coordinator has succeeded.
    pub(crate) fn doubt(&self) {
        self.step(|state| state.doubt());
    }

    /// Registers the waiting fetch with this number. `bell` is notified when there may be records for it, or an error.
    pub(crate) fn enlist(&self, number: u64, bell: &Arc<Notify>) {
        self.step(|state| {
            state.called.take_if(|called| *called == number);
            state.sleepers.insert(number, Arc::clone(bell));
        });
    }

    /// Takes a fetch off the list. If it was woken for records that it has not taken, the next one is woken.
    pub(crate) fn leave(&self, number: u64) {
        self.step(|state| {
            state.called.take_if(|called| *called == number);
            state.sleepers.remove(&number);
        });
    }

    /// Whether this queue can serve requests for this partition in this leader epoch.
    pub(super) fn serves(&self, partition: &Arc<HostedPartition<E>>, leader_epoch: i32) -> bool {
        let state = self.state.lock();
        Arc::ptr_eq(&self.partition, partition)
            && self.leader_epoch == leader_epoch
            && state.ended.is_none()
            && !state.is_retired
    }

    pub(super) fn configure(&self, settings: &Arc<QueueSettings>) {
        if !Arc::ptr_eq(&self.state.lock().settings, settings) {
            self.step(|state| {
                state.settings = Arc::clone(settings);
                state
                    .machine
                    .iter_mut()
                    .for_each(|machine| machine.configure(&self.rules(settings)));
            });
        }
    }

    pub(super) fn rules(&self, settings: &QueueSettings) -> QueueRules {
        QueueRules { retention_ms: self.retention_ms(&settings.rules), ..settings.rules.clone() }
    }

    /// The topic's retention by time, if it has one and the group has delays.
    fn retention_ms(&self, rules: &QueueRules) -> Option<i64> {
        let config = rules.delay.is_on().then(|| self.partition.log.config())?;
        (config.cleanup_policy.delete && config.retention_ms >= 0).then_some(config.retention_ms)
    }

    pub(super) fn settings(&self) -> Arc<QueueSettings> {
        Arc::clone(&self.state.lock().settings)
    }

    /// Releases the records of a session that has ended.
    pub(super) fn release_all(&self, holder: LockHolder, was_last: bool) {
        self.step(|state| {
            state.is_retired |= was_last;
            state.machine.iter_mut().for_each(|machine| machine.release_all(holder));
        });
        if was_last {
            self.task.notify_one();
        }
    }

    /// Lets the queue end, because the group's last lease has expired.
    pub(super) fn retire(&self) {
        self.step(|state| state.is_retired = true);
        self.task.notify_one();
    }

    /// Rejects all further requests. The background task still stores the changes so far.
    pub(super) fn end(&self, refusal: QueueRefusal) {
        self.step(|state| state.ended = state.ended.or(Some(refusal)));
        self.has_loaded.send_replace(true);
    }

    /// Ends this queue so that a new one can replace it. The new queue must wait until the returned channel is closed.
    pub(super) fn replace(&self) -> watch::Receiver<()> {
        self.end(NOT_LEADER);
        self.task.notify_one();
        self.alive.clone()
    }

    pub(super) fn counts(&self) -> Option<QueueCounts> {
        let counts = self.step(|state| state.machine.as_ref().map(SharedQueue::counts))?;
        let ShareStateKey { group, topic_id, partition } = self.key.clone();
        Some(QueueCounts { group: group.into(), topic_id, partition, ..counts })
    }

    pub(super) fn take_totals(&self) -> QueueTotals {
        self.state.lock().machine.as_mut().map(SharedQueue::take_totals).unwrap_or_default()
    }

    pub(super) fn time(&self) -> QueueTime {
        let monotonic_ms = i64::try_from(self.env.now().as_millis()).unwrap_or(i64::MAX);
        QueueTime { monotonic_ms, wall_ms: self.env.wall_ms() }
    }

    /// Advances the state machine to the present time, runs `act`, and wakes the fetch or the background task if there is work for
    /// them.
    pub(super) fn step<T>(&self, act: impl FnOnce(&mut LedState) -> T) -> T {
        let mut state = self.state.lock();
        self.advance(&mut state);
        let result = act(&mut state);
        state.wake(&self.task);
        result
    }

    /// Like [`LedQueue::step`], but wakes nobody. A fetch that finds records here takes them itself.
    pub(super) fn with_state<T>(&self, act: impl FnOnce(&mut LedState) -> T) -> T {
        let mut state = self.state.lock();
        self.advance(&mut state);
        act(&mut state)
    }

    fn advance(&self, state: &mut LedState) {
        let offsets = self.partition.log.offsets();
        let reads_committed = state.settings.reads_committed;
        state.upper = if reads_committed { offsets.last_stable } else { offsets.high_watermark };
        if let Some(machine) = &mut state.machine {
            if machine.rules().retention_ms != self.retention_ms(&state.settings.rules) {
                machine.configure(&self.rules(&state.settings));
            }
            machine.advance(self.time(), offsets.log_start_offset);
            machine.set_node_full(state.tracked.set(machine.tracked()) >= NODE_TRACKED_MAX);
            state.ahead_bytes.set(machine.ahead_bytes());
        }
    }
}

impl LedState {
    /// The queue's state machine, if fetches may use it.
    pub(super) fn serving(&mut self) -> Result<Option<&mut SharedQueue>, QueueRefusal> {
        if let Some(refusal) = self.ended {
            return Err(refusal);
        }
        Ok(if self.is_open() { self.machine.as_mut() } else { None })
    }

    /// The bytes that this queue may still read ahead within the node-wide limit.
    pub(super) fn ahead_room(&self) -> usize {
        NODE_AHEAD_BYTES_MAX.saturating_sub(self.ahead_bytes.node.load(Ordering::Relaxed))
    }

    fn is_open(&self) -> bool {
        !self.is_retired && self.trust == QueueTrust::Trusted
    }

    pub(super) fn doubt(&mut self) {
        if let Some(machine) = &mut self.machine {
            machine.request_write();
            self.trust = QueueTrust::Doubted;
        }
    }

    fn wake(&mut self, task: &Notify) {
        if self.ended.is_some() {
            std::mem::take(&mut self.sleepers).values().for_each(|bell| bell.notify_one());
        }
        let Some(machine) = &self.machine else { return };
        if !self.sleepers.is_empty()
            && self.called.is_none()
            && !self.is_read
            && self.is_open()
            && machine.has_work(self.upper)
            && let Some((number, bell)) = self.sleepers.pop_first()
        {
            self.called = Some(number);
            bell.notify_one();
        }
        let waits = self.task;
        if machine.wants_write()
            || machine.has_dead_letters() && !waits.for_dead_letters
            || !self.sleepers.is_empty() && !waits.for_records
            || machine.deadline_ms().is_some_and(|at| waits.until_ms.is_none_or(|until| at < until))
        {
            task.notify_one();
        }
    }
}
