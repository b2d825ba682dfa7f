//! Keeps a read consistent that takes several steps to get a log's offsets, leader epochs, records and aborted transactions.
//!
//! No lock is held between the steps, because a read may wait for the disk. Instead the reader first takes a *view*, which
//! remembers the log's state, and at the end confirms that the log was not truncated or compacted meanwhile. Only that confirmation
//! returns the aborted transactions, so they always match the records that were read.

use std::ops::Range;

use ottla_env::Env;

use super::PartitionLog;
use crate::fault::ReadError;
use crate::options::Offsets;
use crate::read::index::AbortedTransaction;

/// A log as it was before a read.
#[derive(Debug, Clone, Copy)]
pub struct ReadView {
    pub offsets: Offsets,
    /// The value of `SegmentList::rewrites` at the beginning of the read. If it changes, the read is stale.
    rewrites: u64,
}

impl<E: Env> PartitionLog<E> {
    /// Begins a read. [`PartitionLog::confirm`] must end it.
    pub fn begin_read(&self) -> ReadView {
        let state = self.state.lock();
        ReadView { offsets: state.reported_offsets(), rewrites: state.segments.rewrites }
    }

    /// Ends a read of the offsets `read`. Returns their aborted transactions, if the reader `wants_aborted`. `None` if a
    /// truncation, a restart or the cleaner has changed the log since `view`: the caller must drop what it has read.
    ///
    /// # Errors
    /// If the records were deleted meanwhile. The log has forgotten their aborted transactions.
    pub fn confirm(
        &self,
        view: &ReadView,
        read: Range<i64>,
        wants_aborted: bool,
    ) -> Result<Option<Vec<AbortedTransaction>>, ReadError> {
        let state = self.state.lock();
        if state.deleted {
            return Err(ReadError::Deleted);
        }
        if state.segments.rewrites != view.rewrites {
            return Ok(None);
        }
        let local_log_start = state.offsets.local_log_start;
        let log_end = state.offsets.log_end;
        if read.start < local_log_start {
            return Err(ReadError::OffsetOutOfRange { local_log_start, log_end });
        }
        let mut aborted = Vec::new();
        if wants_aborted {
            state.derived.aborted.collect(read.start, read.end, &mut aborted);
        }
        Ok(Some(aborted))
    }
}
