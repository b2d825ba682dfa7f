//! A data directory (Kafka's log directory): the write-ahead log, the checkpoint, and the logs of its partitions.
//!
//! Segments and indexes have Kafka's format. Unlike Kafka, all partitions of a directory share one write-ahead log (WAL), so one
//! write to the disk makes the appends of all of them durable. The file formats are in `ottla-format`, and `ottla-repair` decides
//! what recovery repairs.
//!
//! # The path of a record
//!
//! 1. **Staged.** [`PartitionLog::append`] validates the batch, assigns its offsets, and adds an entry to the WAL's buffers. The
//!    batch can be read from memory from here on. Positions in the WAL (LSNs) count the bytes of its entries.
//! 2. **Durable.** One write, a *WAL group*, takes all entries that were staged since the last one. Large appends are *direct*:
//!    they are synced in their segment, and the group only refers to them. Now the record may be acknowledged. With
//!    `flush=none` nothing is synced here, so "durable" then only means that the record survives a killed process.
//! 3. **Flushed.** The flusher copies the batch to its segment in the background, without a sync.
//! 4. **Checkpointed.** The flusher syncs the segments and writes the state of all logs to `ottla.checkpoint`. The WAL files below
//!    that position are then recycled.
//!
//! # The states of a directory
//!
//! | state | meaning | next |
//! |--|--|--|
//! | Kafka's | It has Kafka's files and no checkpoint. | Opening it adopts it ([`migration`]). |
//! | recovering | It is locked. Recovery surveys it, replays the WAL and repairs the logs. | open, or an [`OpenError`] |
//! | open | It accepts appends. Each opening begins a new *WAL epoch*, and groups of older epochs are ignored. | any below |
//! | rejecting | A transient error lasts, such as a full disk. Clients get a retriable error. | open, without a restart |
//! | offline | A write or sync has failed for good ([`Failed`]). Nothing is acknowledged any more. | recovering, after a restart |
//! | closed | All records are in synced segments, and the checkpoint is marked clean. | recovering, or Kafka's by an export |
//!
//! # The states of a log
//!
//! A log leads or follows in one leader epoch, and accepts only appends of that role and epoch. The metadata log has no role. For a
//! move between directories, a *copy* (Kafka's future replica) fetches the log, which is then frozen and replaced. A log ends when
//! it is deleted, or *set aside*: moved to a `-stray` folder, where the operator can read or restore it.
//!
//! In any role, a log may lack records in two ways:
//!
//! - **Damaged** records ([`Damage`]) are listed by the log but cannot be read. Readers get an error for them, until a repair
//!   fetches them from another replica or the operator accepts their loss.
//! - A **gap** ([`Loss`]) is a range of offsets whose files are missing. Readers skip it. It is *awaited* until the records are
//!   back or the operator accepts the loss. A small *filler* segment replaces the transaction markers that were in it.
//!
//! # Invariants
//!
//! The order of the offsets is asserted whenever a log reports them, and recovery asserts that no loss is silent. The compiler
//! requires the reason of a removal. The others concern what a crash leaves on the disk, so the simulator and the crash tests check them.
//!
//! - **Offsets.** Log start offset <= local log start offset <= last stable offset <= high watermark <= log end offset. The first
//!   two differ only with tiered storage ([`Offsets`]).
//! - **The checkpoint and the WAL give the state.** Appends, truncations and deletions are WAL entries. A log stages them under its
//!   lock, so they are in its order. Replay uses the same state transitions as the live log, and skips what the checkpoint covers.
//! - **Removal follows its entry.** A segment file is truncated or deleted only once the entry that says so is on stable storage.
//!   Otherwise recovery could find a file missing without knowing why.
//! - **References follow their records.** A checkpoint lists only synced segments. With `flush=wal`, a direct append is synced
//!   before the group that refers to it is written.
//! - **A failed sync is final.** The kernel reports lost writes only once, so a later sync that succeeds proves nothing. The
//!   directory goes offline instead.
//! - **Deleting needs a reason.** Every removal has a [`RemovalReason`]. Records without one are set aside, not deleted.
//! - **No loss is silent.** If files are missing, the log keeps its end offset so that no offset is reused. The node then registers
//!   as after an unclean shutdown, so that the controller does not count on its replicas being complete (KIP-966).
//! - **Damaged bytes are never served.** Bytes from the disk are checked against their CRC before a reader gets them.
//! - **Recovery can be repeated.** It may be interrupted at any point, and so may the flusher and a migration.
//!
//! # The parts of the crate
//!
//! | module | job |
//! |--|--|
//! | `disk` | small files, pending syncs, gradual deletion, throttling |
//! | `read`, `write` | the parts of the read path and of the write path that all partitions share; the WAL is in `write` |
//! | `repair` | the records of damaged, missing and set-aside data, and the survey for recovery |
//! | [`partition`] | the log of one partition: append, read, flush, truncate |
//! | `upkeep` | the flusher, compaction, rewrites of damaged segments, deletion of folders |
//! | [`migration`], `recovery` | adoption from Apache Kafka and export to it; replay and repairs at startup |
//! | [`data_dir`], [`data_dirs`] | one directory, and all directories of a node |
//! | [`inspect`], [`verify`] | the operator's commands for a stopped node |
//!
//! Each module uses only those above it in the list below.

use ottla_format::{cleaner, lazy};
pub use ottla_format::{config, epochs, error, kafka_dir, producers, retention, segment};

pub mod validate;
pub mod options;
pub mod fault;
pub mod livelock;
mod disk;
mod read;
mod write;
mod repair;
mod volume;
pub mod partition;
mod registry;
mod upkeep;
pub mod migration;
mod recovery;
pub mod data_dir;
pub mod data_dirs;
pub mod inspect;
pub mod verify;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;

pub use config::LogConfig;
pub use data_dir::{DataDir, RecoveryReport};
pub use data_dirs::{DataDirs, IntactRun, RunStage, WalPositions};
pub use disk::pacer::WorkPiece;
pub use disk::small_file::read_small_file;
pub use fault::{AppendError, Failed, LogError, OpenError, ReadError, RepairError};
pub use livelock::LivelockDetector;
pub use options::{
    AppendOptions, Appended, DataDirOptions, DeletedRecords, DirIndex, FlushMode,
    LocalLogStartOffset, Offsets, ReadOptions, RecordsBuffer, Slices, TimestampedOffset,
    TopicIdPartition,
};
pub use ottla_repair::manifest::ScrubProgress;
pub use partition::{
    CleaningHold, CleaningNeed, ColdRead, ColdRecords, FileRun, FormerRole, LogDoubt, MovedOffset,
    PURGED_AND_DAMAGED, PartitionLog, ProgressListener, ReadOutcome, ReadView, SegmentPatch,
    SegmentScrub, Sendable, TieredPrefix, has_records_below,
};
pub use read::index;
pub use read::open_file::FileRange;
pub use recovery::INCOMPLETE_METADATA;
pub use repair::aside::{AsideLog, AsideReason};
pub use repair::damage::{Damage, RepairCounts};
pub use repair::loss::{LogGap, Loss};
pub use repair::removal_log::RemovalReason;
pub use upkeep::cleaning::{Cleaning, CleaningError, CleaningLimits, CleaningStep, CleaningTotals};
pub use upkeep::rewrite::SegmentRewrite;
pub use validate::BatchOrigin;
