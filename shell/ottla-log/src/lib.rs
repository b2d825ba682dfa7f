//! A data directory: write-ahead log, checkpoint, segments, indexes, recovery.
//!
//! Each module uses only those above it in this list. The modules up to `kafka_dir` are pure, except that they read
//! files through `ottla-env`.

pub mod error;
pub mod config;
pub mod validate;
pub mod epochs;
mod lazy;
pub mod producers;
pub mod index;
pub mod segment;
pub mod retention;
pub mod kafka_dir;

pub mod options;
pub mod fault;
mod note;
mod twin;
mod damage;
mod ledger;
mod owner;
mod aside;
mod loss;
mod arrivals;
mod trouble;
pub mod headway;
mod open_file;
mod salvage;
mod handles;
mod freeing;
mod pacer;
mod unsynced;
mod wal;
mod checkpoint;
mod cleaner;
mod space;
mod tail;
mod volume;
pub mod partition;
mod removal;
mod segment_writer;
mod cleaning;
mod rewrite;
mod registry;
mod names;
mod review;
mod flusher;
mod recovery;
pub mod handover;
pub mod data_dir;
pub mod data_dirs;
pub mod inspect;
pub mod verify;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;

pub use aside::{AsideLog, AsideReason};
pub use cleaning::{Cleaning, CleaningError, CleaningLimits, CleaningStep, CleaningTotals};
pub use config::LogConfig;
pub use damage::{Damage, RepairCounts, ScrubPlace};
pub use data_dir::{DataDir, RecoveryReport};
pub use data_dirs::{DataDirs, IntactRun, Mark, RunStage};
pub use fault::{AppendError, Failed, LogError, OpenError, ReadError, RepairError};
pub use headway::Headway;
pub use ledger::RemovalReason;
pub use loss::{LogGap, Loss};
pub use open_file::FileRange;
pub use options::{
    AppendOptions, Appended, DataDirOptions, DeletedRecords, DirIndex, FlushMode, Offsets,
    ReadOptions, Slices, TimestampedOffset, TopicIdPartition,
};
pub use pacer::WorkPiece;
pub use partition::{
    CleaningHold, CleaningNeed, ColdRead, ColdRecords, FileRun, FormerRole, LogDoubt, MovedOffset,
    PURGED_AND_DAMAGED, PartitionLog, ProgressListener, ReadOutcome, ReadView, SegmentPatch,
    SegmentScrub, Sendable, has_records_below,
};
pub use rewrite::SegmentRewrite;
pub use validate::BatchOrigin;
