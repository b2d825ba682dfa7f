//! The plain data types that the log's functions take and return, including the options of a data directory.
//!
//! A *flush* copies records from memory to their segments. A *checkpoint* syncs the segments and saves the state of all logs, so
//! that the write-ahead log before it can be recycled. *Staging buffers* hold the appended records in memory.

use std::path::PathBuf;

use bytes::Bytes;
pub use ottla_format::id::TopicIdPartition;
use ottla_repair::log_dir_check::LogDirSettings;
use smallvec::SmallVec;

use crate::producers::TransactionRule;
use crate::validate::BatchOrigin;

/// Index of a data directory among those of the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DirIndex(u8);

impl DirIndex {
    /// The directory with the metadata log.
    pub const FIRST: DirIndex = DirIndex(0);

    /// # Panics
    /// If `index` is above 255. The configuration allows fewer directories.
    pub(crate) fn new(index: usize) -> DirIndex {
        DirIndex(u8::try_from(index).expect("a node has at most 256 data directories"))
    }

    pub fn is_first(self) -> bool {
        self == DirIndex::FIRST
    }

    pub(crate) fn as_usize(self) -> usize {
        usize::from(self.0)
    }
}

/// When a record may be acknowledged: `ottla.flush`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum FlushMode {
    /// Once it is on stable storage, by group commit.
    #[default]
    Wal,
    /// Once it is in the page cache. It survives a killed process, but not a power cut.
    None,
}

/// By default, the write-ahead log takes at most the size of the disk divided by this.
const WAL_PARTS: u64 = 8;
/// The reserve file takes at most the size of the disk divided by this.
const RESERVE_PARTS: u64 = 32;

/// Options of a data directory. Sizes are in bytes.
///
/// `group_bytes <= buffer_bytes`, `4 * buffer_bytes <= buffer_budget_bytes` and `4 * wal_file_bytes <= wal_cap_bytes`:
/// [`DataDirOptions::checked`] adjusts the sizes.
#[derive(Debug, Clone)]
pub struct DataDirOptions {
    pub path: PathBuf,
    pub dir_index: DirIndex,
    pub flush: FlushMode,
    /// This node's id. `meta.properties` must have the same.
    pub node_id: i32,
    /// The cluster's id. `None` takes the one in `meta.properties`, or a random one in a new directory.
    pub cluster_id: Option<String>,
    /// This node may be a voter, so its metadata log cannot simply be fetched again.
    pub is_controller: bool,
    /// This node may have partitions.
    pub is_broker: bool,
    /// The cluster has other nodes, which have its metadata and may have replicas of these records.
    pub has_peers: bool,
    /// `ottla.log.dirs.lost`: ids of directories whose data is gone for good, or `*` for all that are missing.
    pub lost_directories: Vec<String>,
    /// Whether Apache Kafka could be run on this directory. If so, Ottla writes the fence file that stops Kafka, and checks at
    /// startup that Kafka has not run.
    pub expects_kafka: bool,
    /// Consumers may read from followers, so their records stay in the page cache like those of a leader.
    pub serves_from_followers: bool,
    /// Size of one preallocated file of the write-ahead log.
    pub wal_file_bytes: u64,
    /// Limit for all files of the write-ahead log. Appends are refused as busy before it is reached.
    pub wal_cap_bytes: u64,
    /// Keep `wal_cap_bytes` even on a small disk, where it would otherwise be lowered.
    pub is_wal_cap_fixed: bool,
    /// Disk space that clients cannot use, so that the node can still work when they have filled the disk.
    pub reserve_bytes: u64,
    /// Largest write to the write-ahead log, unless a single append is larger.
    pub group_bytes: usize,
    /// Threshold for a direct append. If a partition has at least this many bytes in one write, they go straight to its segment,
    /// and the write-ahead log only gets a reference. With `flush=none` all records do, unless this is `usize::MAX`. `None` uses
    /// the disk's default.
    pub direct_append_bytes_min: Option<usize>,
    /// For simulated disks, whose writes take no time: the bandwidth counts as scarce in every other stretch of this many bytes of
    /// the write-ahead log (ADR 15).
    pub scarcity_period_bytes: Option<u64>,
    /// Size of one staging buffer.
    pub buffer_bytes: usize,
    /// Memory limit for all staging buffers, and for the request buffers that large appends keep alive. Recent records are also
    /// read from this memory.
    pub buffer_budget_bytes: usize,
    /// A flush begins after this many new bytes.
    pub flush_bytes: u64,
    /// A flush begins at the latest after this time.
    pub flush_age_ms: u64,
    /// A checkpoint begins after this many bytes in the write-ahead log.
    pub checkpoint_bytes: u64,
    /// A checkpoint begins once no partition has had records to flush for this time.
    pub checkpoint_idle_ms: u64,
    /// A checkpoint begins this long after the last one, if there are new entries.
    pub checkpoint_age_ms: u64,
    /// Limit for open segment files.
    pub handles_max: usize,
    /// The interval between two retention checks.
    pub retention_check_ms: u64,
    /// A log that was set aside in a `-stray` folder is removed after this time. If negative, it is removed only when the disk is
    /// short of space.
    pub aside_retention_ms: i64,
    /// Interval of the search for expired producers.
    pub producer_check_ms: u64,
}

impl DataDirOptions {
    pub(crate) fn log_dir_settings(&self) -> LogDirSettings<'_> {
        let DataDirOptions { is_controller, is_broker, ref lost_directories, .. } = *self;
        LogDirSettings { is_controller, is_broker, lost_directories }
    }

    /// Default options.
    pub fn new(path: impl Into<PathBuf>) -> DataDirOptions {
        DataDirOptions {
            path: path.into(),
            dir_index: DirIndex::FIRST,
            flush: FlushMode::Wal,
            node_id: 1,
            cluster_id: None,
            is_controller: true,
            is_broker: true,
            has_peers: false,
            lost_directories: Vec::new(),
            expects_kafka: false,
            serves_from_followers: false,
            wal_file_bytes: 64 << 20,
            wal_cap_bytes: 1 << 30,
            is_wal_cap_fixed: false,
            reserve_bytes: 32 << 20,
            group_bytes: 1 << 20,
            direct_append_bytes_min: None,
            scarcity_period_bytes: None,
            buffer_bytes: 4 << 20,
            buffer_budget_bytes: 48 << 20,
            flush_bytes: 32 << 20,
            flush_age_ms: 10_000,
            checkpoint_bytes: 256 << 20,
            checkpoint_idle_ms: 3_000,
            checkpoint_age_ms: 60_000,
            handles_max: 4096,
            retention_check_ms: 300_000,
            aside_retention_ms: 604_800_000,
            producer_check_ms: 600_000,
        }
    }

    /// Divides memory and open files between `count` directories of one node.
    #[must_use]
    pub fn share(mut self, count: usize) -> DataDirOptions {
        self.handles_max /= count;
        let buffers = self.buffer_budget_bytes / count;
        self.with_buffers(buffers)
    }

    /// Adapts the sizes to a disk of `total` bytes, so that the write-ahead log leaves room for records on a small one.
    #[must_use]
    pub fn on_disk_of(mut self, total: u64) -> DataDirOptions {
        self.reserve_bytes = self.reserve_bytes.min(total / RESERVE_PARTS);
        let cap = total / WAL_PARTS;
        if !self.is_wal_cap_fixed && cap < self.wal_cap_bytes {
            self = self.with_wal_cap(cap);
        }
        self.checked()
    }

    /// Limits the write-ahead log to `cap_bytes`, and lowers the sizes of its files and buffers to fit.
    #[must_use]
    pub fn with_wal_cap(mut self, cap_bytes: u64) -> DataDirOptions {
        self.wal_cap_bytes = cap_bytes;
        self.wal_file_bytes = self.wal_file_bytes.min(cap_bytes / 8);
        // Limit the staging buffers to half the size of the write-ahead log, because that log must be able to hold all their
        // entries.
        self.with_buffers(usize::try_from(cap_bytes / 2).unwrap_or(usize::MAX))
    }

    /// Limits the staging buffers to `budget_bytes`.
    #[must_use]
    pub fn with_buffers(mut self, budget_bytes: usize) -> DataDirOptions {
        self.buffer_budget_bytes = self.buffer_budget_bytes.min(budget_bytes);
        self.buffer_bytes = self.buffer_bytes.min(self.buffer_budget_bytes / 4);
        self.group_bytes = self.group_bytes.min(self.buffer_bytes);
        self.checked()
    }

    /// Adjusts the sizes so that they fit together; see [`DataDirOptions`].
    #[must_use]
    pub fn checked(mut self) -> DataDirOptions {
        self.group_bytes = self.group_bytes.clamp(1 << 12, 16 << 20);
        self.buffer_bytes = self.buffer_bytes.max(self.group_bytes).next_multiple_of(1 << 12);
        self.buffer_budget_bytes = self.buffer_budget_bytes.max(4 * self.buffer_bytes);
        self.wal_file_bytes = self.wal_file_bytes.max(1 << 14).next_multiple_of(1 << 12);
        self.wal_cap_bytes = self.wal_cap_bytes.max(4 * self.wal_file_bytes);
        self.checkpoint_bytes = self.checkpoint_bytes.min(self.wal_cap_bytes / 3);
        self.flush_bytes = self.flush_bytes.min(self.buffer_budget_bytes as u64 / 3);
        self.handles_max = self.handles_max.max(8);
        self
    }
}

/// Offsets of a log: `log_start_offset <= local_log_start_offset <= last_stable <= high_watermark <= log_end`.
/// If DeleteRecords deletes part of an
/// open transaction, the last stable offset is the local log start offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Offsets {
    /// The log start offset, which clients and followers see. Records from here to the local log start offset are only in tiered
    /// storage.
    pub log_start_offset: i64,
    pub local_log_start_offset: LocalLogStartOffset,
    /// `read_committed` consumers read up to here.
    pub last_stable: i64,
    /// All other consumers read up to here.
    pub high_watermark: i64,
    /// All records below this offset are durable. Later ones are still being written.
    pub durable_end: i64,
    /// The offset of the next record.
    pub log_end: i64,
}

impl Offsets {
    /// # Panics
    /// If the five offsets are not in order.
    #[inline]
    pub(crate) fn assert_ordered(&self) {
        let local_log_start = self.local_log_start_offset.get();
        assert!(self.log_start_offset <= local_log_start, "log start <= local log start");
        assert!(local_log_start <= self.last_stable, "local log start <= last stable offset");
        assert!(self.last_stable <= self.high_watermark, "last stable offset <= high watermark");
        assert!(self.high_watermark <= self.log_end, "high watermark <= log end");
    }

    /// Whether readers need tiered storage for the first records.
    pub fn has_tiered(&self) -> bool {
        self.log_start_offset < self.local_log_start_offset.get()
    }
}

/// The first offset on this node's disk.
///
/// Without tiered storage it equals the log start offset, so code that mixes the two up passes most tests. With tiered storage such
/// code would tell clients that the tiered records are gone. The separate type keeps the two from being mixed up by accident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct LocalLogStartOffset(pub(crate) i64);

impl LocalLogStartOffset {
    pub fn get(self) -> i64 {
        self.0
    }
}

/// Options of an append.
#[derive(Debug, Clone, Copy)]
pub struct AppendOptions {
    pub leader_epoch: i32,
    pub origin: BatchOrigin,
    /// Wall clock time. It is ignored for records from another replica.
    pub now_ms: i64,
    /// Does not start the write, but leaves it to a later `commit`. One write can then serve a request with many partitions, or
    /// several requests.
    pub defer_write: bool,
    /// How the append verifies that a transactional batch belongs to an open transaction.
    pub transaction: TransactionRule,
}

impl AppendOptions {
    /// Options for records of a client.
    pub fn client(leader_epoch: i32, now_ms: i64) -> AppendOptions {
        AppendOptions {
            leader_epoch,
            origin: BatchOrigin::Client,
            now_ms,
            defer_write: false,
            transaction: TransactionRule::Any,
        }
    }
    /// Options for records of a coordinator.
    pub fn coordinator(leader_epoch: i32, now_ms: i64) -> AppendOptions {
        AppendOptions {
            origin: BatchOrigin::Coordinator,
            ..AppendOptions::client(leader_epoch, now_ms)
        }
    }
}

/// The memory in which the records of an append lie.
#[derive(Debug, Clone, Copy)]
pub enum RecordsBuffer<'a> {
    /// A buffer that holds little besides these records.
    Own,
    /// The buffer of this whole request or fetch response. If the log keeps the records there, the whole buffer counts towards its
    /// memory budget.
    Request(&'a Bytes),
    /// A buffer that the caller wants to use again. The log copies the records.
    Pooled,
}

/// Result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: i64,
    pub last_offset: i64,
    /// -1 unless the topic uses the broker's timestamps.
    pub log_append_time_ms: i64,
    pub log_start_offset: i64,
    /// The append is durable once `wait_durable(lsn)` returns. For a retried batch this covers the first attempt.
    pub lsn: u64,
    /// The directory of the partition.
    pub dir_index: DirIndex,
    /// If `flush.messages` asks for a sync, the round of syncs that the acknowledgement must wait for too. Otherwise 0.
    pub sync_round: u64,
    /// The log already has the batch. The offsets are those of the first attempt.
    pub duplicate: bool,
}

/// Result of DeleteRecords.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeletedRecords {
    pub log_start_offset: i64,
    /// The deletion is durable once `wait_durable(lsn)` returns.
    pub lsn: u64,
}

/// Options of a read.
#[derive(Debug, Clone, Copy)]
pub struct ReadOptions {
    pub max_bytes: usize,
    /// Return the first batch even if it is larger than `max_bytes`.
    pub min_one_batch: bool,
    /// Return only records below this offset: the high watermark, the last stable offset or the log end offset.
    pub upper: i64,
}

/// Whole batches, in offset order. The first may begin before the requested offset.
#[derive(Debug, Clone, Default)]
pub struct Slices {
    pub chunks: SmallVec<Bytes, 4>,
    pub bytes: usize,
    /// The offset after the last batch. Without batches, the requested offset.
    pub next_offset: i64,
}

impl Slices {
    /// No batches.
    pub fn empty(next_offset: i64) -> Slices {
        Slices { chunks: SmallVec::new(), bytes: 0, next_offset }
    }
    /// All batches in one buffer. Copies them if there are several chunks.
    pub fn into_bytes(self) -> Bytes {
        if self.chunks.len() == 1 {
            return self.chunks[0].clone();
        }
        let mut whole = Vec::with_capacity(self.bytes);
        self.chunks.iter().for_each(|chunk| whole.extend_from_slice(chunk));
        Bytes::from(whole)
    }
}

/// A record that was found by its timestamp, for ListOffsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampedOffset {
    pub offset: i64,
    pub timestamp: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
}
