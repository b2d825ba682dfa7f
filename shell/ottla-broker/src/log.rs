//! The types of `ottla-log` that the broker uses.

pub(crate) use ottla_log::producers::{ProducerState, TransactionGuard, TransactionRule};
pub(crate) use ottla_log::validate::RecordError;
pub(crate) use ottla_log::{
    AppendError, AppendOptions, Appended, AsideLog, AsideReason, BatchOrigin, Cleaning,
    CleaningError, CleaningHold, CleaningLimits, CleaningNeed, ColdRead, ColdRecords, Damage,
    DataDir, DataDirOptions, DataDirs, FileRange, FileRun, FlushMode, Headway, LogConfig, LogDoubt,
    LogError, LogGap, Loss, Mark, MovedOffset, Offsets, OpenError, PartitionLog, ProgressListener,
    ReadError, ReadOptions, ReadOutcome, ReadView, RecordsBuffer, RemovalReason, RepairError,
    RunStage, ScrubPlace, SegmentPatch, Sendable, Slices, TierFront, TimestampedOffset,
    TopicIdPartition, WorkPiece,
};
