//! The background task of one queue (share-partition). It loads the stored state, and then does the work that happens outside of
//! requests: timers, writes to the share coordinator, dead-letter records, and waiting for new records.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::ShareOffsetReset;
use ottla_env::{Env, MonoTime, WarningPause};
use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::write_share_group_state_request::PartitionData;
use ottla_queue::{DeadRange, QueueRefusal, SharedQueue};
use ottla_replica_manager::{FetchIsolation, Waiter};
use tokio::sync::watch;

use super::led::{AckSender, LedQueue, LedState, NOT_LEADER, QueueTrust};
use super::{QueueDriver, dead_letters, reports};
use crate::drivers::share_state::link::{RestoredShare, StoredCounts};

/// Pause before a write that follows a failed one.
const WRITE_PAUSE: Duration = Duration::from_millis(200);

/// Runs until the queue has ended and its changes are stored, or until the node stops.
pub(super) async fn run_queue<E: Env>(
    driver: Arc<QueueDriver<E>>,
    queue: Arc<LedQueue<E>>,
    predecessor: Option<watch::Receiver<()>>,
    _alive: watch::Sender<()>,
) {
    let mut has_stopped = driver.has_stopped.subscribe();
    let work = async {
        if let Some(mut predecessor) = predecessor {
            // Wait for the previous queue of this partition, so that its last write cannot arrive after this queue has read the
            // state.
            let _closed = predecessor.changed().await;
        }
        match load(&driver, &queue).await {
            Ok(state_epoch) => QueueTask::new(&driver, &queue, state_epoch).run().await,
            Err(code) => queue.end(QueueRefusal::of_coordinator(code).code.into()),
        }
    };
    tokio::select! {
        biased;
        () = work => {}
        _ = has_stopped.wait_for(|has_stopped| *has_stopped) => {}
    }
    queue.end(NOT_LEADER);
    queue.step(|state| {
        state.unwritten.clear();
        reports::log_notices(&queue, state, true);
    });
    driver.forget(&queue);
}

/// Reads the stored state and builds the queue's state machine. Returns the state epoch.
async fn load<E: Env>(driver: &QueueDriver<E>, queue: &LedQueue<E>) -> Result<i32, ErrorCode> {
    let key = &queue.key;
    let leader_epoch = queue.leader_epoch;
    let stored = driver.link.read(key, leader_epoch).await.map_err(|refusal| refusal.code);
    if matches!(stored, Err(ErrorCode::InvalidRequest)) && driver.warnings.is_over(&queue.env) {
        // The group's coordinator does not learn that state was lost, so nothing else tells the operator.
        tracing::warn!(
            group = %key.group,
            partition = %queue.partition.log.id(),
            "a share group has no state for a partition, and gets none of its records; if this lasts, stop the \
             group's workers and run `ottla queue reset`"
        );
    }
    let RestoredShare { state: stored, counts, ranges_max } = stored?;
    let state_epoch = stored.state_epoch;
    let mut start_offset = stored.start_offset;
    if start_offset < 0 {
        start_offset = first_offset(queue).await?;
        // Store the start offset now. Otherwise the next leader would choose a later one, and skip the records in between.
        if !planted(Plant::ShareStartNotStored) {
            let write = PartitionData {
                partition: key.partition,
                state_epoch,
                leader_epoch,
                start_offset,
                delivery_complete_count: 0,
                ..Default::default()
            };
            driver
                .link
                .write(key, write, StoredCounts::default())
                .await
                .map_err(|refusal| refusal.code)?;
        }
    }
    let pauses = driver.table.lock().pauses.take(key);
    queue.step(|state| {
        let rules = queue.rules(&state.settings);
        let now = queue.time();
        let mut machine = SharedQueue::restore(rules, now, start_offset, &stored.state_batches);
        machine.allow_ranges(ranges_max);
        machine.resume_given_up(counts.given_up);
        machine.resume_removed_unread(counts.removed_unread);
        machine.resume_pauses(&pauses);
        machine.advance(now, queue.partition.log.offsets().log_start_offset);
        state.machine = Some(machine);
    });
    queue.has_loaded.send_replace(true);
    Ok(state_epoch)
}

/// Applies `share.auto.offset.reset`.
async fn first_offset<E: Env>(queue: &LedQueue<E>) -> Result<i64, ErrorCode> {
    let partition = &queue.partition;
    let knows_end = partition.knows_committed_end();
    let offsets = partition.log.offsets();
    match queue.settings().offset_reset {
        ShareOffsetReset::Earliest => partition.log_start_offset(),
        // Wait until a new leader's high watermark has caught up. Otherwise the group could start too early, and get records that
        // were written before it existed.
        _ if !knows_end => Err(ErrorCode::OffsetNotAvailable),
        ShareOffsetReset::Latest => Ok(offsets.high_watermark),
        ShareOffsetReset::ByDuration { ms } => {
            let since_ms = queue.env.wall_ms().saturating_sub(ms).max(0);
            let upper = offsets.high_watermark;
            let found = partition.search(&queue.env, Some(since_ms), upper).await?;
            Ok(found.map_or(upper, |found| found.offset))
        }
    }
}

type PendingTask<'a, T> = Option<Pin<Box<dyn Future<Output = T> + Send + 'a>>>;

struct QueueTask<'a, E: Env> {
    driver: &'a QueueDriver<E>,
    queue: &'a LedQueue<E>,
    state_epoch: i32,
    /// The write under way, and the acknowledgements that wait for it.
    write: PendingTask<'a, Result<(), ErrorCode>>,
    acks: Vec<AckSender>,
    has_write_failed: bool,
    /// The write of dead-letter records that is in progress. It returns their offset ranges, and how many were written.
    dead_letter_task: PendingTask<'a, (Vec<DeadRange>, u64)>,
    alarm: Option<E::Sleep>,
    limit_warning: WarningPause,
}

impl<'a, E: Env> QueueTask<'a, E> {
    fn new(driver: &'a QueueDriver<E>, queue: &'a LedQueue<E>, state_epoch: i32) -> Self {
        let write = None;
        let acks = Vec::new();
        let dead_letter_task = None;
        let alarm = None;
        Self {
            driver,
            queue,
            state_epoch,
            write,
            acks,
            has_write_failed: false,
            dead_letter_task,
            alarm,
            limit_warning: WarningPause::new(),
        }
    }

    async fn run(mut self) {
        let queue = self.queue;
        let waiter = Arc::new(Waiter::default());
        let _registration =
            queue.partition.watchers().watch(&waiter, FetchIsolation::HighWatermark);
        loop {
            waiter.reset();
            if queue.partition.leadership().map(|leadership| leadership.epoch)
                != Ok(queue.leader_epoch)
            {
                queue.end(NOT_LEADER);
            }
            let Some(wants_records) = queue.step(|state| self.plan(state)) else { return };
            tokio::select! {
                biased;
                outcome = finished(&mut self.write) => self.written(outcome),
                (dead, count) = finished(&mut self.dead_letter_task) => queue.step(|state| {
                    state.machine.iter_mut().for_each(|machine| machine.archive_dead_letters(&dead, count));
                }),
                () = finished(&mut self.alarm) => {}
                () = queue.task.notified() => {}
                // A change of the partition's role ends this wait in any case.
                () = waiter.arrived(if wants_records { 1 } else { i64::MAX }) => {}
            }
        }
    }

    /// Begins the work that is due. Returns whether fetches wait for records, or `None` if the queue is done.
    fn plan(&mut self, state: &mut LedState) -> Option<bool> {
        let driver = self.driver;
        let queue = self.queue;
        let is_over = state.ended.is_some() || state.is_retired;
        if is_over && self.has_write_failed && self.write.is_none() {
            return None;
        }
        reports::log_notices(queue, state, false);
        reports::log_limit(queue, state, &self.limit_warning);
        let machine = state.machine.as_mut()?;
        if let Some(write) = machine.begin_write() {
            self.acks = std::mem::take(&mut state.unwritten);
            if state.trust == QueueTrust::Doubted {
                state.trust = QueueTrust::Tested;
            }
            let counts = StoredCounts {
                given_up: machine.given_up_to_store(),
                removed_unread: machine.removed_unread(),
            };
            self.write = Some(Box::pin(self.send(write, counts)));
        }
        if state.ended.is_some() {
            // The next leader finds the pending dead-letter records in the stored state.
            self.dead_letter_task = None;
        } else if self.dead_letter_task.is_none() && machine.has_dead_letters() {
            self.dead_letter_task = Some(Box::pin(dead_letters::write_with_retries(
                driver,
                queue,
                machine.dead_letters(),
            )));
        }
        if is_over && self.write.is_none() && self.dead_letter_task.is_none() {
            return None;
        }
        let armed_ms = if self.alarm.is_some() { state.task.until_ms } else { None };
        state.task.until_ms = armed_ms.into_iter().chain(machine.deadline_ms()).min();
        if let Some(at_ms) = state.task.until_ms.filter(|at_ms| Some(*at_ms) != armed_ms) {
            let after_ms =
                at_ms.saturating_sub(queue.time().monotonic_ms).clamp(0, i32::MAX.into());
            let at: MonoTime = queue.env.now() + Duration::from_millis(after_ms.unsigned_abs());
            self.alarm = Some(queue.env.sleep_until(at));
        }
        state.task.for_dead_letters = self.dead_letter_task.is_some() || state.ended.is_some();
        state.task.for_records = !state.sleepers.is_empty();
        Some(state.task.for_records)
    }

    fn send(
        &self,
        write: PartitionData,
        counts: StoredCounts,
    ) -> impl Future<Output = Result<(), ErrorCode>> + use<'a, E> {
        let Self { driver, queue, state_epoch, has_write_failed, .. } = *self;
        let partition = queue.key.partition;
        let leader_epoch = queue.leader_epoch;
        let write = PartitionData { partition, state_epoch, leader_epoch, ..write };
        async move {
            if has_write_failed {
                queue.env.sleep(WRITE_PAUSE).await;
            }
            let written = driver.link.write(&queue.key, write, counts).await;
            if let Err(refusal) = &written
                && driver.warnings.is_over(&queue.env)
            {
                tracing::warn!(
                    group = %queue.key.group,
                    partition = %queue.partition.log.id(),
                    error = refusal.code.name(),
                    "cannot store the state of a share group; its records may be delivered again",
                );
            }
            written.map_err(|refusal| refusal.code)
        }
    }

    fn written(&mut self, outcome: Result<(), ErrorCode>) {
        let outcome = if planted(Plant::ShareWriteErrorIgnored) { Ok(()) } else { outcome };
        let outcome = outcome.map_err(QueueRefusal::of_coordinator);
        self.has_write_failed = outcome.is_err();
        self.queue.step(|state| {
            state.machine.iter_mut().for_each(|machine| machine.end_write(outcome.is_ok()));
            match (state.trust, outcome) {
                (QueueTrust::Tested, Ok(())) => state.trust = QueueTrust::Trusted,
                (QueueTrust::Tested, Err(_)) => state.doubt(),
                _ => {}
            }
            // Any error but COORDINATOR_NOT_AVAILABLE means that the stored state is no longer the one that was loaded, so the
            // queue must end.
            let fatal =
                outcome.err().filter(|error| error.code != ErrorCode::CoordinatorNotAvailable);
            state.ended = state.ended.or(fatal);
        });
        for ack in self.acks.drain(..) {
            let _client_left = ack.send(outcome);
        }
    }
}

/// Waits for the future in `slot`, and empties the slot. Never ends if it is empty.
async fn finished<F: Future + Unpin>(slot: &mut Option<F>) -> F::Output {
    let Some(future) = slot else { return std::future::pending().await };
    let output = future.await;
    *slot = None;
    output
}
