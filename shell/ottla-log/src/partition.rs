//! The log of one partition. New batches are in the write-ahead log and in memory (the *tail*), older ones in segments. A log owns
//! no task, no timer and no open file.
//!
//! `local_log_start <= last_stable <= high_watermark <= log_end`. Lock order: files -> state -> the write-ahead log's staging buffers. A
//! task holds `files` while it writes, truncates or removes segment files. Appends and reads from memory only take `state`, for a
//! moment.
//!
//! An entry is *staged* once it is in the buffers of the write-ahead log, which is before it is written. A *direct append* writes
//! records straight to their segment, and the write-ahead log only gets a reference to them.

mod append;
mod aside;
mod cleaning;
mod cold;
mod damaged;
mod flush;
mod flush_policy;
mod page_cache;
mod folder;
mod gaps;
mod accepted_loss;
mod hold;
mod lookup;
mod moving;
mod remove;
mod purged;
mod pacing;
mod patch;
mod readers;
mod recovering;
mod role;
mod scan;
mod scrub;
mod state;
mod direct_append;
mod tier;
mod trimming;
mod truncate;
mod view;
mod warm;

use std::path::PathBuf;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::Uuid;
use parking_lot::Mutex;

use crate::config::LogConfig;
use crate::disk::unsynced::Unsynced;
use crate::error::DiskError;
use crate::fault::ReadError;
use crate::lazy::Lazy;
use crate::options::{DirIndex, Offsets, ReadOptions, Slices, TopicIdPartition};
use crate::producers::{ProducerState, Producers, VerificationGuard, has_open_transaction};
use crate::read::index::AbortedTransaction;
use crate::volume::Volume;
use crate::write::checkpoint::PartitionRecord;
use crate::write::tail::ChunkBounds;
use crate::write::wal::{DirectAppendResult, Staged};
use state::LogState;
pub use state::TieredPrefix;
pub(crate) use state::{Replacement, ReplacementStage};

pub use cleaning::CleaningNeed;
pub(crate) use cleaning::{RewriteStart, RoundStart};
pub use cold::{ColdRead, ColdRecords};
pub(crate) use flush::FlushError;
use flush::RecentFile;
pub(crate) use folder::{mark_deleted, remove_if_empty, set_unknown_aside};
pub use gaps::has_records_below;
pub use hold::CleaningHold;
pub use moving::FormerRole;
pub(crate) use moving::moved_at;
pub use patch::SegmentPatch;
pub use purged::PURGED_AND_DAMAGED;
pub(crate) use recovering::{EntryError, RecoveringLog, SyncedRecords};
pub use role::LogDoubt;
pub use scrub::SegmentScrub;
pub use view::ReadView;
pub use warm::{FileRun, Sendable};

/// The offset that a [`ProgressListener`] is told about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MovedOffset {
    HighWatermark,
    /// The log end offset of a replicated partition: followers can fetch more.
    LogEnd,
}

/// Is told when the offsets of a partition advance. It is called without any lock of the partition, by an appending task or the WAL
/// writer, so it must not block.
pub trait ProgressListener: Send + Sync {
    fn on_progress(&self, partition: &TopicIdPartition, offsets: Offsets, what: MovedOffset);

    /// More records of a replicated partition are durable on this node. `raise` moves its high watermark.
    fn on_durable(&self, offsets: Offsets, raise: &dyn Fn(i64));
}

/// Result of a read that does not wait for the disk.
pub enum ReadOutcome<E: Env> {
    /// The records, from memory.
    Hot(Slices),
    /// The records are on disk: call [`ColdRead::run`] where it may block, for a client through [`ColdRead::run_on_pool`].
    Cold(ColdRead<E>),
}

/// The log of one partition in a data directory.
pub struct PartitionLog<E: Env> {
    id: TopicIdPartition,
    number: u64,
    volume: Arc<Volume<E>>,
    state: Mutex<LogState>,
    /// Held during a direct append. If a worker is already writing this partition's records to the segment, the WAL writer waits
    /// here instead of writing the same records to the write-ahead log.
    direct_append: Mutex<()>,
    /// Held while segment files change. The value lists the changed files that the next sync must cover.
    files: Mutex<Lazy<Unsynced>>,
    /// The segment file that was written last. It saves a cache lookup for each small write. Only used while `files` is held.
    recent: Mutex<Option<Box<RecentFile<E::Disk>>>>,
}

impl<E: Env> PartitionLog<E> {
    pub(crate) fn new(
        id: TopicIdPartition,
        number: u64,
        volume: Arc<Volume<E>>,
        config: Arc<LogConfig>,
    ) -> Arc<PartitionLog<E>> {
        PartitionLog::with_state(id, number, volume, LogState::new(config))
    }

    /// Restores the log from a checkpoint. `None` if the leader epochs of the record are not in order.
    pub(crate) fn restore(
        record: PartitionRecord,
        volume: Arc<Volume<E>>,
    ) -> Option<Arc<PartitionLog<E>>> {
        let id = record.id.clone();
        let number = record.number;
        Some(PartitionLog::with_state(id, number, volume, LogState::restore(record)?))
    }

    fn with_state(
        id: TopicIdPartition,
        number: u64,
        volume: Arc<Volume<E>>,
        state: LogState,
    ) -> Arc<PartitionLog<E>> {
        state.offsets.check();
        let state = Mutex::new(state);
        let files = Mutex::new(Lazy::new());
        Arc::new(PartitionLog {
            id,
            number,
            volume,
            state,
            direct_append: Mutex::new(()),
            files,
            recent: Mutex::new(None),
        })
    }

    /// The topic and index of the partition.
    pub fn id(&self) -> &TopicIdPartition {
        &self.id
    }

    /// The number that identifies this log in the write-ahead log and the checkpoint. A directory never reuses a number.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The index of its directory.
    pub fn dir_index(&self) -> DirIndex {
        self.volume.options.dir_index
    }

    /// The id of its directory.
    pub fn directory_id(&self) -> Uuid {
        self.volume.directory_id
    }

    /// Whether its directory has failed.
    pub fn is_offline(&self) -> bool {
        self.volume.wal.check().is_err()
    }

    /// The current offsets.
    pub fn offsets(&self) -> Offsets {
        self.state.lock().reported_offsets()
    }

    /// Reads batches from offset `from` on. Never waits for the disk.
    ///
    /// # Errors
    /// An offset outside the log, or a deleted partition.
    pub fn read(
        self: &Arc<Self>,
        from: i64,
        options: &ReadOptions,
    ) -> Result<ReadOutcome<E>, ReadError> {
        if let Some(slices) =
            read_memory(&self.state.lock(), from, options, ChunkBounds::WholeBatches)?
        {
            return Ok(ReadOutcome::Hot(slices));
        }
        Ok(ReadOutcome::Cold(ColdRead::new(self.clone(), from, *options)))
    }

    /// Like [`PartitionLog::read`], and reads from the disk if necessary. Only for callers that may block.
    ///
    /// # Errors
    /// The errors of [`PartitionLog::read`] and [`ColdRead::run`].
    pub fn read_blocking(
        self: &Arc<Self>,
        from: i64,
        options: &ReadOptions,
    ) -> Result<Slices, ReadError> {
        match self.read(from, options)? {
            ReadOutcome::Hot(slices) => Ok(slices),
            ReadOutcome::Cold(cold) => cold.run(),
        }
    }

    /// Moves the high watermark of a replicated partition forward, at most to the log end offset.
    pub fn advance_high_watermark(&self, offset: i64) {
        let moved = self.state.lock().raise_high_watermark(offset);
        if moved {
            self.notify(MovedOffset::HighWatermark);
        }
    }

    /// Sets the listener and replaces the previous one.
    pub fn on_progress(&self, listener: Arc<dyn ProgressListener>) {
        self.state.lock().listener = Some(listener);
    }

    /// Whether the log must stay within twice its `retention.bytes`, which takes smaller segments and earlier retention checks. If
    /// the topic sets `segment.bytes` itself, retention behaves as in Kafka instead.
    pub(crate) fn has_size_limit(&self) -> bool {
        let config = &self.state.lock().config;
        config.retention_bytes >= 0 && config.adapts_segment_bytes
    }

    /// The topic's configuration.
    pub fn config(&self) -> Arc<LogConfig> {
        self.state.lock().config.clone()
    }

    /// Sets the configuration for later appends, flushes and retention.
    pub fn set_config(&self, config: impl Into<Arc<LogConfig>>) {
        let mut state = self.state.lock();
        let former = std::mem::replace(&mut state.config, config.into());
        if state.config.flush_ms < former.flush_ms {
            self.schedule_sync(&mut state);
        }
        state.is_configured = true;
        state.was_untiered |= !state.config.tier.is_on;
        self.stop_unwanted_cleaning(&mut state);
        self.note_changed(&state);
    }

    /// Size of all records, in memory and on disk.
    pub fn size_in_bytes(&self) -> u64 {
        let state = self.state.lock();
        let flushed: u64 = state.segments.list.iter().map(|segment| segment.size).sum();
        let staged: usize =
            state.tail.from(state.offsets.flushed_end).map(|batch| batch.len()).sum();
        flushed + staged as u64
    }

    /// Number of segments.
    pub fn segments_count(&self) -> usize {
        self.state.lock().segments.list.len()
    }

    /// The number of producer ids whose state the log keeps.
    pub fn producer_count(&self) -> usize {
        self.state.lock().derived.producers.len()
    }

    /// The state of all producers, by producer id.
    pub fn producers(&self) -> Vec<(i64, ProducerState)> {
        self.copy_producers().iter().map(|(id, producer)| (id, producer.clone())).collect()
    }

    /// The copy shares its memory with the log's state. Appends need not wait while the caller goes through it.
    fn copy_producers(&self) -> Producers {
        (*self.state.lock().derived.producers).clone()
    }

    /// Returns the guard (Kafka's `VerificationGuard`) for verifying with the coordinator that a producer's transaction is open.
    /// `None` if no verification is needed, because the partition already has records of that transaction.
    pub fn start_verification(&self, producer_id: i64, epoch: i16) -> Option<VerificationGuard> {
        let mut state = self.state.lock();
        let known = state.derived.producers.get(producer_id);
        if has_open_transaction(known, epoch) {
            return None;
        }
        Some(state.guards.begin(producer_id))
    }

    /// Drops the producer's verification guard after the verification has failed.
    pub fn clear_verification(&self, producer_id: i64) {
        if let Some(guards) = self.state.lock().guards.existing() {
            guards.end(producer_id);
        }
    }

    /// The last sequence number of a producer in this epoch. `None` if the log does not know the producer or its epoch.
    pub fn last_sequence(&self, producer_id: i64, producer_epoch: i16) -> Option<i32> {
        let state = self.state.lock();
        let known = state.derived.producers.get(producer_id)?;
        (known.epoch == producer_epoch).then(|| known.last_sequence())
    }

    /// The aborted transactions that a read-committed reader of `from..upper` must skip, as the log is now. A reader of a
    /// log that may change meanwhile gets them from [`PartitionLog::confirm`].
    pub fn aborted_transactions(&self, from: i64, upper: i64) -> Vec<AbortedTransaction> {
        let mut found = Vec::new();
        self.state.lock().derived.aborted.collect(from, upper, &mut found);
        found
    }

    /// The newest leader epoch.
    pub fn leader_epoch(&self) -> Option<i32> {
        self.state.lock().derived.epochs.latest().map(|entry| entry.epoch)
    }

    /// Every leader epoch with its first offset, oldest first.
    pub fn epochs(&self) -> Vec<(i32, i64)> {
        let state = self.state.lock();
        state
            .derived
            .epochs
            .entries()
            .iter()
            .map(|entry| (entry.epoch, entry.start_offset))
            .collect()
    }

    /// The highest known epoch up to `epoch`, and the offset after its last record. (-1, -1) if there is none.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> (i32, i64) {
        let state = self.state.lock();
        state.derived.epochs.end_offset_for(epoch, state.offsets.log_end)
    }

    /// Removes producers that have not written for as long as the configuration allows.
    pub(crate) fn expire_producers(&self, now_ms: i64) {
        let mut state = self.state.lock();
        let expiration_ms = state.config.producer_id_expiration_ms;
        if state.is_configured {
            state.derived.expire_producers(now_ms, expiration_ms);
        }
    }

    pub(crate) fn folder(&self) -> PathBuf {
        self.volume.folder(&self.id.topic, self.id.partition)
    }

    pub(crate) fn log_path(&self, base_offset: i64) -> PathBuf {
        self.folder().join(format!("{base_offset:020}.log"))
    }

    /// Drops the batches from memory that are already in segments and lie in staging buffers numbered up to `buffer`. Returns
    /// whether any batches are left in memory.
    pub(crate) fn evict(&self, buffer: u64) -> bool {
        let mut state = self.state.lock();
        let flushed_end = if state.deleted { i64::MAX } else { state.offsets.flushed_end };
        if let Some(tail) = state.tail.existing() {
            tail.evict(buffer, flushed_end);
        }
        let is_cached = !state.tail.is_empty();
        if !is_cached {
            // The partition is idle, so free the memory of its empty lists. The next batch allocates it again.
            state.tail.clear();
            state.wal.shrink();
        }
        is_cached
    }

    /// Makes a `change` after which more records may be durable, and moves the high watermark or tells the listener.
    fn advance_durable(&self, change: impl FnOnce(&mut LogState)) {
        let (moved, replicated, listener, offsets) = {
            let mut state = self.state.lock();
            let before = state.committable_end();
            change(&mut state);
            let end = state.committable_end();
            let replicated = state.role.replicated;
            let moved = if replicated { end > before } else { state.raise_high_watermark(end) };
            (moved, replicated, state.listener.clone(), state.reported_offsets())
        };
        if !moved {
            return;
        }
        let Some(listener) = listener else { return };
        if replicated {
            listener.on_durable(offsets, &|offset| self.advance_high_watermark(offset));
        } else {
            listener.on_progress(&self.id, offsets, MovedOffset::HighWatermark);
        }
    }

    fn notify(&self, what: MovedOffset) {
        let (listener, offsets) = {
            let state = self.state.lock();
            (state.listener.clone(), state.reported_offsets())
        };
        if let Some(listener) = listener {
            listener.on_progress(&self.id, offsets, what);
        }
    }

    pub fn is_deleted(&self) -> bool {
        self.state.lock().deleted
    }
}

/// Serves a read from memory. Returns `None` if the records must be read from segments.
fn read_memory(
    state: &LogState,
    from: i64,
    options: &ReadOptions,
    bounds: ChunkBounds,
) -> Result<Option<Slices>, ReadError> {
    if state.deleted {
        return Err(ReadError::Deleted);
    }
    if from < state.offsets.local_log_start || from > state.offsets.log_end {
        let local_log_start = state.offsets.local_log_start;
        let log_end = state.offsets.log_end;
        return Err(ReadError::OffsetOutOfRange { local_log_start, log_end });
    }
    let upper = options.upper.min(state.offsets.log_end);
    if from >= upper {
        return Ok(Some(Slices::empty(from)));
    }
    if state.tail.start_offset().is_some_and(|start| start <= from) {
        let max_bytes = options.max_bytes;
        let min_one = options.min_one_batch;
        return Ok(Some(state.tail.read(from, upper, max_bytes, min_one, bounds)));
    }
    Ok(None)
}

impl<E: Env> Staged for PartitionLog<E> {
    fn append_directly(&self) -> Result<DirectAppendResult, DiskError> {
        let _direct_append = self.direct_append.lock();
        match self.append_batches_directly() {
            // The partition was deleted, and the flusher has removed its folder meanwhile. That is not a disk error.
            Err(_) if self.state.lock().deleted => Ok(DirectAppendResult::Refused),
            answer => answer,
        }
    }

    fn sync(&self) -> Result<(), DiskError> {
        let Some(work) = self.unsynced() else { return Ok(()) };
        self.volume.sync(&work)?;
        self.note_synced(&work);
        Ok(())
    }

    fn became_durable(&self, lsn: u64, is_direct: bool) {
        self.advance_durable(|state| {
            let appended_end = state.wal.take_durable(lsn);
            // Remember the position of the `Stored` entry, which says that the records were written straight to a segment. With
            // `flush=none`, later records rely on that entry. Only appends get such an entry.
            if is_direct && appended_end.is_some() {
                state.wal.direct_append_lsn = lsn;
            }
            state.offsets.durable_end = appended_end.unwrap_or(state.offsets.durable_end);
        });
    }
}
