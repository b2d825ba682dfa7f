//! A loaded coordinator shard: its state machine and its log, under one lock that is held briefly. The records are in the log in
//! the order in which the state machine made its decisions.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`. In one *step*
//! it takes a command and makes a *decision*: records to append, replies to send, and *effects*, which are work that follows the
//! commit, such as writing transaction markers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_coordinator::{
    Completion, CoordinatorMachine, CoordinatorRecord, DecisionOf, Now, RequestToken,
    TransactionalProducer,
};
use ottla_env::{Env, WarningPause};
use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;
use ottla_protocol::records::Compression;
use ottla_replica_manager::{HostedPartition, PartitionRegistry};
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc, oneshot, watch};

use super::batch::{batch, fitting};
use super::committed::{Appends, committed, led_in};
use super::marker::{TransactionEnd, marker_error};
use crate::log::{AppendError, AppendOptions, DataDirs, TransactionRule, VerificationGuard};

/// Longest wait for a notification that the log has space, before an append is retried anyway.
const SPACE_PAUSE: Duration = Duration::from_millis(100);

/// The reply, or the error code for the response.
type Answer<M> = Result<<M as CoordinatorMachine>::Reply, ErrorCode>;
type Asked<M> = (RequestToken, oneshot::Sender<Answer<M>>);
/// The request that caused a decision, if any, and the rule for records of a producer's transaction.
type DecisionCause = (Option<RequestToken>, TransactionRule);

/// A partition that this node leads, with the leader epoch.
pub(super) struct LedPartition<E: Env> {
    pub(super) partition: Arc<HostedPartition<E>>,
    pub(super) epoch: i32,
    /// Time limit for a reply's records to be committed.
    pub(super) commit_limit: Duration,
    pub(super) compression: Compression,
}

/// Handles that every shard of a coordinator has.
pub(super) struct ShardHandles<E: Env, M: CoordinatorMachine> {
    pub(super) env: E,
    pub(super) data_dirs: DataDirs<E>,
    pub(super) effects: mpsc::UnboundedSender<CommittedEffect<E, M>>,
    /// Whether the coordinator stops.
    pub(super) stopped: watch::Receiver<bool>,
}

/// Work that the state machine has requested, and whose records are now committed.
pub(crate) struct CommittedEffect<E: Env, M: CoordinatorMachine> {
    pub(crate) live: Arc<LiveShard<E, M>>,
    pub(crate) effect: M::Effect,
}

/// A loaded shard in one leader epoch of its partition.
pub(crate) struct LiveShard<E: Env, M: CoordinatorMachine> {
    led: LedPartition<E>,
    world: ShardHandles<E, M>,
    /// Held across an await only while the log has no space: then the whole shard has to wait.
    state: Arc<Mutex<ShardState<M>>>,
    /// The next deadline of the shard's timers, readable without the lock.
    deadline: AtomicI64,
    next_token: AtomicU64,
    /// For the warning that too few replicas are in sync.
    few_replicas_warning: WarningPause,
    /// For the warning that a write has failed. Timers and clients repeat it.
    write_warning: WarningPause,
}

struct ShardState<M: CoordinatorMachine> {
    machine: M,
    soft: M::Soft,
    /// The last append. Every reply waits until it is committed.
    appends: Appends,
    /// This node lost the leadership of this epoch. The shard takes no more commands.
    closed: bool,
    /// The requests that still wait for a reply. Each request's task has the receiver.
    waiting: BTreeMap<RequestToken, oneshot::Sender<Answer<M>>>,
}

/// The rest of a step, done without the lock: wait until the records are committed, then send the replies and the
/// effects.
struct StepReplies<M: CoordinatorMachine> {
    appends: Appends,
    answers: Vec<(oneshot::Sender<Answer<M>>, M::Reply)>,
    effects: Vec<M::Effect>,
    /// Whether the only reply goes to the caller, and there are no effects. If so, no harm is done if the caller is cancelled.
    is_only_own: bool,
}

impl<E: Env, M: CoordinatorMachine> LiveShard<E, M> {
    /// Creates a shard that was loaded up to `log_end`.
    pub(super) fn new(
        world: ShardHandles<E, M>,
        led: LedPartition<E>,
        machine: M,
        log_end: i64,
    ) -> Arc<Self> {
        let mut soft = M::Soft::default();
        let begun = machine.begin(&mut soft, now(&world.env));
        let deadline = AtomicI64::new(M::deadline(&soft).unwrap_or(i64::MAX));
        let appends = Appends { epoch: led.epoch, offset: log_end - 1 };
        let state = ShardState { machine, soft, appends, closed: false, waiting: BTreeMap::new() };
        let state = Arc::new(Mutex::new(state));
        let live = Arc::new(Self {
            led,
            world,
            state,
            deadline,
            next_token: AtomicU64::new(0),
            few_replicas_warning: WarningPause::new(),
            write_warning: WarningPause::new(),
        });
        if !begun.effects.is_empty() {
            live.finish_later(StepReplies {
                appends,
                answers: Vec::new(),
                effects: begun.effects,
                is_only_own: false,
            });
        }
        live
    }

    /// Time of the next timer, in monotonic milliseconds.
    pub(super) fn deadline(&self) -> i64 {
        self.deadline.load(Ordering::SeqCst)
    }

    /// The leader epoch in which this node loaded the shard.
    pub(crate) fn epoch(&self) -> i32 {
        self.led.epoch
    }

    /// Whether this node still leads the shard in that epoch, and no move has replaced its log.
    pub(crate) fn is_led(&self, registry: &PartitionRegistry<E>) -> bool {
        led_in(&self.led.partition) == Some(self.led.epoch)
            && registry.is_current(&self.led.partition)
    }

    /// Whether `image` has reached the leader epoch in which this shard was loaded.
    pub(crate) fn is_led_in(&self, image: &MetadataImage) -> bool {
        let LedPartition { partition, epoch, .. } = &self.led;
        let known = image.topics.partition(partition.topic_id(), partition.index());
        known.is_some_and(|known| known.leader_epoch >= *epoch)
    }

    /// The partition that has the shard's records.
    pub(crate) fn partition(&self) -> &Arc<HostedPartition<E>> {
        &self.led.partition
    }

    /// Whether enough replicas are in sync for new records.
    pub(crate) fn has_enough_in_sync(&self) -> bool {
        self.led.partition.has_enough_in_sync()
    }

    /// Appends and applies the marker that ends a transaction in this partition. Returns its leader epoch and offset. The caller
    /// must start the write to the disk.
    pub(crate) async fn end_transaction(
        &self,
        end: &TransactionEnd,
    ) -> Result<(i32, i64), ErrorCode> {
        let mut state = self.state.lock().await;
        if state.closed {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let now_ms = self.world.env.wall_ms();
        let options = end.options(self.led.epoch, now_ms);
        let appended = self.append(&mut state, end.batch(now_ms), &options);
        appended.map_err(|error| marker_error(&error))?;
        if !planted(Plant::MarkerUnappliedHere) {
            state.machine.end_transaction(end.producer.id, end.commit);
        }
        Ok((state.appends.epoch, state.appends.offset))
    }

    /// Reads the replicated state. Some of it may not be committed yet.
    pub(crate) async fn read<T>(&self, read: impl FnOnce(&M) -> T) -> T {
        read(&self.state.lock().await.machine)
    }

    /// Like [`LiveShard::read`], with the state that is not replicated.
    pub(crate) async fn inspect<T>(&self, read: impl FnOnce(&M, &M::Soft) -> T) -> T {
        let state = self.state.lock().await;
        read(&state.machine, &state.soft)
    }

    /// Takes the verification guard (KIP-890) for a transaction's first records in this partition. `None` if the partition already
    /// has records of the transaction.
    pub(crate) fn start_verification(
        &self,
        producer: TransactionalProducer,
    ) -> Option<VerificationGuard> {
        self.led.partition.log.start_verification(producer.id, producer.epoch)
    }

    /// Releases the verification guard after a failed verification.
    pub(crate) fn clear_verification(&self, producer: TransactionalProducer) {
        self.led.partition.log.clear_verification(producer.id);
    }

    /// Gives the state machine a command. The reply arrives at the returned receiver. The offset is the log end offset after the
    /// command's records. `transaction` is the rule for records that belong to a producer's transaction.
    pub(super) async fn ask(
        self: &Arc<Self>,
        transaction: TransactionRule,
        command: impl FnOnce(RequestToken) -> M::Command,
    ) -> (oneshot::Receiver<Answer<M>>, i64) {
        let token = RequestToken(self.next_token.fetch_add(1, Ordering::Relaxed));
        let (sender, receiver) = oneshot::channel();
        let log_end = self.step(command(token), transaction, Some((token, sender))).await;
        (receiver, log_end)
    }

    /// Gives the state machine a command that has no reply.
    pub(crate) async fn run(self: &Arc<Self>, command: M::Command) {
        self.step(command, TransactionRule::Any, None).await;
    }

    /// Unloads the shard: delayed and later requests get NOT_COORDINATOR, so that clients look for the new
    /// coordinator.
    pub(super) async fn close(&self) {
        let mut state = self.state.lock().await;
        let ShardState { machine, soft, waiting, closed, .. } = &mut *state;
        *closed = true;
        // Unloading writes no records, so the decision is ignored. The waiting requests are answered below.
        let _no_records = machine.handle(soft, now(&self.world.env), M::unload());
        for sender in std::mem::take(waiting).into_values() {
            // The asking task may be gone.
            let _gone = sender.send(Err(ErrorCode::NotCoordinator));
        }
        self.deadline.store(i64::MAX, Ordering::SeqCst);
    }

    /// Runs one command and sends all replies that it causes. A decision is completed even if the caller is dropped.
    /// Returns the offset after the decision's records.
    async fn step(
        self: &Arc<Self>,
        command: M::Command,
        transaction: TransactionRule,
        asked: Option<Asked<M>>,
    ) -> i64 {
        let own = asked.as_ref().map(|(token, _)| *token);
        let mut state = Arc::clone(&self.state).lock_owned().await;
        let log_end = state.appends.offset + 1;
        if state.closed {
            if let Some((_, sender)) = asked {
                // The asking task may be gone.
                let _gone = sender.send(Err(ErrorCode::NotCoordinator));
            }
            return log_end;
        }
        state.waiting.extend(asked);
        let now = now(&self.world.env);
        let ShardState { machine, soft, .. } = &mut *state;
        let mut decision = machine.handle(soft, now, command);
        let log_end = log_end + decision.records.len() as i64;
        if !self.write_or_revert(&mut state, now, (own, transaction), &mut decision) {
            let retried = Arc::clone(self).write_when_possible(state, (own, transaction), decision);
            self.world.env.spawn("coordinator write", retried);
            return log_end;
        }
        let replies = self.collect_replies(state, decision, own);
        if replies.is_only_own {
            self.finish(replies).await;
        } else {
            self.finish_later(replies);
        }
        log_end
    }

    /// Retries an append for which the log had no space. The whole shard waits until then, or until the coordinator
    /// stops: a full disk must not prevent that.
    async fn write_when_possible(
        self: Arc<Self>,
        mut state: OwnedMutexGuard<ShardState<M>>,
        cause: DecisionCause,
        mut decision: DecisionOf<M>,
    ) {
        let ShardHandles { env, data_dirs, .. } = &self.world;
        loop {
            // The notification may have come before this task began to wait, so retry after a timeout too.
            let _noticed_or_not = env.timeout(SPACE_PAUSE, data_dirs.wait_for_space()).await;
            if self.write_or_revert(&mut state, now(env), cause, &mut decision) {
                let replies = self.collect_replies(state, decision, None);
                return self.finish(replies).await;
            }
        }
    }

    /// Appends the decision's records. If that fails, the state machine reverts the decision and replaces it by an error. Returns
    /// false if the log has no space, so that the decision must wait.
    fn write_or_revert(
        &self,
        state: &mut ShardState<M>,
        now: Now,
        (own, transaction): DecisionCause,
        decision: &mut DecisionOf<M>,
    ) -> bool {
        loop {
            match self.write(state, now, transaction, decision) {
                Ok(()) => return true,
                Err(AppendError::Busy) if !*self.world.stopped.borrow() => return false,
                Err(error) => self.revert(state, now, own, decision, &error),
            }
        }
    }

    /// Collects the replies of a step, as the last work under the lock.
    fn collect_replies(
        &self,
        mut state: OwnedMutexGuard<ShardState<M>>,
        decision: DecisionOf<M>,
        own: Option<RequestToken>,
    ) -> StepReplies<M> {
        let is_only_own = decision.effects.is_empty()
            && decision.completions.iter().all(|completion| Some(completion.token) == own);
        let answers = decision.completions.into_iter().filter_map(|completion| {
            let Completion { token, reply } = completion;
            Some((state.waiting.remove(&token)?, reply))
        });
        let answers = answers.collect();
        self.deadline.store(M::deadline(&state.soft).unwrap_or(i64::MAX), Ordering::SeqCst);
        // A reply may depend on records that an earlier command appended.
        StepReplies { appends: state.appends, answers, effects: decision.effects, is_only_own }
    }

    /// Appends and replays the decision's records. They are split into several batches if they are too large for one
    /// and need not be atomic. After an error, the decision keeps the records that were not written.
    fn write(
        &self,
        state: &mut ShardState<M>,
        now: Now,
        transaction: TransactionRule,
        decision: &mut DecisionOf<M>,
    ) -> Result<(), AppendError> {
        let options = AppendOptions {
            defer_write: true,
            transaction,
            ..AppendOptions::coordinator(self.led.epoch, now.wall_ms)
        };
        let mut left = std::mem::take(&mut decision.records).into_iter();
        while !left.as_slice().is_empty() {
            let records = left.as_slice();
            let count = match decision.separable {
                true => fitting(records, self.batch_bytes_max()),
                false => records.len(),
            };
            if let Err(error) =
                self.write_batch(state, &options, decision.producer, &records[..count])
            {
                decision.records = left.collect();
                return Err(error);
            }
            let _last_written = left.nth(count - 1);
        }
        Ok(())
    }

    /// Size limit for a batch in this partition.
    fn batch_bytes_max(&self) -> usize {
        let config = self.led.partition.log.config();
        usize::try_from(config.max_message_bytes.min(config.segment_bytes)).unwrap_or(usize::MAX)
    }

    /// Appends one batch and replays it.
    fn write_batch(
        &self,
        state: &mut ShardState<M>,
        options: &AppendOptions,
        producer: Option<TransactionalProducer>,
        records: &[CoordinatorRecord],
    ) -> Result<(), AppendError> {
        let batch = batch(records, producer, self.led.compression, options.now_ms);
        let base_offset = self.append(state, batch, options)?;
        let producer_id = producer.map_or(-1, |producer| producer.id);
        for (offset, record) in (base_offset..).zip(records) {
            let applied = state.machine.replay(offset, producer_id, record);
            assert!(applied.is_ok(), "the machine can read its own records");
        }
        Ok(())
    }

    /// Appends one batch, and returns the offset of its first record. [`LiveShard::finish`] starts the write to the disk.
    fn append(
        &self,
        state: &mut ShardState<M>,
        batch: Bytes,
        options: &AppendOptions,
    ) -> Result<i64, AppendError> {
        let LedPartition { partition, epoch, .. } = &self.led;
        if led_in(partition) != Some(*epoch) {
            let message = "another node leads the partition".to_owned();
            let code = ErrorCode::NotLeaderOrFollower;
            return Err(AppendError::Refused { code, message, record_errors: Vec::new() });
        }
        if !partition.has_enough_in_sync() {
            // Reject the records: they could not be committed, and all later replies would have to wait for them.
            if self.few_replicas_warning.is_over(&self.world.env) {
                tracing::warn!(
                    partition = %partition.log.id(),
                    "a coordinator rejects changes, because fewer replicas of its partition are in sync than \
                     min.insync.replicas; start the missing brokers"
                );
            }
            let message = "fewer replicas are in sync than min.insync.replicas".to_owned();
            let code = ErrorCode::NotEnoughReplicas;
            return Err(AppendError::Refused { code, message, record_errors: Vec::new() });
        }
        partition.watchers().appending(batch.len());
        let appended = partition.log.append(batch, options)?;
        state.appends = Appends { epoch: *epoch, offset: appended.last_offset };
        Ok(appended.base_offset)
    }

    /// Runs [`LiveShard::finish`] in a task of its own, because it must complete even if the caller is cancelled.
    fn finish_later(self: &Arc<Self>, replies: StepReplies<M>) {
        let live = Arc::clone(self);
        self.world.env.spawn("coordinator replies", async move { live.finish(replies).await });
    }

    /// Writes the appended records to the disk, and sends the replies once the records that they depend on are committed.
    async fn finish(self: &Arc<Self>, replies: StepReplies<M>) {
        let ShardHandles { env, data_dirs, effects, .. } = &self.world;
        let LedPartition { partition, commit_limit, .. } = &self.led;
        // One write to the disk covers everything that was appended meanwhile, by this shard and by others. A heartbeat has no
        // part in it.
        if replies.appends.offset >= partition.log.offsets().high_watermark {
            data_dirs.commit().await;
        }
        if replies.answers.is_empty() && replies.effects.is_empty() {
            return;
        }
        let is_early = replies.answers.is_empty() && planted(Plant::MarkersBeforeDecision);
        let waited = match planted(Plant::GroupAnsweredEarly) || is_early {
            true => Ok(()),
            false => committed(env, partition, replies.appends, *commit_limit).await,
        };
        for (sender, reply) in replies.answers {
            // The connection may be closed, and the request's task gone.
            let _gone = sender.send(waited.map(|()| reply));
        }
        if replies.effects.is_empty() {
            return;
        }
        // After a timeout the records may still be committed, so keep waiting. If this node loses the leadership, the wait ends,
        // and the next leader produces the same effects.
        let Appends { epoch, offset } = replies.appends;
        let is_early = planted(Plant::MarkersBeforeDecision);
        if is_early || waited.is_ok() || partition.committed(epoch, offset).await.is_ok() {
            for effect in replies.effects {
                // The receiver is gone when the node stops.
                let _stopped = effects.send(CommittedEffect { live: Arc::clone(self), effect });
            }
        }
    }

    /// Replaces a decision whose records could not be appended. Only the request that caused it gets the error.
    fn revert(
        &self,
        state: &mut ShardState<M>,
        now: Now,
        own: Option<RequestToken>,
        decision: &mut DecisionOf<M>,
        error: &AppendError,
    ) {
        let code = append_error(error);
        // These errors are normal: another node has become the leader, too few replicas are in sync, or the transaction has ended.
        let is_usual = matches!(
            error.kafka_code(),
            ErrorCode::NotLeaderOrFollower
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::InvalidTxnState
                | ErrorCode::InvalidProducerEpoch
        );
        if !matches!(error, AppendError::Busy)
            && !is_usual
            && self.write_warning.is_over(&self.world.env)
        {
            let advice = match error.kafka_code() {
                ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => {
                    "; raise the topic's max.message.bytes"
                }
                _ => "",
            };
            tracing::warn!(
                %error, partition = %self.led.partition.log.id(),
                "a coordinator cannot write its changes, so they do not take effect{advice}"
            );
        }
        let ShardState { machine, soft, waiting, .. } = state;
        *decision = machine.revert(soft, now, std::mem::take(&mut decision.undo), code);
        let is_open = |own: &RequestToken| decision.completions.iter().all(|c| c.token != *own);
        if let Some(sender) = own.filter(is_open).and_then(|own| waiting.remove(&own)) {
            let code = match error.kafka_code() {
                ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => TOO_LARGE,
                _ => code,
            };
            // The asking task may be gone.
            let _gone = sender.send(Err(code));
        }
    }
}

/// The answer to a command whose records are too large for the log. Only a commit of offsets passes it on to its client.
pub(super) const TOO_LARGE: ErrorCode = ErrorCode::InvalidCommitOffsetSize;

/// Maps the error as Kafka does, so that clients find the coordinator again and retry.
fn append_error(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::Busy => ErrorCode::CoordinatorNotAvailable,
        AppendError::Deleted | AppendError::Failed(_) => ErrorCode::NotCoordinator,
        AppendError::Refused { code, .. } => match code {
            ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => {
                ErrorCode::NotCoordinator
            }
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
            // The transaction has already ended, or its producer is fenced.
            ErrorCode::InvalidTxnState | ErrorCode::InvalidProducerEpoch => *code,
            _ => ErrorCode::UnknownServerError,
        },
    }
}

/// The monotonic and the wall clock.
pub(super) fn now<E: Env>(env: &E) -> Now {
    let mono_ms = i64::try_from(env.now().as_millis()).unwrap_or(i64::MAX);
    Now { mono_ms, wall_ms: env.wall_ms() }
}
