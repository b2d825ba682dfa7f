//! A data directory: write-ahead log, checkpoint, segments, indexes, recovery.
//!
//! Each module uses only those above it in this list. The formats are in `ottla-format`, and `ottla-repair` decides the repairs
//! of a start.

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
pub use data_dirs::{DataDirs, IntactRun, Mark, RunStage};
pub use disk::pacer::WorkPiece;
pub use disk::small_file::read_small_file;
pub use fault::{AppendError, Failed, LogError, OpenError, ReadError, RepairError};
pub use livelock::Headway;
pub use migration as handover;
pub use options::{
    AppendOptions, Appended, DataDirOptions, DeletedRecords, DirIndex, FlushMode, Offsets,
    ReadOptions, RecordsBuffer, Slices, TimestampedOffset, TopicIdPartition,
};
pub use ottla_repair::manifest::ScrubPlace;
pub use partition::{
    CleaningHold, CleaningNeed, ColdRead, ColdRecords, FileRun, FormerRole, LogDoubt, MovedOffset,
    PURGED_AND_DAMAGED, PartitionLog, ProgressListener, ReadOutcome, ReadView, SegmentPatch,
    SegmentScrub, Sendable, TierFront, has_records_below,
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
