//! Moves replicas between the data directories of this node (AlterReplicaLogDirs, KIP-113). A copy in the new
//! directory follows the replica as a follower follows its leader. When the copy has caught up, the node reports the
//! new directory to the controller (KIP-858). Once the metadata says so, the replica takes no appends while the rest
//! is copied, and the copy replaces it.
//!
//! One task does all moves, within `replica.alter.log.dirs.io.max.bytes.per.second`. The log cleaner skips a replica while it is
//! being copied.
//!
//! After a restart, each copy is compared with its original before it goes on. Offsets and epochs do not show whether the
//! original has been compacted since, or has lost its last records and got others.
//!
//! Here the *original* is the replica's current log, the *copy* is what Kafka calls the future replica, and the *swap* is the
//! moment at which the copy replaces the original.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, Task};
use ottla_log::{
    CleaningHold, DataDirs, LivelockDetector, LogError, Offsets, PartitionLog, WalPositions,
    WorkPiece,
};
use ottla_plant::{Plant, planted};
use ottla_replica::Throttle;
use tokio::sync::Notify;

use super::replica::ReplicaDriver;
use crate::host::{HostCluster, ReplicaHandles};
use crate::identity::SharedConfig;
use crate::partition::registry::{HostedPartition, PartitionRegistry, Replaced};
use crate::partition::replica_context::PartitionKey;

mod follow;

use follow::CopyStep;

/// Pause before the next attempt if no copy can make progress.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How long a move pauses when it is stuck. The pause is long because each attempt writes a line to the node's log.
const STUCK_PAUSE_MS: i64 = 60_000;
/// Limit for the copy steps while appends to the replica are blocked. If they are not enough, the swap is tried again later.
const SWAP_STEPS: usize = 128;
/// Limit for the sync of the copy while appends are blocked, so that a new disk that hangs does not stop the partition.
const SWAP_SYNC_MAX: Duration = Duration::from_secs(5);

/// Bytes to copy in a step: what the throttle allows in a fraction of a second, within these limits. Appends to the new
/// directory wait for a whole step.
const READ_MAX: usize = 512 << 10;
const READ_MIN: usize = 16 << 10;
const STEPS_A_SECOND: i64 = 8;

/// The task that moves replicas.
pub struct MoveDriver<E: Env> {
    env: E,
    data_dirs: DataDirs<E>,
    registry: Arc<PartitionRegistry<E>>,
    replica: Arc<ReplicaDriver<E>>,
    cluster: Arc<dyn HostCluster<E>>,
    config: SharedConfig,
    begun: Notify,
}

#[derive(Default)]
struct MoveThrottle {
    bytes: Throttle,
    /// The last value of `ottla.move.throttled.rate` while moves were running. The controller does not know of moves between disks,
    /// and removes the key without regard to them. So the rate holds here until the last copy is done.
    rate: Option<i64>,
}

/// A copy that is being made.
struct CopyInProgress<E: Env> {
    copy: Arc<HostedPartition<E>>,
    /// Keeps the log cleaner from compacting the original while it is being copied.
    hold: Option<CleaningHold<E>>,
    /// The first offset of the copy that must still be compared with the original. The records from here on were not copied while
    /// `hold` paused the cleaner, so they may differ.
    uncompared: Option<i64>,
    /// No step begins before this time.
    resumes_ms: i64,
    livelock: LivelockDetector<CopyPosition>,
}

/// The progress of a move: the original's leader epoch, the copy's offsets, the copy's last epoch, and the copy's first offset that
/// is not yet compared.
type CopyPosition = (i32, Offsets, Option<i32>, Option<i64>);

impl<E: Env> CopyInProgress<E> {
    /// Pauses the log cleaner for the original. Returns whether the cleaner has finished changing that log.
    fn hold_still(&mut self, original: &Arc<PartitionLog<E>>) -> bool {
        if !self.hold.as_ref().is_some_and(|hold| hold.is_of(original)) {
            (self.hold, self.uncompared) = (Some(original.hold_cleaning()), Some(0));
        }
        self.hold.as_ref().is_some_and(CleaningHold::is_cleaner_idle)
    }
}

impl<E: Env> MoveDriver<E> {
    pub fn new(
        handles: &ReplicaHandles<E>,
        registry: Arc<PartitionRegistry<E>>,
        replica: Arc<ReplicaDriver<E>>,
        cluster: Arc<dyn HostCluster<E>>,
    ) -> Arc<Self> {
        let ReplicaHandles { env, config, data_dirs, .. } = handles.clone();
        let begun = Notify::new();
        Arc::new(Self { env, data_dirs, registry, replica, cluster, config, begun })
    }

    /// Wakes the task after a move was requested or cancelled.
    pub fn tell(&self) {
        self.begun.notify_one();
    }

    /// Runs until it is aborted.
    pub fn start(self: &Arc<Self>) -> Task {
        self.env.spawn_lasting("moves", Arc::clone(self).run())
    }

    async fn run(self: Arc<Self>) {
        let mut throttle = MoveThrottle::default();
        let mut copies_in_progress = BTreeMap::new();
        loop {
            self.update_copies(&mut copies_in_progress);
            if copies_in_progress.is_empty() {
                throttle.rate = None;
                self.begun.notified().await;
                continue;
            }
            let rate = self.config.get().ottla.move_throttled_rate;
            if rate != i64::MAX {
                throttle.rate = Some(rate);
            }
            let mut has_moved = false;
            for (key, progress) in &mut copies_in_progress {
                has_moved |= self.step(*key, progress, &mut throttle).await;
            }
            if !has_moved {
                let _woken = self.env.timeout(RETRY_PAUSE, self.begun.notified()).await;
            }
        }
    }

    /// Updates the list of copies from the data directories.
    fn update_copies(&self, copies_in_progress: &mut BTreeMap<PartitionKey, CopyInProgress<E>>) {
        let copies = self.data_dirs.copies();
        let key = |log: &PartitionLog<E>| (log.id().topic_id, log.id().partition);
        let is_there =
            |known: &HostedPartition<E>| copies.iter().any(|copy| Arc::ptr_eq(copy, &known.log));
        copies_in_progress.retain(|_, known| is_there(&known.copy));
        for copy in &copies {
            let known = copies_in_progress.entry(key(copy));
            known.or_insert_with(|| CopyInProgress {
                copy: self.registry.host_copy(Arc::clone(copy)),
                hold: None,
                uncompared: None,
                resumes_ms: i64::MIN,
                livelock: LivelockDetector::new(),
            });
        }
        for moving in self.registry.moving() {
            if !copies_in_progress.contains_key(&moving) {
                self.registry.cancel_move(moving);
            }
        }
    }

    /// Does one step of a move. Returns whether the next may follow at once.
    async fn step(
        &self,
        key: PartitionKey,
        progress: &mut CopyInProgress<E>,
        throttle: &mut MoveThrottle,
    ) -> bool {
        let copy = &Arc::clone(&progress.copy);
        let topic = self.registry.topic_by_id(key.0);
        let Some(original) = topic.as_ref().and_then(|topic| topic.partition(key.1)) else {
            return false;
        };
        if original.log.is_offline() || copy.log.is_offline() {
            progress.hold = None;
            // Cancel the move. The metadata may already name the copy's directory, so the controller must be told where the replica
            // really is.
            self.registry.cancel_move(key);
            return false;
        }
        // Wait while the original has a gap (offsets whose files are missing) that it must still fetch. The copy would not know of
        // the gap, and could join the ISR without those records.
        if original.log.missing().is_some() && !planted(Plant::MoveHidesGap) {
            progress.livelock.reset();
            return false;
        }
        let now_ms = self.registry.node_wide().now_ms();
        if !progress.hold_still(&original.log) || now_ms < progress.resumes_ms {
            return false;
        }
        let config = self.config.get();
        let rate = config.replication.replica_alter_log_dirs_io_max_bytes_per_second;
        let rate = rate.min(throttle.rate.unwrap_or(i64::MAX));
        if throttle.bytes.wait_ms(rate, now_ms).is_some() {
            return false;
        }
        let bytes = usize::try_from(rate / STEPS_A_SECOND).unwrap_or(usize::MAX);
        let began = self.env.now();
        let bytes = bytes.clamp(READ_MIN, READ_MAX);
        let step = match progress.uncompared {
            Some(from) => self.compare(&original.log, progress, from, bytes).await,
            None => self.follow(original, copy, bytes).await,
        };
        match step {
            CopyStep::Copied(bytes) => {
                throttle.bytes.pass(bytes);
                let piece = WorkPiece { began, bytes: bytes as u64 };
                original.log.give_way_with(&copy.log, piece).await;
                let position = (
                    original.leader_epoch(),
                    copy.log.offsets(),
                    copy.log.leader_epoch(),
                    progress.uncompared,
                );
                progress
                    .livelock
                    .note(&self.env, position, || format!("the move of {}", copy.log.id()))
            }
            CopyStep::Waits => {
                progress.livelock.reset();
                false
            }
            CopyStep::Stuck => {
                progress.resumes_ms = now_ms + STUCK_PAUSE_MS;
                progress.livelock.reset();
                false
            }
            CopyStep::HasAll => {
                progress.livelock.reset();
                self.registry.begin_swap(key, copy.log.directory_id());
                self.is_in_metadata(key, copy) && self.swap(original, progress).await
            }
        }
    }

    /// Compares about `max_bytes` of the copy with its original.
    async fn compare(
        &self,
        original: &Arc<PartitionLog<E>>,
        progress: &mut CopyInProgress<E>,
        from: i64,
        max_bytes: usize,
    ) -> CopyStep {
        let copy = Arc::clone(&progress.copy.log);
        let original = Arc::clone(original);
        let compared = self
            .env
            .run_blocking(move || copy.truncate_to_common_prefix(&original, from, max_bytes));
        let next = match compared.await {
            Ok(Ok(next)) => next,
            Ok(Err(error @ LogError::Refused { .. })) => {
                let partition = progress.copy.log.id();
                tracing::warn!(%partition, %error, "the copy in the new data directory differs from the replica; retrying");
                return CopyStep::Stuck;
            }
            _ => return CopyStep::Waits,
        };
        progress.uncompared = next;
        CopyStep::Copied(next.map_or(0, |_| max_bytes))
    }

    /// Whether the metadata says that the replica is in its new directory. Always true if `metadata.version` is below 3.7, which
    /// records no directories.
    fn is_in_metadata(&self, key: PartitionKey, copy: &HostedPartition<E>) -> bool {
        let image = self.cluster.image();
        let me = self.registry.node_wide().node_id();
        let state = image.topics.partition(key.0, key.1);
        let recorded = state.and_then(|state| state.directory(me));
        !image.features.has_directories() || recorded == Some(copy.log.directory_id())
    }

    /// Replaces the replica by its copy, if that has all records. Returns whether the next step may follow at once.
    async fn swap(
        &self,
        original: &Arc<HostedPartition<E>>,
        CopyInProgress { copy, hold, .. }: &CopyInProgress<E>,
    ) -> bool {
        // This leaves little for the sync during which appends wait.
        if !self.sync(copy).await {
            return false;
        }
        let before = original.log.freeze();
        if !hold.as_ref().is_some_and(|hold| hold.is_of(&original.log)) {
            original.log.unfreeze(before);
            return false;
        }
        let steps = if planted(Plant::CopyTakesOverBehind) { 0 } else { SWAP_STEPS };
        for _ in 0..steps {
            match self.follow(original, copy, READ_MAX).await {
                CopyStep::Copied(_) => {}
                CopyStep::HasAll | CopyStep::Stuck => break,
                CopyStep::Waits => self.env.sleep(Duration::from_millis(1)).await,
            }
        }
        if self.env.timeout(SWAP_SYNC_MAX, self.sync(copy)).await != Ok(true) {
            original.log.unfreeze(before);
            return false;
        }
        let replaced = self.registry.replace(original, copy);
        let Replaced { partition: moved, lsn } = match replaced {
            Ok(Some(replaced)) => replaced,
            Ok(None) => {
                original.log.unfreeze(before);
                return false;
            }
            Err(LogError::Busy) => {
                original.log.unfreeze(before);
                self.data_dirs.wait_for_space().await;
                return true;
            }
            Err(error) if copy.log.is_copy() => {
                // The move was cancelled, or the new directory failed before the swap.
                let partition = original.log.id();
                tracing::info!(
                    %partition, %error,
                    "the replica stays in its data directory, because its copy was cancelled or is \
                     offline"
                );
                original.log.unfreeze(before);
                return false;
            }
            Err(error) => {
                let partition = original.log.id();
                tracing::error!(
                    %partition, %error,
                    "the replica is offline: its new data directory failed during the move"
                );
                original.close(ottla_protocol::ErrorCode::KafkaStorageError);
                return false;
            }
        };
        let partition = moved.log.id();
        let directory = moved.log.directory_id();
        tracing::info!(%partition, %directory, "moved the replica to another data directory");
        self.replica.refetch(&moved);
        if planted(Plant::MovedLogGoesEarly) {
            self.delete(original).await;
            return true;
        }
        let mut mark = WalPositions::default();
        mark.raise(moved.log.dir_index(), lsn);
        self.data_dirs.commit().await;
        if self.data_dirs.wait_durable(&mark).await.is_ok() && self.sync(&moved).await {
            self.delete(original).await;
        }
        true
    }

    /// Syncs a copy in `flush=none`, and returns whether that succeeded. Otherwise a power cut after the swap would lose records
    /// that the original had synced long ago.
    async fn sync(&self, copy: &HostedPartition<E>) -> bool {
        let mut mark = WalPositions::default();
        mark.raise_sync_round(copy.log.dir_index(), copy.log.request_sync());
        self.data_dirs.wait_durable(&mark).await.is_ok()
    }

    /// Deletes the original log after the swap. If that fails, the next start deletes it.
    async fn delete(&self, original: &HostedPartition<E>) {
        loop {
            match self.data_dirs.delete_replaced(&original.log) {
                Err(LogError::Busy) => self.data_dirs.wait_for_space().await,
                Err(error) => {
                    let partition = original.log.id();
                    tracing::warn!(
                        %partition, %error,
                        "cannot delete the replica's files in its old data directory; the next \
                         start deletes them"
                    );
                    return;
                }
                Ok(()) => return,
            }
        }
    }
}
