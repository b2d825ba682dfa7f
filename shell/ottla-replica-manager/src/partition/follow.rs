//! Applies the leader's fetch response to a follower's log. Truncation may take long, so the fetcher runs it on a blocking thread
//! and reports when it is done.
//!
//! A *gap* is a range of offsets in a log whose segment files are missing. To *restart* a log is to empty it and begin again at a
//! given offset.

use bytes::Bytes;
use ottla_env::Env;
use ottla_log::producers::TransactionRule;
use ottla_log::{
    AppendError, AppendOptions, BatchOrigin, LogError, LogGap, Offsets, RecordsBuffer,
};
use ottla_protocol::ErrorCode;
use ottla_protocol::records::{BatchHeader, batches};
use ottla_replica::follower::{EpochEnd, FollowerAction, FollowerEvent, LeaderResponse};
use ottla_replica::leader::FollowerGaps;
use ottla_replica::{FetchPoint, Follower, LogBounds};

use super::hosted::HostedPartition;
use super::replica::ReplicaRole;

/// How long the follower waits before it checks again whether its log is durable up to the log end offset.
const DURABLE_PAUSE_MS: i64 = 5;
/// The last epoch of an empty log.
const NO_EPOCH: i32 = -1;

/// The leader's response for one partition.
pub(crate) enum PartitionFetchResponse {
    Records {
        records: Bytes,
        /// The whole response frame, of which `records` is a slice. If it is `None`, the log copies the records.
        frame: Option<Bytes>,
        high_watermark: i64,
        log_start: i64,
        /// The leader's cleaner has removed no tombstone and no transaction marker from this offset on.
        purged_end: Option<i64>,
    },
    /// The logs diverge. Contains the leader's newest epoch that is not above the follower's last epoch, and its end offset.
    Diverging(EpochEnd),
    OutOfRange,
    /// The leader has these records only in the tier.
    Tiered,
    /// The follower's log ends within a gap of the leader's log, and the operator has accepted the loss of that gap. The follower
    /// must not keep its records within the gap, because they may open transactions for which the leader has no marker.
    WithinGap {
        gap_start: i64,
        log_start: i64,
    },
    Refused,
}

impl PartitionFetchResponse {
    /// Cuts the response off before the first gap of the leader that a follower at `offset` must not skip. Returns that gap if no
    /// batch remains. With `stops_at_front`, a gap at the start of the leader's log also stops the follower, instead of making it
    /// restart its log after the gap.
    pub(crate) fn stop_at_gap<'a>(
        &mut self,
        gaps: &'a [LogGap],
        offset: i64,
        stops_at_front: bool,
    ) -> Option<&'a LogGap> {
        if stops_at_front && matches!(self, PartitionFetchResponse::OutOfRange) {
            let gap = LogGap::barrier(gaps, 0, offset)?;
            *self = PartitionFetchResponse::Refused;
            return Some(gap);
        }
        let PartitionFetchResponse::Records { records, log_start, .. } = self else { return None };
        let gap = LogGap::barrier(gaps, *log_start, offset)?;
        let before = batches(records).map_while(Result::ok);
        let before = before.take_while(|(header, _)| header.last_offset() < gap.offsets.start);
        let bytes = before.map(|(_, batch)| batch.len()).sum();
        if bytes == 0 {
            *self = PartitionFetchResponse::Refused;
            return Some(gap);
        }
        records.truncate(bytes);
        None
    }
}

/// The work that remains after a fetch response was applied.
#[derive(Debug, Default)]
pub(crate) struct AppliedFetch {
    /// Position in the write-ahead log that makes the appended records durable.
    pub(crate) lsn: Option<u64>,
    pub(crate) change: Option<LogChange>,
    /// The follower needs the start and end offset of the leader's log.
    pub(crate) asks_for_bounds: bool,
    pub(crate) begins_at_tier_end: bool,
}

/// A change of the log that blocks, because it reads or deletes files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogChange {
    Truncate { to: i64, below_high_watermark: bool },
    Restart { at: i64 },
    RaiseLogStart(i64),
}

impl<E: Env> HostedPartition<E> {
    /// The position to fetch from. `None` if this node does not follow, or has to wait before the next fetch.
    pub(crate) fn fetch_point(&self, now_ms: i64) -> Option<FetchPoint> {
        let role = self.replica.role.lock();
        let ReplicaRole::Follower(follower) = &*role else { return None };
        let bounds = self.bounds();
        let point = follower.fetch_point(now_ms, &bounds)?;
        assert!(
            point.offset == bounds.durable_end && point.offset == bounds.log_end,
            "a follower fetches from the durable end of its log, or from its first awaited gap"
        );
        Some(point)
    }

    /// The gaps of this replica, as it reports them to its leader.
    pub(crate) fn own_gaps(&self) -> Option<FollowerGaps> {
        let end = self.log.gaps().last()?.offsets.end;
        Some(FollowerGaps { deleted_to: self.log.deleted_to(), end })
    }

    /// Checks that this replica may serve a consumer from `offset`. A follower with a gap at or after `offset` may not, because the
    /// leader may have the missing records.
    pub fn check_serves(&self, offset: i64) -> Result<(), ErrorCode> {
        self.check_replica()?;
        if !self.is_leader() && self.own_gaps().is_some_and(|gaps| offset < gaps.end) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(())
    }

    /// When to ask [`HostedPartition::fetch_point`] again. `None` if this node does not follow.
    pub(crate) fn pauses_until(&self, now_ms: i64) -> Option<i64> {
        match &*self.replica.role.lock() {
            ReplicaRole::Follower(follower) if follower.leader() >= 0 => {
                // Without a deadline, the follower waits for records that are not durable yet, such as those it appended as a
                // leader.
                Some(follower.deadline_ms().unwrap_or(now_ms + DURABLE_PAUSE_MS))
            }
            _ => None,
        }
    }

    /// Applies the response to a fetch from `point`, with the leader's `gaps`. After
    /// [`AppendError::Busy`] nothing has changed: retry when the log has room.
    pub(crate) fn apply_response(
        &self,
        point: FetchPoint,
        found: &PartitionFetchResponse,
        gaps: &[LogGap],
        now_ms: i64,
    ) -> Result<AppliedFetch, AppendError> {
        let mut role = self.replica.role.lock();
        let ReplicaRole::Follower(follower) = &mut *role else {
            return Ok(AppliedFetch::default());
        };
        let before = follower.clone();
        let mut actions = Vec::new();
        let bounds = self.bounds();
        let is_current =
            (point.leader_epoch, point.offset) == (follower.leader_epoch(), bounds.log_end);
        let answer = match self.answer(found, gaps, &bounds) {
            LeaderResponse::Records { log_start, .. }
                if is_current && !self.log.settle_doubt(log_start) =>
            {
                LeaderResponse::Overlapping { log_start }
            }
            answer => answer,
        };
        follower.handle(now_ms, &bounds, FollowerEvent::Answered { point, answer }, &mut actions);
        let mut applied = AppliedFetch::default();
        let frees_space =
            actions.iter().any(|action| matches!(action, FollowerAction::RaiseLogStart(_)));
        for action in actions {
            let Err(error) = self.carry_out_follower(action, found, follower, &mut applied) else {
                continue;
            };
            *follower = before.clone();
            if matches!(error, AppendError::Busy) {
                return Err(error);
            }
            follower.handle(now_ms, &self.bounds(), FollowerEvent::Unreachable, &mut Vec::new());
            // On a full disk the append fails. Go on anyway, because raising the log start offset frees space.
            if !(frees_space && error.kafka_code() == ErrorCode::KafkaStorageError) {
                return Err(error);
            }
        }
        if let LeaderResponse::Records { log_start, .. } = answer {
            // The leader's log start offset may be high only because the leader has lost its first files. So delete only the
            // records that the leader has really deleted.
            let deleted_to = LogGap::deleted_to(gaps, log_start);
            let own = self.log.deleted_to();
            self.log.forget_deleted(deleted_to.min(own).min(bounds.log_start));
            // A deletion that ends within a gap changes no offset of this log. It must be stored nevertheless, or the deleted
            // records would reappear when the missing files are restored.
            let is_in_gap = is_current && own < bounds.log_start && applied.change.is_none();
            if is_in_gap || matches!(applied.change, Some(LogChange::RaiseLogStart(_))) {
                applied.change = (deleted_to > own).then_some(LogChange::RaiseLogStart(deleted_to));
            }
        }
        if matches!(answer, LeaderResponse::Outdated { .. }) && applied.change.is_some() {
            tracing::info!(
                partition = %self.log.id(),
                "this replica fetches its compacted log anew: its last record is older than \
                 delete.retention.ms, so the leader may have dropped tombstones that it needs"
            );
        }
        Ok(applied)
    }

    /// Applies the start and end offset of the leader's log, which [`AppliedFetch::asks_for_bounds`] has asked for.
    pub(crate) fn take_bounds(
        &self,
        leader_epoch: i32,
        log_start: i64,
        log_end: i64,
        gaps: &[LogGap],
        now_ms: i64,
    ) -> Option<LogChange> {
        let mut role = self.replica.role.lock();
        let ReplicaRole::Follower(follower) = &mut *role else { return None };
        let mut actions = Vec::new();
        let lacks = || (self.log.missing(), self.log.has_unproven_start());
        let lacked = lacks();
        if leader_epoch == follower.leader_epoch() {
            if lacked.0.is_some() {
                self.log.keep_gaps_below(log_start);
            }
            self.log.settle_start(log_start);
        }
        // If the leader lacks the missing records too, this log's own bounds have just changed and no truncation is needed. The
        // follower then backs off, and fetches again with its new bounds.
        let event = match lacks() == lacked {
            true => FollowerEvent::Bounds { leader_epoch, log_start, log_end },
            false => FollowerEvent::Unreachable,
        };
        follower.handle(now_ms, &self.bounds(), event, &mut actions);
        // A leader of an earlier release adds this replica to the ISR at its next fetch. So if the leader has deleted the records
        // of the gaps, that deletion must be stored here first. It stops at the local log start offset and removes no record,
        // because the leader has not yet checked this log for divergence.
        let deleted_to = LogGap::deleted_to(gaps, log_start)
            .min(self.log.offsets().local_log_start_offset.get());
        let ends_gaps = self.log.missing() != lacked.0 && self.log.deleted_to() < deleted_to;
        actions
            .into_iter()
            .find_map(log_change_of)
            .or(ends_gaps.then_some(LogChange::RaiseLogStart(deleted_to)))
    }

    /// Carries out a change that the follower asked for in `epoch`. `gaps` are those of the leader's log. Blocks, because it reads
    /// and deletes files. Returns the position in the write-ahead log to wait for.
    pub(crate) fn change_log(
        &self,
        epoch: i32,
        change: LogChange,
        gaps: &[LogGap],
    ) -> Result<u64, LogError> {
        let partition = self.log.id();
        match change {
            LogChange::Truncate { to, below_high_watermark } => {
                let Offsets { high_watermark, log_end, .. } = self.log.offsets();
                // A log with a gap is truncated only to fetch the same records again.
                let has_diverged = self.log.missing().is_none();
                if below_high_watermark {
                    tracing::warn!(
                        %partition, high_watermark, epoch,
                        "this replica sets its committed records from offset {to} on aside: the new \
                         leader was elected uncleanly and does not have them, or one of the two logs has a gap"
                    );
                }
                let lsn = self.log.truncate_following(epoch, to)?;
                if has_diverged {
                    self.report_truncation(to, high_watermark, log_end);
                }
                Ok(lsn)
            }
            LogChange::Restart { at } => {
                // The simulator matches this log line by its name and fields, so keep them unchanged.
                tracing::debug!(
                    name: "log_restart", %partition, at, epoch, is_copy = self.log.is_copy(),
                    "restarted the replica's log at the start of the leader's log"
                );
                // If the leader's log starts with a gap, those records were lost, not deleted. This replica may have their only
                // copy, so it saves them in a `-stray` folder.
                self.log.copy_aside(LogGap::deleted_to(gaps, at)..at)?;
                self.log.restart_following(epoch, at)
            }
            LogChange::RaiseLogStart(offset) => {
                let offset = offset.min(self.log.offsets().high_watermark);
                self.log.delete_records_before(offset).map(|deleted| deleted.lsn)
            }
        }
    }

    /// Tells the follower's state machine that its last append or log change in `epoch` is durable, or will never be.
    pub(crate) fn done(&self, epoch: i32, now_ms: i64) {
        self.as_follower(epoch, now_ms, FollowerEvent::Done);
    }

    /// Tells the follower's state machine that the [`LogChange`] that it asked for in `epoch` has failed.
    pub(crate) fn log_change_failed(&self, epoch: i32, now_ms: i64) {
        self.as_follower(epoch, now_ms, FollowerEvent::CutFailed);
    }

    /// Tells the follower that the leader of `epoch` did not answer, or that the response was of no use.
    pub(crate) fn unreachable(&self, epoch: i32, now_ms: i64) {
        self.as_follower(epoch, now_ms, FollowerEvent::Unreachable);
    }

    fn as_follower(&self, epoch: i32, now_ms: i64, event: FollowerEvent) {
        if let ReplicaRole::Follower(follower) = &mut *self.replica.role.lock()
            && follower.leader_epoch() == epoch
        {
            follower.handle(now_ms, &self.bounds(), event, &mut Vec::new());
        }
    }

    fn answer(
        &self,
        found: &PartitionFetchResponse,
        gaps: &[LogGap],
        own: &LogBounds,
    ) -> LeaderResponse {
        if let PartitionFetchResponse::Records { log_start, .. } = found
            && own.log_end == 0
            && self.log.has_unproven_start()
        {
            return LeaderResponse::Overlapping { log_start: *log_start };
        }
        match found {
            PartitionFetchResponse::WithinGap { gap_start, log_start } => {
                answer_within_gap(*gap_start, *log_start, own)
            }
            // Do not truncate to this log's gap: the records after the gap may be the only good copy of records that the leader
            // lacks.
            PartitionFetchResponse::Records { log_start, purged_end, .. }
                if self.log.missing().is_some()
                    && (*purged_end == Some(ottla_log::PURGED_AND_DAMAGED)
                        || LogGap::barrier(gaps, *log_start, own.log_end).is_some()) =>
            {
                LeaderResponse::Refused
            }
            // The leader has the records from this log's first gap on. Truncate to the gap, so that they are fetched again.
            PartitionFetchResponse::Records { .. } if self.log.missing().is_some() => {
                let gap = EpochEnd { epoch: 0, end_offset: own.log_end };
                match own.log_start < own.log_end {
                    true => LeaderResponse::Diverging { leaders: gap, own: gap },
                    false => LeaderResponse::Overlapping { log_start: self.restart_offset(own) },
                }
            }
            PartitionFetchResponse::Records { records, log_start, .. }
                if *log_start >= own.log_end && overlaps(records, own) =>
            {
                LeaderResponse::Overlapping { log_start: *log_start }
            }
            PartitionFetchResponse::Records {
                records,
                high_watermark,
                log_start,
                purged_end,
                ..
            } if self.is_outdated(records, *high_watermark, own)
                && purged_end.is_none_or(|end| end > own.log_end) =>
            {
                match *purged_end == Some(ottla_log::PURGED_AND_DAMAGED) {
                    true => LeaderResponse::Refused,
                    false => LeaderResponse::Outdated { log_start: *log_start },
                }
            }
            PartitionFetchResponse::Records { records, high_watermark, log_start, .. } => {
                LeaderResponse::Records {
                    high_watermark: *high_watermark,
                    log_start: *log_start,
                    is_empty: records.is_empty(),
                }
            }
            PartitionFetchResponse::Diverging(leaders) => {
                let (epoch, end_offset) = self.log.end_offset_for_epoch(leaders.epoch);
                LeaderResponse::Diverging { leaders: *leaders, own: EpochEnd { epoch, end_offset } }
            }
            PartitionFetchResponse::OutOfRange => LeaderResponse::OutOfRange,
            PartitionFetchResponse::Tiered => LeaderResponse::Tiered,
            PartitionFetchResponse::Refused => LeaderResponse::Refused,
        }
    }

    /// The offset at which a log restarts if it begins with a gap. A restart declares all earlier records deleted, so it must not
    /// lie above records that are still in the tier.
    fn restart_offset(&self, own: &LogBounds) -> i64 {
        let offsets = self.log.offsets();
        if offsets.has_tiered() { offsets.log_start_offset.min(own.log_end) } else { own.log_end }
    }

    /// Whether this log may still have records that the leader's cleaner has removed together with their tombstone or transaction
    /// marker. This follower would then never learn of the removal.
    fn is_outdated(&self, records: &Bytes, high_watermark: i64, own: &LogBounds) -> bool {
        self.replica.whole_copy.extends_old_log(own, !records.is_empty(), high_watermark)
            && self.log.may_miss_tombstones()
            && has_holes(records, own.log_end)
    }

    fn carry_out_follower(
        &self,
        action: FollowerAction,
        found: &PartitionFetchResponse,
        follower: &Follower,
        applied: &mut AppliedFetch,
    ) -> Result<(), AppendError> {
        match action {
            FollowerAction::Append => {
                let PartitionFetchResponse::Records { records, frame, .. } = found else {
                    return Ok(());
                };
                self.watchers().appending(records.len());
                let options = AppendOptions {
                    leader_epoch: follower.leader_epoch(),
                    origin: BatchOrigin::Replica,
                    now_ms: 0,
                    defer_write: true,
                    transaction: TransactionRule::Any,
                };
                let buffer = frame.as_ref().map_or(RecordsBuffer::Pooled, RecordsBuffer::Request);
                applied.lsn = Some(self.log.append_from(buffer, records.clone(), &options)?.lsn);
            }
            FollowerAction::RaiseHighWatermark(offset) => self.log.advance_high_watermark(offset),
            FollowerAction::AskBounds => applied.asks_for_bounds = true,
            FollowerAction::BeginAtTierEnd => applied.begins_at_tier_end = true,
            FollowerAction::Truncate { .. }
            | FollowerAction::Restart { .. }
            | FollowerAction::RaiseLogStart(_) => {
                applied.change = log_change_of(action);
            }
        }
        Ok(())
    }

    fn bounds(&self) -> LogBounds {
        let offsets = self.log.offsets();
        if offsets.local_log_start_offset.get() > 0 && self.log.has_unproven_start() {
            // The log's files were moved or restored, and the leader may have records below their first offset. Report an empty
            // log, so that the leader does not assume that this replica has those records.
            return LogBounds {
                log_start: 0,
                high_watermark: 0,
                durable_end: 0,
                log_end: 0,
                last_epoch: NO_EPOCH,
            };
        }
        if let Some(missing) = self.log.missing() {
            // The leader assumes that a follower has every record below its fetch offset. So report the first gap as the log's end.
            return LogBounds {
                log_start: offsets.local_log_start_offset.get().min(missing.start),
                high_watermark: offsets.high_watermark.min(missing.start),
                durable_end: missing.start,
                log_end: missing.start,
                last_epoch: self.log.epoch_before(missing.start).unwrap_or(NO_EPOCH),
            };
        }
        LogBounds {
            log_start: offsets.local_log_start_offset.get(),
            high_watermark: offsets.high_watermark,
            durable_end: offsets.durable_end,
            log_end: offsets.log_end,
            last_epoch: self.log.last_epoch().map_or(NO_EPOCH, |last| last.epoch),
        }
    }
}

/// Whether the first batch begins below the end of a log that has records.
fn overlaps(records: &[u8], log: &LogBounds) -> bool {
    log.log_start < log.log_end
        && BatchHeader::parse(records).is_ok_and(|first| first.base_offset < log.log_end)
}

/// Whether these batches lack an offset between `from` and their end.
fn has_holes(records: &Bytes, mut from: i64) -> bool {
    batches(records).map_while(Result::ok).any(|(header, _)| {
        let expected = std::mem::replace(&mut from, header.next_offset());
        header.base_offset > expected || header.records_count <= header.last_offset_delta
    })
}

fn log_change_of(action: FollowerAction) -> Option<LogChange> {
    match action {
        FollowerAction::Truncate { to, below_high_watermark } => {
            Some(LogChange::Truncate { to, below_high_watermark })
        }
        FollowerAction::Restart { at } => Some(LogChange::Restart { at }),
        FollowerAction::RaiseLogStart(offset) => Some(LogChange::RaiseLogStart(offset)),
        FollowerAction::Append
        | FollowerAction::RaiseHighWatermark(_)
        | FollowerAction::AskBounds
        | FollowerAction::BeginAtTierEnd => None,
    }
}

/// Converts the error code of a fetched partition.
pub(crate) fn found_error(code: ErrorCode) -> PartitionFetchResponse {
    match code {
        ErrorCode::OffsetOutOfRange => PartitionFetchResponse::OutOfRange,
        ErrorCode::OffsetMovedToTieredStorage => PartitionFetchResponse::Tiered,
        _ => PartitionFetchResponse::Refused,
    }
}

/// The response for a follower whose log ends within an accepted gap of the leader. The follower truncates to the start of the gap,
/// or restarts its log if no record would remain.
fn answer_within_gap(gap_start: i64, log_start: i64, own: &LogBounds) -> LeaderResponse {
    let gap = EpochEnd { epoch: 0, end_offset: gap_start };
    match own.log_start < own.log_end.min(gap_start) {
        true => LeaderResponse::Diverging { leaders: gap, own: gap },
        false => LeaderResponse::Overlapping { log_start },
    }
}
