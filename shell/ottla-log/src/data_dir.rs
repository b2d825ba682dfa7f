//! One data directory. Opening it reads only the checkpoint and the write-ahead log. The files of a partition are
//! opened when they are needed.
//!
//! The *checkpoint* is the file with the state of all logs of a data directory. An entry is *staged* once it is in the buffers of
//! the write-ahead log, which is before it is written. A *position* (LSN) is a byte offset in the write-ahead log. A *copy* is
//! Kafka's future replica: the log that a move between data directories builds in the target directory. To *set aside* records is
//! to move them to a `-stray` folder instead of deleting them.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Disk, Env, Task};
use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_repair::manifest::DirManifest;
use parking_lot::Mutex;

use self::topic_names::TopicNames;
use crate::config::LogConfig;
use crate::error::DiskError;
use crate::fault::{Failed, LogError, OpenError};
use crate::kafka_dir::meta_properties::MetaProperties;
use crate::migration;
use crate::options::{DataDirOptions, FlushMode, TopicIdPartition};
use crate::partition::PartitionLog;
use crate::registry::LogRegistry;
use crate::upkeep::flusher::{Flusher, expire_producers, run_retention};
use crate::upkeep::removal::remove_leftovers;
use crate::upkeep::syncer::LogSyncer;
use crate::volume::Volume;
use crate::write::checkpoint::{CopyState, encode_name};
use crate::write::sync_requests::SyncProgress;
use crate::write::wal::WalEpochId;

mod candidate;
mod identity;
mod opening;
mod removing;
mod repairing;
mod tier_claims;
mod topic_names;

pub(crate) use identity::check_owner;
pub use identity::{damaged_identity, random_id, read_identity, restore_identity, write_identity};
pub(crate) use opening::PlannedDir;

/// Pause after a sync that failed with a transient error, such as a full disk.
const SYNC_PAUSE: Duration = Duration::from_millis(200);

/// Result of a recovery.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecoveryReport {
    /// The name of the `RecoveryCase`, for example `Clean` or `Replay`.
    pub case: String,
    pub partitions: usize,
    pub replayed_entries: u64,
    pub replayed_bytes: u64,
    /// Number of WAL groups that were dropped because a power cut destroyed an earlier write (`flush=none`).
    pub lost_groups: usize,
}

/// An open data directory. Cheap to clone.
pub struct DataDir<E: Env> {
    inner: Arc<DataDirInner<E>>,
}

impl<E: Env> Clone for DataDir<E> {
    fn clone(&self) -> DataDir<E> {
        DataDir { inner: self.inner.clone() }
    }
}

struct DataDirInner<E: Env> {
    volume: Arc<Volume<E>>,
    registry: Arc<LogRegistry<E>>,
    identity: MetaProperties,
    directory_id: Uuid,
    /// Topics of all partitions. Creations and deletions hold this lock, so that they run one by one.
    names: Mutex<TopicNames>,
    tasks: Mutex<Vec<Task>>,
    lock: Mutex<Option<<E::Disk as Disk>::Lock>>,
}

impl<E: Env> Drop for DataDirInner<E> {
    /// Stops the background loops without a checkpoint. The next start replays the write-ahead log.
    fn drop(&mut self) {
        self.volume.wal.abandon();
    }
}

impl<E: Env> DataDir<E> {
    /// Opens a directory, recovers it after a crash, and starts the background loops.
    ///
    /// # Errors
    /// If another process uses the directory, it belongs to another node, or it has lost acknowledged records.
    pub fn open(
        env: E,
        options: DataDirOptions,
    ) -> Result<(DataDir<E>, RecoveryReport), OpenError> {
        let (dir, report, _traces) = PlannedDir::new(env, options)?.open(&[])?;
        Ok((dir, report))
    }

    fn start(
        volume: Arc<Volume<E>>,
        registry: Arc<LogRegistry<E>>,
        identity: MetaProperties,
        epoch_id: WalEpochId,
        lock: <E::Disk as Disk>::Lock,
    ) -> DataDir<E> {
        let mut tasks = Vec::new();
        let writer = run_needed(&volume, "ottla-wal", volume.wal.clone().run_writer());
        tasks.push(volume.env.spawn_dedicated("ottla-wal", writer));
        let flusher = Flusher::new(volume.clone(), registry.clone(), epoch_id);
        let flusher = run_needed(&volume, "ottla-flusher", flusher.run());
        tasks.push(volume.env.spawn_dedicated("ottla-flusher", flusher));
        if volume.options.flush == FlushMode::None {
            let syncer = || LogSyncer { volume: volume.clone(), registry: registry.clone() };
            let rounds = run_needed(&volume, "ottla-sync", syncer().run_rounds());
            tasks.push(volume.env.spawn_dedicated("ottla-sync", rounds));
            let timers = run_needed(&volume, "ottla-sync-ms", syncer().run_timers());
            tasks.push(volume.env.spawn_dedicated("ottla-sync-ms", timers));
        }
        remove_leftovers(&volume);
        let mut names = TopicNames::default();
        registry.all().iter().for_each(|partition| names.add(partition.id()));
        let names = Mutex::new(names);
        let tasks = Mutex::new(tasks);
        let lock = Mutex::new(Some(lock));
        let directory_id = epoch_id.directory;
        let inner = DataDirInner { volume, registry, identity, directory_id, names, tasks, lock };
        DataDir { inner: Arc::new(inner) }
    }

    pub(crate) fn env(&self) -> &E {
        &self.inner.volume.env
    }

    pub(crate) fn options(&self) -> &DataDirOptions {
        &self.inner.volume.options
    }

    pub(crate) fn manifest(&self) -> Arc<DirManifest> {
        self.inner.volume.manifest.current()
    }

    /// Changes the manifest durably, unless the directory is closed or offline. Blocks.
    pub(crate) fn update_manifest(
        &self,
        change: impl FnOnce(&mut DirManifest),
    ) -> Result<(), DiskError> {
        self.while_open(|| self.inner.volume.manifest.update(self.env().disk(), change))
    }

    /// Whether [`DataDir::close`] has completed: all entries are in synced segments, and a checkpoint covers them.
    pub(crate) fn is_closed_in_order(&self) -> bool {
        let wal = &self.inner.volume.wal;
        wal.check().is_ok() && wal.is_sealed() && wal.checkpointed_lsn() >= wal.next_lsn()
    }

    /// Whether the directory was migrated from Apache Kafka, and the operator has not run `ottla storage stay` to make that final.
    /// Until then, each clean shutdown converts the directory back, so that Kafka can start on it.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub fn is_on_trial(&self) -> Result<bool, DiskError> {
        Ok(self.inner.volume.options.expects_kafka
            && migration::is_on_trial(self.env().disk(), self.path(), &self.manifest())?)
    }

    /// The cluster that the directory belongs to.
    pub fn cluster_id(&self) -> &str {
        &self.inner.identity.cluster_id
    }

    /// The id of the directory.
    pub fn directory_id(&self) -> Uuid {
        self.inner.directory_id
    }

    /// The node that the directory belongs to.
    pub fn node_id(&self) -> i32 {
        self.inner.identity.node_id
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        self.inner.volume.path()
    }

    /// Creates a partition. If it exists, sets its configuration. Touches no file: the first flush makes the folder.
    ///
    /// # Errors
    /// If another topic of the same name has this partition here, or the directory is offline.
    pub fn create_partition(
        &self,
        id: &TopicIdPartition,
        config: impl Into<Arc<LogConfig>>,
    ) -> Result<Arc<PartitionLog<E>>, LogError> {
        self.create(id, config.into(), CopyState::default())
    }

    /// Creates a future replica for a move between directories: a copy that fetches from the log `of` and later replaces it. If the
    /// copy exists, returns it.
    ///
    /// # Errors
    /// The errors of [`DataDir::create_partition`].
    pub(crate) fn create_copy(
        &self,
        of: &PartitionLog<E>,
    ) -> Result<Arc<PartitionLog<E>>, LogError> {
        self.create(of.id(), of.config(), of.copying().next())
    }

    fn create(
        &self,
        id: &TopicIdPartition,
        config: Arc<LogConfig>,
        copying: CopyState,
    ) -> Result<Arc<PartitionLog<E>>, LogError> {
        let mut names = self.inner.names.lock();
        if let Some(partition) = self.any(id.topic_id, id.partition) {
            if partition.is_copy() != copying.is_copy {
                let found = if copying.is_copy { "the replica" } else { "a copy" };
                let message = format!("the log directory already has {found} of {id}");
                return Err(LogError::Refused { code: ErrorCode::KafkaStorageError, message });
            }
            partition.set_config(config);
            return Ok(partition);
        }
        let others = names.topics(&id.topic).iter().map(|topic| topic.id);
        if let Some(other) =
            others.into_iter().find(|other| self.any(*other, id.partition).is_some())
        {
            let message =
                format!("{id} still exists as topic {other}; retry once that topic is deleted");
            return Err(LogError::Refused { code: ErrorCode::InconsistentTopicId, message });
        }
        let encoded = encode_name(id, config.segment_bytes);
        let number = self.inner.registry.take_number();
        let topic = names.shared(&id.topic);
        let id = TopicIdPartition { topic, ..id.clone() };
        let partition =
            PartitionLog::new(id.clone(), number, self.inner.volume.clone(), config.clone());
        let write = |partition: &Arc<PartitionLog<E>>| partition.announce(&encoded, copying);
        self.inner.registry.announce(partition.clone(), write)?;
        names.add(&id);
        partition.set_config(config);
        Ok(partition)
    }

    /// The log of a partition. `None` if the directory only has a copy (Kafka's future replica).
    pub fn partition(&self, topic_id: Uuid, partition: i32) -> Option<Arc<PartitionLog<E>>> {
        self.any(topic_id, partition).filter(|found| !found.is_copy())
    }

    /// The copy (Kafka's future replica) of a partition that is being moved here from another directory.
    pub fn copy(&self, topic_id: Uuid, partition: i32) -> Option<Arc<PartitionLog<E>>> {
        self.any(topic_id, partition).filter(|found| found.is_copy())
    }

    fn any(&self, topic_id: Uuid, partition: i32) -> Option<Arc<PartitionLog<E>>> {
        self.inner.registry.by_id(topic_id, partition)
    }

    /// Whether this directory has a log of this partition for any topic with this name, including a deleted one.
    pub fn holds(&self, topic: &str, partition: i32) -> bool {
        let names = self.inner.names.lock();
        names.topics(topic).iter().any(|known| self.partition(known.id, partition).is_some())
    }

    /// The topic id of the copy (future replica) with this topic name and partition. The id may belong to a deleted topic.
    pub(crate) fn copy_named(&self, topic: &str, partition: i32) -> Option<Uuid> {
        let names = self.inner.names.lock();
        names
            .topics(topic)
            .iter()
            .map(|known| known.id)
            .find(|id| self.copy(*id, partition).is_some())
    }

    /// The log that has this number in the directory; see [`PartitionLog::number`].
    pub fn by_number(&self, number: u64) -> Option<Arc<PartitionLog<E>>> {
        self.inner.registry.by_number(number)
    }

    /// Compacted logs that have changed since the last call in a way that matters to the cleaner.
    pub fn take_changed(&self) -> Vec<Arc<PartitionLog<E>>> {
        let changed = std::mem::take(&mut *self.inner.volume.cleaner.changed.lock());
        changed.into_iter().filter_map(|number| self.inner.registry.by_number(number)).collect()
    }

    /// The logs for which [`PartitionLog::trim`] is due.
    pub fn logs_to_trim(&self) -> Vec<Arc<PartitionLog<E>>> {
        let trims = &self.inner.volume.cleaner.trims;
        let planned = Vec::from_iter(trims.lock().keys().copied());
        let logs = planned.into_iter().filter_map(|number| {
            let log = self.inner.registry.by_number(number);
            if log.is_none() {
                trims.lock().remove(&number);
            }
            log
        });
        logs.filter(|log| log.is_trim_due()).collect()
    }

    /// Number of logs, including copies for moves between directories.
    pub fn partitions_count(&self) -> usize {
        self.inner.registry.count()
    }

    /// All partitions, except copies for moves between directories, in the order of their creation.
    pub fn partitions(&self) -> Vec<Arc<PartitionLog<E>>> {
        let mut all = self.inner.registry.all();
        all.retain(|partition| !partition.is_copy());
        all
    }

    /// All copies (Kafka's future replicas) of partitions that are being moved here from another directory.
    pub fn copies(&self) -> Vec<Arc<PartitionLog<E>>> {
        let mut all = self.inner.registry.all();
        all.retain(|partition| partition.is_copy());
        all
    }

    /// Waits until all entries below `lsn` are durable. In `flush=none` that means written to the page cache.
    ///
    /// # Errors
    /// If the directory goes offline first.
    pub async fn wait_durable(&self, lsn: u64) -> Result<(), Failed> {
        if planted(Plant::AckBeforeDurable) {
            return Ok(());
        }
        self.inner.volume.wal.wait_durable(lsn).await
    }

    /// Waits for space, for an append whose directory is unknown. Such a wait makes the flusher begin a pass, and a flood is held
    /// back a hundred times a second. So if another directory `has_held_back` an append, this one gives it time to catch up first.
    pub(crate) async fn wait_for_space_among(&self, has_held_back: bool) {
        const CATCH_UP_TIME: Duration = Duration::from_millis(100);
        if has_held_back && !self.has_held_back() {
            self.inner.volume.env.sleep(CATCH_UP_TIME).await;
        }
        self.wait_for_space().await;
    }

    pub(crate) fn has_held_back(&self) -> bool {
        self.inner.volume.wal.has_held_back()
    }

    /// Waits for a round of the syncs of `flush.messages`; see [`crate::Appended::sync_round`].
    ///
    /// # Errors
    /// If the directory goes offline or is closed first.
    pub async fn wait_synced(&self, round: u64) -> Result<(), Failed> {
        let mut progress = self.inner.volume.sync_requests.progress.subscribe();
        drop(progress.wait_for(|now| now.rounds_done >= round || now.has_ended).await);
        if self.sync_progress().rounds_done >= round {
            return Ok(());
        }
        Err(self.failed().unwrap_or_else(|| Failed("it is being closed".into())))
    }

    pub(crate) fn sync_progress(&self) -> SyncProgress {
        *self.inner.volume.sync_requests.progress.borrow()
    }

    /// Waits until all entries below `lsn` survive a power cut. In `flush=none` it syncs them.
    ///
    /// # Errors
    /// If the directory goes offline first, or the process is stopping.
    pub async fn wait_stable(&self, lsn: u64) -> Result<(), Failed> {
        loop {
            self.wait_durable(lsn).await?;
            let wal = &self.inner.volume.wal;
            let env = &self.inner.volume.env;
            if wal.stable() >= lsn {
                return Ok(());
            }
            wal.check()?;
            let syncing = wal.clone();
            // Another caller may have synced while this one waited for a thread.
            let sync = move || if syncing.stable() < lsn { syncing.sync() } else { Ok(()) };
            match env.run_blocking(sync).await {
                // The next iteration checks the stable position again, or returns the error that took the directory offline.
                Ok(Ok(())) => {}
                Ok(Err(_)) => env.sleep(SYNC_PAUSE).await,
                Err(_) => return Err(Failed("this node stops".into())),
            }
        }
    }

    /// All entries below this position survive a power cut, in `flush=none` too.
    pub fn stable(&self) -> u64 {
        self.inner.volume.wal.stable()
    }

    /// Starts the write of entries that were appended with `defer_write`. The calling task writes them itself if the write is
    /// small, the disk is fast, and no other task is appending. Otherwise the writer's thread does. [`DataDir::wait_durable`] reports errors.
    pub async fn commit(&self) {
        self.inner.volume.wal.commit().await;
    }

    /// The position in the write-ahead log after the last staged (appended, perhaps not yet written) entry.
    pub fn staged(&self) -> u64 {
        self.inner.volume.wal.next_lsn()
    }

    /// All entries below this position are durable.
    pub fn durable(&self) -> u64 {
        self.inner.volume.wal.durable()
    }

    /// Why the directory is offline. `None` if it is not.
    pub fn failed(&self) -> Option<Failed> {
        self.inner.volume.wal.check().err()
    }

    /// Whether appends of clients are currently rejected because of a transient problem, such as a full disk.
    pub fn takes_no_records(&self) -> bool {
        self.inner.volume.wal.trouble.lasts()
    }

    /// Completes with the reason once a disk error takes the directory offline. Never completes if the directory is
    /// closed.
    pub async fn until_failed(&self) -> Failed {
        self.inner.volume.wal.until_failed().await
    }

    /// Waits until an append that was refused as busy may be retried.
    pub async fn wait_for_space(&self) {
        self.inner.volume.wal.wait_for_space().await;
    }

    /// Free and total bytes of the directory's file system.
    ///
    /// # Errors
    /// The errors of statvfs(3).
    pub fn space(&self) -> std::io::Result<(u64, u64)> {
        self.inner.volume.env.disk().space(self.path())
    }

    /// The bytes by which the write-ahead log may still grow. Clients cannot use them.
    pub fn wal_growth_bytes(&self) -> u64 {
        let volume = &self.inner.volume;
        volume.options.wal_cap_bytes.saturating_sub(volume.wal.file_bytes())
    }

    /// The most bytes that one append may have.
    pub fn append_bytes_max(&self) -> usize {
        self.inner.volume.wal.entry_bytes_max()
    }

    /// Number of writes of the write-ahead log since startup, and their total time.
    pub fn writes(&self) -> (u64, Duration) {
        self.inner.volume.wal.writes()
    }

    /// The shorter duration of the last two writes of the write-ahead log, so that one outlier does not count.
    pub fn recent_write_time(&self) -> Duration {
        self.inner.volume.wal.recent_write_time()
    }

    /// Histograms of the writes of the write-ahead log: by duration in microseconds, and by size in bytes.
    pub fn write_histograms(&self) -> (ottla_env::BucketCounts, ottla_env::BucketCounts) {
        self.inner.volume.wal.write_histograms()
    }

    /// Total time for which background work has paused since startup, because appends were slow.
    pub fn background_pauses(&self) -> Duration {
        self.inner.volume.pacer().paused()
    }

    /// Memory of the staging buffers that hold records.
    pub fn buffer_bytes(&self) -> usize {
        self.inner.volume.wal.live_bytes()
    }

    /// Number of open files.
    pub fn open_files(&self) -> usize {
        self.inner.volume.handles.len()
    }

    /// Expires producers and applies retention now. The flusher also does this at intervals.
    pub fn run_maintenance(&self, now_ms: i64) {
        expire_producers(&self.inner.registry, now_ms);
        run_retention(&self.inner.registry, now_ms);
    }

    /// Stops at once, like a killed process. The next start replays the write-ahead log.
    pub async fn abandon(&self) {
        self.inner.volume.wal.abandon();
        self.end().await;
    }

    /// Shuts down cleanly: writes all records to segments, then a clean checkpoint. Appends fail from here on.
    pub async fn close(&self) {
        self.inner.volume.wal.seal();
        self.end().await;
    }

    async fn end(&self) {
        self.inner.volume.sync_requests.stop();
        let tasks = std::mem::take(&mut *self.inner.tasks.lock());
        for task in tasks.into_iter().rev() {
            // A loop that ended early has logged the reason.
            let _ = task.await;
        }
        let volume = self.inner.volume.clone();
        volume.wal.join_workers().await;
        let close = move || {
            *volume.cleaner.is_closed.write() = true;
            volume.freeing.close_files();
        };
        // This fails only if the process is stopping, and then the cleaner runs no more steps anyway.
        let _ = self.env().run_blocking(close).await;
        self.inner.lock.lock().take();
    }
}

/// Runs a background loop that the node needs. The node fails if the loop ends while the directory is in use.
fn run_needed<E: Env>(
    volume: &Arc<Volume<E>>,
    name: &'static str,
    work: impl Future<Output = ()> + Send + 'static,
) -> impl Future<Output = ()> + Send + 'static {
    let volume = Arc::clone(volume);
    async move {
        work.await;
        if volume.wal.check().is_ok() && !volume.wal.is_sealed() {
            volume.env.fail_node(&format!("the thread {name} has stopped unexpectedly"));
        }
    }
}
