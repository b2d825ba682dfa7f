//! Opens, appends to and reads `__cluster_metadata-0`, a log in the first data directory.

use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_log::config::Cleanup;
use ottla_log::validate::BatchOrigin;
use ottla_log::{
    AppendError, AppendOptions, Appended, DataDir, LogConfig, LogError, PartitionLog, ReadError,
    ReadOptions, ReadOutcome, TopicIdPartition,
};
use ottla_protocol::Uuid;
use ottla_raft::settings::BATCH_BYTES_MAX;
use ottla_raft::{LogView, OffsetAndEpoch};

/// The folder of the metadata log in the data directory.
pub const METADATA_FOLDER: &str = "__cluster_metadata-0";

pub(crate) struct MetadataLog<E: Env> {
    pub(crate) partition: Arc<PartitionLog<E>>,
    /// The high watermark that was stored on the disk when the log was opened. It is 0 if the log was not marked as replicated,
    /// because its high watermark then says nothing about what the quorum has committed.
    pub(crate) committed: i64,
}

/// Retention and compaction are off: records may be deleted only once a snapshot includes them.
fn config() -> LogConfig {
    LogConfig {
        retention_ms: -1,
        retention_bytes: -1,
        cleanup_policy: Cleanup { delete: false, compact: false },
        max_message_bytes: BATCH_BYTES_MAX as u32,
        ..LogConfig::default()
    }
}

impl<E: Env> MetadataLog<E> {
    /// Opens the log, or creates an empty one. From then on the quorum moves its high watermark.
    pub(crate) fn open(data_dir: &DataDir<E>) -> Result<Self, LogError> {
        let id = TopicIdPartition {
            topic: ottla_metadata::topic_name::CLUSTER_METADATA.into(),
            topic_id: Uuid::ONE,
            partition: 0,
        };
        let partition = data_dir.create_partition(&id, config())?;
        let was_replicated = partition.is_replicated();
        let committed = if was_replicated { partition.offsets().high_watermark } else { 0 };
        // No need to wait until this is durable: if it is lost, the next start repeats it.
        partition.set_replicated(true)?;
        Ok(Self { partition, committed })
    }

    /// The state machine's view of the log and its snapshots at startup. All of it is on stable storage.
    pub(crate) fn view(&self, snapshots: &[OffsetAndEpoch]) -> LogView {
        let offsets = self.partition.offsets();
        LogView {
            start: offsets.local_log_start_offset.get(),
            end: offsets.log_end,
            durable: offsets.log_end,
            epochs: self.partition.epochs(),
            earliest_snapshot: snapshots.first().copied(),
            latest_snapshot: snapshots.last().copied(),
        }
    }

    /// Stores the high watermark with the next append. After a crash, this keeps a leader that was restored from a backup from
    /// making this node truncate committed records.
    pub(crate) fn store_committed(&self) {
        // An error can be ignored here: the append that follows fails in the same way, and handles it.
        let _ = self.partition.note_high_watermark();
    }

    /// Appends a batch that this node wrote as the leader of `epoch`.
    pub(crate) fn append_own(
        &self,
        batch: Bytes,
        epoch: i32,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.partition.append(batch, &AppendOptions::coordinator(epoch, now_ms))
    }

    /// Appends a batch from the leader, unchanged.
    pub(crate) fn append_fetched(
        &self,
        batch: Bytes,
        epoch: i32,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let options = AppendOptions {
            origin: BatchOrigin::Replica,
            ..AppendOptions::coordinator(epoch, now_ms)
        };
        self.partition.append(batch, &options)
    }

    /// Reads whole batches from `from` on, below `upper`. Returns at least one batch if there is one, even if it is
    /// larger than `max_bytes`.
    pub(crate) async fn read(
        &self,
        env: &E,
        from: i64,
        max_bytes: usize,
        upper: i64,
    ) -> Result<Bytes, ReadError> {
        let options = ReadOptions { max_bytes, min_one_batch: true, upper };
        let slices = match self.partition.read(from, &options)? {
            ReadOutcome::Hot(slices) => slices,
            ReadOutcome::Cold(cold) => match env.run_blocking(move || cold.run()).await {
                Ok(read) => read?,
                Err(_stopped) => return Err(ReadError::Deleted),
            },
        };
        Ok(slices.into_bytes())
    }
}
