//! This node's role in a partition: leader or follower, with or without other replicas. It changes while the
//! partition is in use.
//!
//! Each append names the leader epoch that it was made in. The log compares it with its role under the lock that
//! assigns offsets, so an append that began in one epoch cannot end in another.
//!
//! A log is *in doubt* if it may have committed records that its leader never had, for example after an unclean election. To *set
//! aside* records is to move them to a `-stray` folder instead of deleting them.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::ErrorCode;

use super::{LogState, MovedOffset, PartitionLog};
use crate::epochs::EpochEntry;
use crate::fault::LogError;
use crate::validate::BatchOrigin;
use crate::write::checkpoint::CopyState;
use crate::write::wal::EntryKind;

/// Role of a log among the replicas of its partition.
pub(crate) struct LogRole {
    pub(crate) source: AppendSource,
    /// If true, the followers' fetches move the high watermark. If false, it moves as soon as records are durable on this node.
    pub(crate) replicated: bool,
    /// The last high watermark that was written to the write-ahead log, from which the next start continues.
    pub(crate) noted_commit: i64,
    /// Records below this offset may be committed, even above the high watermark, so a truncation sets them aside. This is set if
    /// the log does not know its real high watermark, for example because its folder was restored.
    pub(crate) presumed_commit: i64,
    /// Set if the log may have diverged from its leader's history. It is cleared once a leader has compared the logs.
    pub(crate) doubt: Option<LogDoubt>,
    /// The log start offset is only assumed and may be too high, until a leader confirms it. Either an operator has moved or
    /// restored the folder, perhaps without its oldest files, or recovery or a truncation has left the log without records and
    /// epochs.
    pub(crate) is_start_guessed: bool,
    /// The replica is in the ISR or the ELR, so it may be elected. It must keep its log end offset, which rules out truncating and
    /// refetching. Its log start offset therefore counts as confirmed.
    pub(crate) may_lead: bool,
    /// A follower does not truncate and refetch for a gap (a missing offset range) that ends at or below this offset.
    pub(crate) kept_gaps_end: i64,
    pub(crate) copying: CopyState,
    /// The log has every tombstone and marker from this offset on. It is not stored, so after a restart it is the log end offset.
    pub(crate) purged_end: i64,
}

/// Why a log may have committed records that its leader never had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogDoubt {
    /// An unclean election has chosen another replica.
    PassedOver,
    /// The node has missed a part of the metadata log, which may have contained an unclean election.
    Unknown,
}

/// The appends that a log accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppendSource {
    /// All of them: the log has no role yet, or never gets one, like the metadata log.
    Any,
    /// This node leads in this epoch. Clients append; the log is never truncated.
    Leading(i32),
    /// This node follows in this epoch. Only the leader's records are appended.
    Following(i32),
    /// No appends and no truncation, because a copy in another directory is about to replace the log.
    Frozen,
}

impl Default for LogRole {
    fn default() -> LogRole {
        LogRole {
            source: AppendSource::Any,
            replicated: false,
            noted_commit: 0,
            presumed_commit: 0,
            doubt: None,
            is_start_guessed: false,
            may_lead: false,
            kept_gaps_end: 0,
            copying: CopyState::default(),
            purged_end: 0,
        }
    }
}

/// Whether a log has neither records nor leader epochs, as after a restart at its leader's local log start offset.
fn is_blank(state: &LogState) -> bool {
    state.offsets.local_log_start == state.offsets.log_end
        && state.derived.epochs.latest().is_none()
}

impl<E: Env> PartitionLog<E> {
    /// Makes this node the leader in `epoch`. The epoch begins at the log end offset, unless the log knows it already. From here on
    /// the log cannot be truncated.
    ///
    /// # Errors
    /// If the directory is offline.
    pub fn lead(self: &Arc<Self>, epoch: i32) -> Result<(), LogError> {
        self.assign_leader_epoch(epoch)?;
        let mut state = self.state.lock();
        let log_end = state.offsets.log_end;
        let role = &mut state.role;
        (role.source, role.doubt) = (AppendSource::Leading(epoch), None);
        (role.is_start_guessed, role.kept_gaps_end) = (false, log_end);
        Ok(())
    }

    /// Makes this node a follower in `epoch`: the log accepts only records of that epoch's leader.
    pub fn follow(&self, epoch: i32) {
        let role = &mut self.state.lock().role;
        let before = std::mem::replace(&mut role.source, AppendSource::Following(epoch));
        // A replica that cannot be elected may truncate to refetch its missing records. It can only join the ISR by fetching in
        // this new epoch, so that is still safe.
        if before != role.source && !role.may_lead {
            role.kept_gaps_end = 0;
        }
    }

    /// Treats all present records as committed, so that a truncation sets them aside instead of just deleting them. The high
    /// watermark may be older than the last acknowledgement: a follower learns it late, and a crash can move it back.
    pub fn presume_committed(&self, doubt: LogDoubt) {
        let mut state = self.state.lock();
        (state.role.presumed_commit, state.role.doubt) = (state.offsets.log_end, Some(doubt));
    }

    /// Why the log may have committed records that its leader never had. `None` once a leader has compared the logs.
    pub fn doubt(&self) -> Option<LogDoubt> {
        self.state.lock().role.doubt
    }

    /// Call this when a leader whose log start offset is `leaders_start` has found no divergence. Returns false if the log is still
    /// in doubt, because the two logs have no offset in common that the leader could compare. The follower must then discard its
    /// log and refetch.
    pub fn settle_doubt(&self, leaders_start: i64) -> bool {
        let mut state = self.state.lock();
        let log_end = state.offsets.log_end;
        if leaders_start < log_end && (state.role.may_lead || !is_blank(&state)) || log_end == 0 {
            state.role.doubt = None;
        }
        state.role.doubt.is_none()
    }

    /// Whether it is unconfirmed that the leader has deleted the records below this log's start. If this replica became leader, all
    /// replicas would delete them.
    ///
    /// That is the case if the start offset is only assumed, or if the log may have diverged and has no first records that a leader
    /// could compare.
    pub fn has_unproven_start(&self) -> bool {
        let gap_start = self.missing().map_or(i64::MAX, |gap| gap.start);
        let state = self.state.lock();
        let local_log_start = state.offsets.local_log_start;
        let is_in_doubt =
            state.role.doubt.is_some() && (is_blank(&state) || gap_start <= local_log_start);
        local_log_start.min(gap_start) > 0
            && !state.role.may_lead
            && (state.role.is_start_guessed || is_in_doubt)
    }

    /// Confirms an assumed start offset, such as that of an imported folder, if the leader's log starts there or later.
    pub fn settle_start(&self, leaders_start: i64) {
        let gap_start = self.missing().map_or(i64::MAX, |gap| gap.start);
        let mut state = self.state.lock();
        state.role.is_start_guessed &= leaders_start < state.offsets.local_log_start.min(gap_start);
    }

    /// Records whether the metadata has this replica in the ISR or the ELR.
    pub fn note_may_lead(&self, may_lead: bool) {
        let role = &mut self.state.lock().role;
        role.may_lead = may_lead;
        role.is_start_guessed &= !may_lead;
    }

    pub(crate) fn note_guessed_start(&self) {
        let mut state = self.state.lock();
        state.role.is_start_guessed = state.offsets.local_log_start > 0;
    }

    /// Treats the start offset of a log without records and epochs as unconfirmed. Such a log may come from a backup, and no
    /// metadata would show that an unclean election has since replaced its history.
    pub(crate) fn guess_start_if_blank(&self) {
        if is_blank(&self.state.lock()) {
            self.note_guessed_start();
        }
    }

    /// Whether the log has nothing but a start offset, and that offset belongs to a history that an unclean election has replaced.
    pub fn is_void(&self) -> bool {
        let state = self.state.lock();
        state.role.doubt == Some(LogDoubt::PassedOver) && is_blank(&state)
    }

    /// Sets whether followers move the high watermark (`true`) or this node's disk alone.
    ///
    /// # Errors
    /// If the directory is offline.
    pub fn set_replicated(self: &Arc<Self>, replicated: bool) -> Result<(), LogError> {
        let moved = {
            let mut state = self.state.lock();
            if state.deleted || state.role.replicated == replicated {
                return Ok(());
            }
            self.stage_commit(&mut state, replicated)?;
            let high_watermark = state.offsets.high_watermark;
            state.note_commit(high_watermark, replicated)
        };
        if moved {
            self.notify(MovedOffset::HighWatermark);
        }
        Ok(())
    }

    /// Whether followers move the high watermark.
    pub fn is_replicated(&self) -> bool {
        self.state.lock().role.replicated
    }

    /// Writes the high watermark of a replicated partition to the write-ahead log, so that the next start knows it.
    ///
    /// # Errors
    /// If the directory is offline.
    pub fn note_high_watermark(self: &Arc<Self>) -> Result<(), LogError> {
        let mut state = self.state.lock();
        let is_noted = state.offsets.high_watermark == state.role.noted_commit;
        if state.deleted || !state.role.replicated || is_noted {
            return Ok(());
        }
        self.stage_commit(&mut state, true)
    }

    /// The newest leader epoch of the records below the log end offset, and its first offset.
    pub fn last_epoch(&self) -> Option<EpochEntry> {
        self.state.lock().derived.epochs.latest()
    }

    /// The leader epoch of the last record, also if retention has deleted it. An epoch without records does not count.
    pub fn epoch_of_last_record(&self) -> Option<i32> {
        let state = self.state.lock();
        let epochs = &state.derived.epochs;
        let log_end = state.offsets.log_end;
        let of_deleted =
            || if log_end > 0 { epochs.latest().map(|entry| entry.epoch) } else { None };
        epochs.epoch_for_offset(log_end - 1).or_else(of_deleted)
    }

    /// The leader epoch of the record before `offset`, if the log has records there.
    pub fn epoch_before(&self, offset: i64) -> Option<i32> {
        let state = self.state.lock();
        if offset <= state.offsets.local_log_start {
            return None;
        }
        state.derived.epochs.epoch_for_offset(offset - 1)
    }

    fn stage_commit(
        self: &Arc<Self>,
        state: &mut LogState,
        replicated: bool,
    ) -> Result<(), LogError> {
        let offset = state.offsets.high_watermark;
        let extra = i64::from(replicated);
        self.stage_control(state, EntryKind::Commit, offset, extra)?;
        state.role.noted_commit = offset;
        Ok(())
    }
}

impl AppendSource {
    /// Checks that the log accepts an append made in `epoch`.
    pub(super) fn check(self, origin: BatchOrigin, epoch: i32) -> Result<(), ErrorCode> {
        let fits = match self {
            AppendSource::Any => true,
            AppendSource::Leading(leading) => origin != BatchOrigin::Replica && leading == epoch,
            AppendSource::Following(following) => {
                origin == BatchOrigin::Replica && following == epoch
            }
            AppendSource::Frozen => false,
        };
        if fits { Ok(()) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    /// Checks that the log may be truncated. A leader's log never is: followers must match it. A follower truncates
    /// only in the epoch in which it was asked to (`asked`).
    pub(super) fn check_truncation(self, asked: Option<i32>) -> Result<(), LogError> {
        let fits = match self {
            AppendSource::Any => true,
            AppendSource::Following(epoch) => asked.is_none_or(|asked| asked == epoch),
            AppendSource::Leading(_) | AppendSource::Frozen => false,
        };
        if fits {
            return Ok(());
        }
        let code = ErrorCode::NotLeaderOrFollower;
        let message = format!("the log cannot be truncated: its role has changed to {self:?}");
        Err(LogError::Refused { code, message })
    }
}
