//! [`RecoveringLog`] wraps a partition's log during recovery, and adds the operations that only recovery may use: replaying
//! entries, loading records from segments, recording missing offset ranges, and writing filler segments for them. Each step may be
//! repeated after a crash, until a checkpoint is written.

mod files;
mod gaps;
mod outcomes;
mod replay;
mod split;
mod gap_filler;
mod extra_records;
mod load;

use std::ops::Deref;
use std::sync::Arc;

pub(crate) use load::SyncedRecords;
use ottla_env::Env;
use ottla_repair::survey::SurveyedLog;
pub(crate) use replay::EntryError;

use super::{FlushError, LogState, PartitionLog};

/// A partition's log while its directory is being recovered.
pub(crate) struct RecoveringLog<E: Env>(pub(crate) Arc<PartitionLog<E>>);

impl<E: Env> Deref for RecoveringLog<E> {
    type Target = Arc<PartitionLog<E>>;

    fn deref(&self) -> &Arc<PartitionLog<E>> {
        &self.0
    }
}

impl<E: Env> RecoveringLog<E> {
    /// A summary of the log, as input for the recovery plan.
    pub(crate) fn surveyed(&self) -> SurveyedLog {
        let bytes = self.size_in_bytes();
        let state = self.state.lock();
        SurveyedLog {
            number: self.number,
            id: self.id.clone(),
            has_folder: state.file_work.has_folder,
            is_replicated: state.role.replicated,
            copying: state.role.copying,
            local_log_start: state.offsets.local_log_start,
            log_end: state.offsets.log_end,
            bytes,
            segments: state.segments.list.to_vec(),
        }
    }
}
