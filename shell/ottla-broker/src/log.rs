//! The types of `ottla-log` that the broker uses.

pub(crate) use ottla_log::producers::{ProducerState, TransactionRule, VerificationGuard};
pub(crate) use ottla_log::validate::RecordError;
pub(crate) use ottla_log::{
    AppendError, AppendOptions, Appended, AsideLog, AsideReason, ColdRead, ColdRecords, DataDir,
    DataDirOptions, DataDirs, FileRange, FileRun, FlushMode, LogConfig, LogDoubt, LogError, LogGap,
    Loss, Offsets, OpenError, PartitionLog, ReadError, ReadOptions, ReadOutcome, ReadView,
    RecordsBuffer, RunStage, Sendable, Slices, TimestampedOffset, WalPositions, WorkPiece,
};
