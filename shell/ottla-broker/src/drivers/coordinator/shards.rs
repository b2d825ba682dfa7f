//! The shards of this node by partition. Each is loaded in a task of its own, so that loading goes on when the requests
//! that wait for it give up.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`. To *load* a
//! shard is to replay that partition's log.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::CoordinatorMachine;
use ottla_env::{Env, MonoTime};
use ottla_protocol::ErrorCode;
use ottla_replica_manager::{HostedPartition, PartitionKey};
use tokio::sync::watch;

use super::committed::led_in;
use super::live_shard::{LedPartition, LiveShard, ShardHandles};
use super::{CoordinatedTopic, CoordinatorDriver, LOAD_WAIT, LiveShardOf, load};

/// Shards by topic id and partition.
pub(super) type Shards<E, M> = BTreeMap<PartitionKey, Arc<ShardSlot<E, M>>>;

/// Pause between two checks whether a log is repaired, after its damage has made a load fail.
const REPAIR_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);

/// The outcome of loading a shard. After an error the shard is not loaded again in the same leader epoch, unless the cause was
/// missing or damaged records.
type LoadedShard<E, M> = Result<Arc<LiveShard<E, M>>, ErrorCode>;

/// A shard in one leader epoch of its partition.
pub(super) struct ShardSlot<E: Env, M: CoordinatorMachine> {
    epoch: i32,
    /// The time until which requests wait for the shard to be loaded.
    awaited_until: MonoTime,
    /// The partition with its current log. A move to another data directory creates a new one.
    partition: Arc<HostedPartition<E>>,
    /// `None` until the shard is loaded.
    loaded: watch::Sender<Option<LoadedShard<E, M>>>,
}

impl<E: Env, M: CoordinatorMachine> ShardSlot<E, M> {
    /// Whether this shard was created for this log of the partition and for this leader epoch.
    fn is_of(&self, partition: &Arc<HostedPartition<E>>, epoch: i32) -> bool {
        self.epoch == epoch && Arc::ptr_eq(&self.partition, partition)
    }

    fn live(&self) -> Option<Arc<LiveShard<E, M>>> {
        self.loaded.borrow().as_ref()?.clone().ok()
    }

    /// Waits until the shard is loaded.
    pub(super) async fn loaded(&self) -> LoadedShard<E, M> {
        if let Some(loaded) = &*self.loaded.borrow() {
            return loaded.clone();
        }
        let mut changes = self.loaded.subscribe();
        let loaded = changes.wait_for(Option::is_some).await;
        loaded.ok().and_then(|loaded| loaded.clone()).unwrap_or(Err(ErrorCode::NotCoordinator))
    }
}

impl<E: Env, K: CoordinatedTopic> CoordinatorDriver<E, K> {
    /// Returns the shard of a partition that this node leads, once it is loaded.
    pub(super) async fn shard_in_time(
        self: &Arc<Self>,
        partition: Arc<HostedPartition<E>>,
    ) -> Result<Arc<LiveShardOf<E, K>>, ErrorCode> {
        let slot = self.slot(&partition)?;
        // Usually the shard is loaded, and needs no timer.
        if let Some(live) = slot.live() {
            return Ok(live);
        }
        // The deadline belongs to the shard, not to the call. Otherwise the waits for the groups of one request would add up.
        let left = slot.awaited_until - self.env.now();
        let loading = self.env.timeout(left, slot.loaded()).await;
        let live = loading.unwrap_or(Err(ErrorCode::CoordinatorLoadInProgress))?;
        // This node may have lost the leadership while the shard was loading.
        let is_led = led_in(&partition) == Some(slot.epoch);
        if is_led { Ok(live) } else { Err(ErrorCode::NotCoordinator) }
    }

    /// Returns the shard of a partition that this node leads, if it is loaded. Otherwise begins to load it.
    pub(super) fn loaded_shard(
        self: &Arc<Self>,
        partition: &Arc<HostedPartition<E>>,
    ) -> Result<Arc<LiveShardOf<E, K>>, ErrorCode> {
        self.slot(partition)?.live().ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    /// Returns the shard for the partition's current leader epoch. Begins to load it if it is new, and unloads that of
    /// an older epoch.
    pub(super) fn slot(
        self: &Arc<Self>,
        partition: &Arc<HostedPartition<E>>,
    ) -> Result<Arc<ShardSlot<E, K::Machine>>, ErrorCode> {
        let epoch = led_in(partition).ok_or(ErrorCode::NotCoordinator)?;
        let key = (partition.topic_id(), partition.index());
        let mut shards = self.shards.lock();
        if let Some(known) = shards.get(&key) {
            if known.is_of(partition, epoch) {
                return Ok(Arc::clone(known));
            }
            if known.epoch > epoch {
                return Err(ErrorCode::NotCoordinator);
            }
        }
        // A move between data directories may have replaced the log since the caller looked it up. A shard for the old log must not
        // evict the shard of the new log.
        if !self.registry.is_current(partition) {
            return Err(ErrorCode::NotCoordinator);
        }
        let partition = Arc::clone(partition);
        let awaited_until = self.env.now() + LOAD_WAIT;
        let loaded = watch::Sender::new(None);
        let slot = Arc::new(ShardSlot { epoch, awaited_until, partition, loaded });
        if let Some(old) = shards.insert(key, Arc::clone(&slot)) {
            self.unload(&old);
        }
        let driver = Arc::clone(self);
        let loading = Arc::clone(&slot);
        self.env.spawn("coordinator load", async move { driver.load(key, &loading).await });
        Ok(slot)
    }

    async fn load(self: &Arc<Self>, key: PartitionKey, slot: &Arc<ShardSlot<E, K::Machine>>) {
        let loaded = loop {
            if let Some(loaded) = self.load_live(slot).await {
                break loaded;
            }
        };
        let awaits_records = loaded.is_err() && slot.partition.log.awaits_records();
        self.publish(key, slot, loaded);
        if awaits_records {
            self.load_again_when_whole(key, slot).await;
        }
    }

    /// Loads the shard again once its log is complete. A repair or the operator may fix a failed load within the same leader epoch.
    async fn load_again_when_whole(
        self: &Arc<Self>,
        key: PartitionKey,
        slot: &Arc<ShardSlot<E, K::Machine>>,
    ) {
        let is_current = |shards: &Shards<E, K::Machine>| {
            shards.get(&key).is_some_and(|current| Arc::ptr_eq(current, slot))
        };
        while slot.partition.log.awaits_records() {
            if self.is_stopped() || !is_current(&self.shards.lock()) {
                return;
            }
            self.env.sleep(REPAIR_PAUSE).await;
        }
        let mut shards = self.shards.lock();
        if is_current(&shards) {
            shards.remove(&key);
            drop(shards);
            let _not_led = self.slot(&slot.partition);
        }
    }

    fn publish(
        self: &Arc<Self>,
        key: PartitionKey,
        slot: &Arc<ShardSlot<E, K::Machine>>,
        loaded: LoadedShard<E, K::Machine>,
    ) {
        let shards = self.shards.lock();
        // The shard may have been unloaded meanwhile.
        let is_current = shards.get(&key).is_some_and(|current| Arc::ptr_eq(current, slot));
        if !is_current {
            if let Ok(live) = loaded {
                self.close(live);
            }
            slot.loaded.send_replace(Some(Err(ErrorCode::NotCoordinator)));
            return;
        }
        if let Ok(live) = &loaded {
            self.reschedule(live);
        }
        slot.loaded.send_replace(Some(loaded));
        drop(shards);
        self.timer.notify_one();
    }

    /// `None` if the load must be repeated.
    async fn load_live(
        self: &Arc<Self>,
        slot: &ShardSlot<E, K::Machine>,
    ) -> Option<LoadedShard<E, K::Machine>> {
        let config = self.config.get();
        let settings = K::settings(&config, &self.metadata.image());
        let partition = Arc::clone(&slot.partition);
        let epoch = slot.epoch;
        let index = partition.index();
        if let Some(safe) = K::safe_settings(&partition.log.config())
            && self.topic_warning.is_over(&self.env)
        {
            tracing::warn!(
                "the cleanup of {} removes records that are in use, so {} may lose their state; give \
                 the topic {safe}",
                K::TOPIC,
                K::SUBJECT
            );
        }
        let commit_limit = K::commit_limit(&config);
        let compression = K::compression(&config);
        let led = LedPartition { partition, epoch, commit_limit, compression };
        let world = ShardHandles {
            env: self.env.clone(),
            data_dirs: self.data_dirs.clone(),
            effects: self.effects.clone(),
            stopped: self.stopped.subscribe(),
        };
        let is_needed = || !self.is_stopped() && led_in(&slot.partition) == Some(epoch);
        let log_start = slot.partition.log.offsets().local_log_start_offset.get();
        let log = &slot.partition.log;
        // With one replica nothing can restore damaged records, and an older committed offset only makes consumers read records
        // again. `ottla cluster health` reports the damage meanwhile.
        let skips_damage = K::TOPIC == "__consumer_offsets" && !log.is_replicated();
        let repairs = log.repairs_in_directory();
        let loaded = load::load(world, led, settings, skips_damage, is_needed).await;
        // Retry if the shard of the previous epoch has deleted records during the load, or if the damage is already repaired.
        if loaded.is_err()
            && (log.offsets().local_log_start_offset.get() > log_start
                || log.repairs_in_directory() > repairs)
        {
            return None;
        }
        let live = loaded.map_err(|error| {
            tracing::error!(
                %error, partition = index,
                "cannot load the {} of a partition of {}; they have no coordinator until its log is \
                 whole or the partition gets a new leader",
                K::SUBJECT, K::TOPIC
            );
            ErrorCode::CoordinatorNotAvailable
        });
        if let Ok(live) = &live {
            K::forget_deleted(self, live, &self.metadata.image()).await;
        }
        Some(live)
    }

    /// Unloads shards whose partition has another leader, a newer epoch or another log.
    pub(super) fn unload_lost(&self) {
        self.shards.lock().retain(|_, slot| {
            let is_led = self.registry.is_current(&slot.partition)
                && led_in(&slot.partition) == Some(slot.epoch);
            if !is_led {
                self.unload(slot);
            }
            is_led
        });
    }

    fn unload(&self, slot: &ShardSlot<E, K::Machine>) {
        // A shard that is still loading is closed when its load ends.
        if let Some(live) = slot.live() {
            self.close(live);
        }
    }

    /// Closes a shard in a task of its own, because a shard whose disk does not answer would delay the others.
    fn close(&self, live: Arc<LiveShardOf<E, K>>) {
        self.env.spawn("coordinator unload", async move { live.close().await });
    }

    /// A partition that this node leads and whose shard nobody has begun to load.
    pub(super) fn next_unloaded(&self) -> Option<Arc<HostedPartition<E>>> {
        if self.is_stopped() {
            return None;
        }
        let led = self.led_partitions();
        let shards = self.shards.lock();
        let is_known = |partition: &Arc<HostedPartition<E>>| {
            let slot = shards.get(&(partition.topic_id(), partition.index()));
            let epoch = led_in(partition);
            slot.is_some_and(|slot| epoch.is_none_or(|epoch| slot.is_of(partition, epoch)))
        };
        led.into_iter().find(|partition| !is_known(partition))
    }

    /// The partitions that this node leads and could not load.
    pub(crate) fn failed_shards(&self) -> Vec<String> {
        let shards = self.shards.lock();
        let failed = shards.values().filter(|slot| matches!(*slot.loaded.borrow(), Some(Err(_))));
        failed.map(|slot| format!("{}-{}", K::TOPIC, slot.partition.index())).collect()
    }

    /// All loaded shards.
    pub(crate) fn live_shards(&self) -> Vec<Arc<LiveShardOf<E, K>>> {
        self.shards.lock().values().filter_map(|slot| slot.live()).collect()
    }
}
