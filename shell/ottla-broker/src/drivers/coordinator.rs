//! The runtime that the group, transaction and share coordinators have in common, like Kafka's `CoordinatorRuntime`.
//!
//! A shard is the replicated state machine for one partition of the coordinator's topic, and runs on that partition's leader. The
//! state machine (`ottla-coordinator`) makes the decisions. This driver loads it, appends its records, replays them and sends its
//! replies.
//!
//! An *effect* is work that must follow once a decision's records are committed, such as writing transaction markers.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::Connection;
use ottla_config::BrokerConfig;
use ottla_coordinator::{CoordinatorMachine, RequestToken};
use ottla_env::{Env, Task, WarningPause};
use ottla_metadata::controller::NewInternalTopic;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::records::Compression;
use ottla_protocol::{ErrorCode, Request, Str};
use ottla_replica_manager::{HostedPartition, PartitionRegistry};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};

use crate::config::ConfigCell;
use crate::drivers::NodeHandles;
use crate::drivers::channel::ControllerChannel;
use crate::drivers::metadata::MetadataDriver;
use crate::drivers::peers::BrokerConnections;
use crate::log::{DataDirs, LogConfig, TransactionRule};

mod batch;

mod marker;

mod hash;

mod committed;

mod live_shard;

mod load;

mod timer;

mod topic;

mod shards;

mod leadership;

mod deletions;

mod remote_shards;

mod locate;

pub(crate) use hash::partition_of;
pub(crate) use live_shard::{CommittedEffect, LiveShard};
pub(crate) use marker::{TransactionEnd, marker_error};

use committed::led_in;
use remote_shards::RemoteShards;
use shards::Shards;

/// Requests wait for a shard until this time after it began to load. The loading itself continues.
const LOAD_WAIT: Duration = Duration::from_secs(10);

/// What differs between the coordinators: the internal topic, its settings and the state machine.
pub(crate) trait CoordinatedTopic: Send + Sync + Sized + 'static {
    type Machine: CoordinatorMachine;

    /// Kafka's name for the topic.
    const TOPIC: &'static str;
    /// What this coordinator manages, for log lines.
    const SUBJECT: &'static str;
    /// The setting for the number of the topic's replicas.
    const REPLICATION_KEY: &'static str;

    /// The topic with Kafka's settings.
    fn new_topic(config: &BrokerConfig) -> NewInternalTopic;

    fn settings(
        config: &BrokerConfig,
        image: &MetadataImage,
    ) -> <Self::Machine as CoordinatorMachine>::Settings;

    /// Codec of the batches.
    fn compression(_config: &BrokerConfig) -> Compression {
        Compression::None
    }

    /// Time limit for a reply's records to be committed.
    fn commit_limit(config: &BrokerConfig) -> Duration;

    /// Sends another node a harmless request about `key`, to see whether it serves the key. Returns the response's error code, or
    /// `None` without a response.
    fn probe<E: Env>(
        connection: &Connection<E>,
        key: &Str,
    ) -> impl Future<Output = Option<i16>> + Send;

    /// The settings that the topic should have, if its present settings could delete records that are still needed.
    fn safe_settings(log: &LogConfig) -> Option<&'static str> {
        log.cleanup_policy.delete.then_some("cleanup.policy=compact")
    }

    /// Removes a shard's state of deleted topics. Called before the shard serves its first request, and by
    /// [`CoordinatorDriver::follow_deletions`]. `earlier` is the image of the last call.
    fn forget_deleted<E: Env>(
        _driver: &CoordinatorDriver<E, Self>,
        _live: &Arc<LiveShard<E, Self::Machine>>,
        _earlier: &MetadataImage,
    ) -> impl Future<Output = ()> + Send {
        async {}
    }
}

type ReplyOf<K> = <<K as CoordinatedTopic>::Machine as CoordinatorMachine>::Reply;
type CommandOf<K> = <<K as CoordinatedTopic>::Machine as CoordinatorMachine>::Command;
type LiveShardOf<E, K> = LiveShard<E, <K as CoordinatedTopic>::Machine>;
type EffectOf<E, K> = CommittedEffect<E, <K as CoordinatedTopic>::Machine>;

/// One coordinator of this node.
pub(crate) struct CoordinatorDriver<E: Env, K: CoordinatedTopic> {
    pub(super) env: E,
    data_dirs: DataDirs<E>,
    registry: Arc<PartitionRegistry<E>>,
    pub(super) metadata: Arc<MetadataDriver<E>>,
    channel: Arc<ControllerChannel<E>>,
    pub(super) config: ConfigCell,
    /// The shards. Each is loaded when this node becomes leader of its partition, or by the first request. A topic
    /// that was deleted and created again has new shards.
    shards: Mutex<Shards<E, K::Machine>>,
    remote_shards: RemoteShards,
    peers: Arc<BrokerConnections<E>>,
    /// Wakes the timer task, because there is an earlier deadline.
    timer: Notify,
    /// Time at which the timer task wakes, in monotonic milliseconds.
    sleeps_until: AtomicI64,
    /// For warnings about the topic: it cannot be created, or has a harmful setting.
    topic_warning: WarningPause,
    /// Receives the effects: work that follows a commit, such as writing transaction markers.
    ///
    /// The queue is unbounded on purpose. A shard has at most one pending effect for each transactional id, because the id accepts
    /// no other change until its markers are written, and the events of groups are consumed without waiting. A bound could only
    /// drop markers, or block the shard whose progress empties the queue.
    effects: mpsc::UnboundedSender<EffectOf<E, K>>,
    pub(super) stopped: watch::Sender<bool>,
}

impl<E: Env, K: CoordinatedTopic> CoordinatorDriver<E, K> {
    /// Creates a coordinator that serves nothing yet; see [`CoordinatorDriver::start`]. The caller carries out the
    /// effects that arrive at the returned receiver.
    pub(crate) fn new(
        handles: &NodeHandles<E>,
        registry: Arc<PartitionRegistry<E>>,
        metadata: Arc<MetadataDriver<E>>,
        channel: Arc<ControllerChannel<E>>,
        peers: Arc<BrokerConnections<E>>,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<EffectOf<E, K>>) {
        let NodeHandles { env, config, data_dirs, .. } = handles.clone();
        let (effects, committed) = mpsc::unbounded_channel();
        let driver = Arc::new(Self {
            env,
            data_dirs,
            registry,
            metadata,
            channel,
            config,
            shards: Mutex::default(),
            remote_shards: RemoteShards::default(),
            peers,
            timer: Notify::new(),
            sleeps_until: AtomicI64::new(i64::MAX),
            topic_warning: WarningPause::new(),
            effects,
            stopped: watch::Sender::new(false),
        });
        (driver, committed)
    }

    /// Starts the timers and loads all shards that this node leads, so that timeouts expire even if no request comes. Call it after
    /// the metadata is loaded.
    pub(crate) fn start(self: &Arc<Self>) -> Vec<Task> {
        let timers = self.env.spawn_lasting("coordinator timers", timer::run(Arc::clone(self)));
        let shards =
            self.env.spawn_lasting("coordinator shards", leadership::follow(Arc::clone(self)));
        vec![timers, shards]
    }

    /// Starts to remove the state of deleted topics.
    pub(crate) fn follow_deletions(self: &Arc<Self>) -> Task {
        self.env.spawn_lasting("coordinator topics", deletions::follow(Arc::clone(self)))
    }

    /// Whether all other live brokers serve the API of `R`. They must be asked, because an older release of Ottla cannot be
    /// recognized by its registration: it claims all features that were enabled in a cluster migrated from Kafka.
    pub(crate) async fn all_serve<R: Request>(&self, own_id: i32) -> bool {
        let image = self.metadata.image();
        let others: Vec<i32> =
            image.live_brokers().map(|broker| broker.id).filter(|id| *id != own_id).collect();
        let serves = |id| async move {
            self.peers
                .connection(id, 0)
                .await
                .is_some_and(|connection| connection.version_of::<R>().is_ok())
        };
        join_all(others.into_iter().map(serves)).await.into_iter().all(|serves| serves)
    }

    /// Answers all delayed requests with an error and rejects new ones.
    pub(crate) async fn stop(&self) {
        self.stopped.send_replace(true);
        for live in self.live_shards() {
            live.close().await;
        }
    }

    /// Sends a command to the shard of `key` and waits for the reply, however long the state machine delays it. Everything in the
    /// reply is committed.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        key: &Str,
        command: impl FnOnce(RequestToken) -> CommandOf<K>,
    ) -> Result<ReplyOf<K>, ErrorCode> {
        let live = self.shard_of(key).await?;
        self.ask_shard(&live, TransactionRule::Any, command).await
    }

    /// Sends a command to every shard that this node leads.
    pub(crate) async fn ask_all(
        self: &Arc<Self>,
        command: impl Fn(RequestToken) -> CommandOf<K>,
    ) -> Result<Vec<ReplyOf<K>>, ErrorCode> {
        let mut replies = Vec::new();
        for partition in self.led_partitions() {
            let asked = async {
                let live = self.shard_in_time(partition).await?;
                self.ask_shard(&live, TransactionRule::Any, &command).await
            };
            match asked.await {
                Ok(reply) => replies.push(reply),
                // Another node has become its leader, and answers for it.
                Err(ErrorCode::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(replies)
    }

    /// Gives a shard a command that has no reply.
    pub(crate) async fn tell(&self, live: &Arc<LiveShardOf<E, K>>, command: CommandOf<K>) {
        live.run(command).await;
        self.reschedule(live);
    }

    /// Returns the id of the node that coordinates each key, once that node can serve it. Creates the topic if needed.
    /// `own_id` is this node's id.
    pub(crate) async fn locate(
        self: &Arc<Self>,
        own_id: i32,
        keys: &[Str],
    ) -> Vec<Result<i32, ErrorCode>> {
        match keys {
            [] => Vec::new(),
            _ if self.is_stopped() => vec![Err(ErrorCode::CoordinatorNotAvailable); keys.len()],
            _ => locate::locate(self, own_id, keys).await,
        }
    }

    /// Creates the coordinator's topic if it does not exist.
    pub(crate) async fn ensure_topic(&self) -> Result<(), ErrorCode> {
        topic::ensure(self).await
    }

    /// The partition of the coordinator's topic that `key` belongs to. `None` if there is no topic yet.
    pub(crate) fn partition_of(&self, key: &str) -> Option<i32> {
        let image = self.metadata.image();
        let topic = image.topics.get(K::TOPIC)?;
        Some(hash::partition_of(key, topic.partitions.len()))
    }

    /// The shard of a partition of the coordinator's topic, once it is loaded.
    pub(crate) async fn shard_at(
        self: &Arc<Self>,
        index: i32,
    ) -> Result<Arc<LiveShardOf<E, K>>, ErrorCode> {
        self.shard_in_time(self.partition_at(index)?).await
    }

    /// Like [`CoordinatorDriver::shard_at`], but fails with COORDINATOR_LOAD_IN_PROGRESS instead of waiting.
    pub(crate) fn loaded_shard_at(
        self: &Arc<Self>,
        index: i32,
    ) -> Result<Arc<LiveShardOf<E, K>>, ErrorCode> {
        self.loaded_shard(&self.partition_at(index)?)
    }

    fn partition_at(&self, index: i32) -> Result<Arc<HostedPartition<E>>, ErrorCode> {
        if self.is_stopped() {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let here = self.registry.topic(&Str::from(K::TOPIC));
        let partition = here.and_then(|topic| topic.partition(index).cloned());
        partition.ok_or(ErrorCode::NotCoordinator)
    }

    /// Sends a command to a shard and waits for the reply. `transaction` is the rule for records that belong to a
    /// producer's transaction.
    pub(crate) async fn ask_shard(
        &self,
        live: &Arc<LiveShardOf<E, K>>,
        transaction: TransactionRule,
        command: impl FnOnce(RequestToken) -> CommandOf<K>,
    ) -> Result<ReplyOf<K>, ErrorCode> {
        self.ask_shard_with_end(live, transaction, command).await.map(|(reply, _)| reply)
    }

    /// Like [`CoordinatorDriver::ask_shard`], for a commit of offsets, which has an error of its own for its size (KAFKA-21583).
    pub(crate) async fn commit_in_shard(
        &self,
        live: &Arc<LiveShardOf<E, K>>,
        transaction: TransactionRule,
        command: impl FnOnce(RequestToken) -> CommandOf<K>,
    ) -> Result<ReplyOf<K>, ErrorCode> {
        self.send(live, transaction, command).await.map(|(reply, _)| reply)
    }

    /// Like [`CoordinatorDriver::ask_shard`], but also returns the shard's log end offset after the command's records.
    pub(crate) async fn ask_shard_with_end(
        &self,
        live: &Arc<LiveShardOf<E, K>>,
        transaction: TransactionRule,
        command: impl FnOnce(RequestToken) -> CommandOf<K>,
    ) -> Result<(ReplyOf<K>, i64), ErrorCode> {
        match self.send(live, transaction, command).await {
            Err(live_shard::TOO_LARGE) => Err(ErrorCode::UnknownServerError),
            answer => answer,
        }
    }

    async fn send(
        &self,
        live: &Arc<LiveShardOf<E, K>>,
        transaction: TransactionRule,
        command: impl FnOnce(RequestToken) -> CommandOf<K>,
    ) -> Result<(ReplyOf<K>, i64), ErrorCode> {
        let (answer, log_end) = live.ask(transaction, command).await;
        self.reschedule(live);
        // A shard that is unloaded drops the sender.
        Ok((answer.await.unwrap_or(Err(ErrorCode::NotCoordinator))?, log_end))
    }

    /// The shard of `key`, once it is loaded.
    pub(crate) async fn shard_of(
        self: &Arc<Self>,
        key: &str,
    ) -> Result<Arc<LiveShardOf<E, K>>, ErrorCode> {
        self.shard_at(self.partition_of(key).ok_or(ErrorCode::NotCoordinator)?).await
    }

    fn led_partitions(&self) -> Vec<Arc<HostedPartition<E>>> {
        let topic = self.registry.topic(&Str::from(K::TOPIC));
        let partitions = topic.iter().flat_map(|topic| topic.partitions());
        partitions.filter(|here| led_in(here).is_some()).cloned().collect()
    }

    pub(super) fn is_stopped(&self) -> bool {
        *self.stopped.borrow()
    }

    fn live_brokers(&self) -> usize {
        self.metadata.image().live_brokers().count()
    }

    /// Wakes the timer task if the shard has a deadline before the task's planned wake-up.
    fn reschedule(&self, live: &LiveShardOf<E, K>) {
        if live.deadline() < self.sleeps_until.load(Ordering::SeqCst) {
            self.timer.notify_one();
        }
    }
}
