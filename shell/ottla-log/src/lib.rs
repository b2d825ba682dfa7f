//! A data directory: write-ahead log, checkpoint, segments, indexes, recovery.
//!
//! Each module uses only those above it in this list. The formats are in `ottla-format`, and `ottla-repair` decides the repairs
//! of a start.

use ottla_format::{cleaner, lazy};
pub use ottla_format::{config, epochs, error, kafka_dir, producers, retention, segment};

pub mod validate;
pub mod index;
pub mod options;
pub mod fault;
mod small_file;
mod twin;
mod manifest;
mod damage;
mod ledger;
mod owner;
mod aside;
mod loss;
mod trouble;
pub mod headway;
mod open_file;
mod salvage;
mod handles;
mod freeing;
mod pacer;
mod unsynced;
mod retained;
mod wal;
mod checkpoint;
mod last_run;
mod survey;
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
pub mod handover;
mod recovery;
pub mod data_dir;
pub mod data_dirs;
pub mod inspect;
pub mod verify;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;

pub use aside::{AsideLog, AsideReason};
pub use cleaning::{Cleaning, CleaningError, CleaningLimits, CleaningStep, CleaningTotals};
pub use config::LogConfig;
pub use damage::{Damage, RepairCounts};
pub use data_dir::{DataDir, RecoveryReport};
pub use data_dirs::{DataDirs, IntactRun, Mark, RunStage};
pub use fault::{AppendError, Failed, LogError, OpenError, ReadError, RepairError};
pub use headway::Headway;
pub use ledger::RemovalReason;
pub use loss::{LogGap, Loss};
pub use open_file::FileRange;
pub use options::{
    AppendOptions, Appended, DataDirOptions, DeletedRecords, DirIndex, FlushMode, Offsets,
    ReadOptions, RecordsBuffer, Slices, TimestampedOffset, TopicIdPartition,
};
pub use ottla_repair::manifest::ScrubPlace;
pub use pacer::WorkPiece;
pub use partition::{
    CleaningHold, CleaningNeed, ColdRead, ColdRecords, FileRun, FormerRole, LogDoubt, MovedOffset,
    PURGED_AND_DAMAGED, PartitionLog, ProgressListener, ReadOutcome, ReadView, SegmentPatch,
    SegmentScrub, Sendable, TierFront, has_records_below,
};
pub use recovery::INCOMPLETE_METADATA;
pub use rewrite::SegmentRewrite;
pub use small_file::read_small_file;
pub use validate::BatchOrigin;
