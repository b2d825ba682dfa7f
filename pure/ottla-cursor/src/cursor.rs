//! The state machine of a reader in one partition.
//!
//! After an unclean election or a restore, other records may have the offsets that were read. Three checks find that out. Each is
//! made only if the position has the fact for it:
//!
//! | fact | the log has diverged if | notices |
//! |--|--|--|
//! | the newest timestamp | it has a newer record below the position | a single node that has lost records, and kept its leader epoch |
//! | the leader epoch | the leader says so (KIP-320) | every unclean election, and every log that is too short |
//! | a fingerprint | it has another record at that offset | the first case, also if the new records have older timestamps |
//!
//! A replica that was copied after a compaction knows only the epochs of the batches that were left, and a restored log may have its
//! epochs in any order. So the leader's word alone is no proof: the cursor fetches a batch that it has read in that epoch, and looks at
//! its epoch now. Otherwise a move of replicas would make a reader repeat records, or stop a healthy table.

use std::collections::VecDeque;
use std::ops::Range;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::records::{BatchError, BatchHeader};

use crate::batches::{FetchedBatch, FetchedBatches};
use crate::position::{Fingerprint, LogPosition};

/// A reader's position in one partition, and how far it has been checked against the leader's log.
#[derive(Debug)]
pub struct PartitionCursor {
    options: CursorOptions,
    position: LogPosition,
    state: CursorState,
    /// The epochs that were read before that of the position, each with its first offset. The oldest is first.
    earlier_epochs: VecDeque<(i32, i64)>,
    /// The position's epoch and a leader's, if that leader's log has the position although it does not know the epoch.
    excused: Option<(i32, i32)>,
    /// The log start offset that the leader has reported since the last reconnect.
    log_start_offset: i64,
    /// An offset below the position at which the log has a record that is newer than all that were read.
    unread: Option<i64>,
    /// `None` until the reader says so.
    is_compacted: Option<bool>,
    /// Since when the leaders have contradicted the position.
    doubted_since_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct CursorOptions {
    /// Whether the reader answers [`CursorStep::FindTime`].
    pub compares_time: bool,
    /// A divergence is reported once the leader has shown it for this long.
    pub doubt_ms: i64,
    /// The same for a leader whose epoch is older than the position's. A leader that has been replaced has a short log too, until
    /// it is fenced. After a restore, the epochs stay lower.
    pub old_leader_doubt_ms: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CursorState {
    ComparingTime,
    /// No leader has accepted the position since the last reconnect.
    CheckingEpoch,
    /// The leader with this epoch says that the logs differ from `divergence` on. The batch at `probe` must confirm that.
    Confirming {
        probe: i64,
        divergence: i64,
        is_shorter: bool,
        leader_epoch: i32,
    },
    ComparingRecord(i64, Fingerprint),
    Reading,
    /// The leader has answered OFFSET_OUT_OF_RANGE.
    Locating,
}

/// What the reader must ask the leader next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CursorStep {
    /// A fetch, for [`PartitionCursor::accept`].
    Fetch(FetchPoint),
    /// The first offset with at least this timestamp, for [`PartitionCursor::accept_time`].
    FindTime(i64),
    /// The log start offset and the high watermark, for [`PartitionCursor::accept_bounds`].
    FindBounds,
}

/// The fields `fetch_offset` and `last_fetched_epoch` of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPoint {
    pub offset: i64,
    pub last_epoch: i32,
}

/// The circumstances of an answer.
#[derive(Debug, Clone, Copy)]
pub struct LeaderView {
    /// The `current_leader_epoch` of the request, or -1. Without it, a follower that merely lags looks like a truncated leader.
    pub epoch: i32,
    /// False if the cluster has no other broker.
    pub may_be_deposed: bool,
    /// The time, by a clock that never goes back.
    pub now_ms: i64,
}

/// The meaning of an answer. The position has not moved.
#[derive(Debug)]
pub enum CursorEvent {
    /// The log continues the position with these batches. There may be none.
    Batches(FetchedBatches),
    /// A check has gone on, or the answer was outdated. Take the next step at once.
    Checking,
    /// The leader contradicts the position, or itself, but that may pass. Renew the metadata, and back off.
    Doubt,
    /// The log no longer has these offsets, which begin at the position.
    Gap(Range<i64>),
    Divergence(Divergence),
    /// The leader says that the logs differ from this offset on, but compaction has removed each batch that could confirm or refute
    /// that. The cursor goes on at its position. `is_shorter` is false if the leader merely lacks the position's epoch.
    Unproven {
        from: i64,
        is_shorter: bool,
    },
    /// The leader has answered with an error other than OFFSET_OUT_OF_RANGE.
    Rejected(ErrorCode),
    /// The batch that a check needs is damaged.
    Damaged(BatchError),
}

/// The log no longer has records that were read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Divergence {
    /// The logs differ from this offset on.
    From(i64),
    /// The log has another record at this offset. Nothing tells where the difference begins.
    OtherRecord(i64),
}

impl PartitionCursor {
    pub fn new(position: LogPosition, options: CursorOptions) -> PartitionCursor {
        let mut cursor = PartitionCursor {
            options,
            position,
            state: CursorState::Reading,
            earlier_epochs: VecDeque::new(),
            excused: None,
            log_start_offset: 0,
            unread: None,
            is_compacted: None,
            doubted_since_ms: None,
        };
        cursor.reconnect();
        cursor
    }

    #[inline]
    pub fn position(&self) -> &LogPosition {
        &self.position
    }

    /// Says whether the topic is compacted. Without compaction, the cursor believes a leader also if retention has removed every batch
    /// that could confirm the divergence. With it, a batch may have another CRC, and may be gone.
    pub fn set_compacted(&mut self, is_compacted: bool) {
        self.is_compacted = Some(is_compacted);
    }

    /// Whether the leader's log has passed all checks since the last reconnect.
    pub fn is_verified(&self) -> bool {
        self.state == CursorState::Reading
    }

    /// Whether a leader has contradicted the position, and none has accepted it since.
    pub fn is_doubted(&self) -> bool {
        self.doubted_since_ms.is_some() || matches!(self.state, CursorState::Confirming { .. })
    }

    /// Goes on with the comparison of the last record, which the log must not have deleted. It saves a request.
    pub fn skip_epoch_check(&mut self) {
        if self.state == CursorState::CheckingEpoch {
            self.pass_epoch_check();
        }
    }

    /// Begins the checks again. Call it whenever the log may have been replaced: after an error, or on a new connection.
    pub fn reconnect(&mut self) {
        let LogPosition { offset, newest_ms, gaps_end, .. } = self.position;
        self.log_start_offset = 0;
        self.unread = None;
        self.state = if offset < 0 {
            CursorState::Locating
        } else if self.options.compares_time
            && (0..i64::MAX).contains(&newest_ms)
            && gaps_end < offset
        {
            CursorState::ComparingTime
        } else {
            CursorState::CheckingEpoch
        };
    }

    /// The next request to the leader with this epoch.
    pub fn next_step(&self, leader_epoch: i32) -> CursorStep {
        let LogPosition { offset, epoch, newest_ms, .. } = self.position;
        match self.state_for(leader_epoch) {
            CursorState::ComparingTime => CursorStep::FindTime(newest_ms + 1),
            CursorState::Locating => CursorStep::FindBounds,
            CursorState::Confirming { probe: offset, .. }
            | CursorState::ComparingRecord(offset, _) => CursorStep::Fetch(FetchPoint::at(offset)),
            CursorState::CheckingEpoch | CursorState::Reading => {
                let is_excused = self.excused == Some((epoch, leader_epoch));
                CursorStep::Fetch(FetchPoint {
                    offset,
                    last_epoch: if is_excused { -1 } else { epoch },
                })
            }
        }
    }

    /// Takes the answer to [`CursorStep::FindTime`]. It is negative if the log has no such record.
    pub fn accept_time(&mut self, found: i64) {
        if self.state == CursorState::ComparingTime {
            let was_read = (self.position.gaps_end..self.position.offset).contains(&found);
            self.unread = was_read.then_some(found);
            self.state = CursorState::CheckingEpoch;
        }
    }

    /// Takes the answer to [`CursorStep::FindBounds`].
    pub fn accept_bounds(&mut self, log: Range<i64>, leader: LeaderView) -> CursorEvent {
        if self.state != CursorState::Locating {
            return CursorEvent::Checking;
        }
        let offset = self.position.offset;
        let was_start_unknown = log.start > self.log_start_offset;
        let unread = self.unread;
        self.reconnect();
        self.log_start_offset = log.start;
        if offset < log.start {
            self.doubted_since_ms = None;
            return CursorEvent::Gap(offset..log.start);
        }
        if let Some(unread) = unread {
            return self.diverge(
                unread.min(if self.is_ahead_of(leader) {
                    self.last_common(leader.epoch, log.end)
                } else {
                    log.end
                }),
                leader,
            );
        }
        if self.is_ahead_of(leader) {
            // A leader cannot find the end of an epoch that is later than its own.
            return self.suspect((leader.epoch, log.end), log.end, leader);
        }
        if offset > log.end {
            return self.diverge(log.end, leader);
        }
        // A check may have asked for an offset that retention had removed.
        if was_start_unknown { CursorEvent::Checking } else { CursorEvent::Doubt }
    }

    /// Takes the answer to a fetch at `requested`.
    pub fn accept(
        &mut self,
        requested: FetchPoint,
        answer: &PartitionData,
        leader: LeaderView,
    ) -> CursorEvent {
        if self.next_step(leader.epoch) != CursorStep::Fetch(requested) {
            return CursorEvent::Checking;
        }
        self.state = self.state_for(leader.epoch);
        match ErrorCode::from_code_or_unknown(answer.error_code) {
            ErrorCode::None => {}
            ErrorCode::OffsetOutOfRange => {
                self.state = CursorState::Locating;
                return CursorEvent::Checking;
            }
            code => {
                self.reconnect();
                return CursorEvent::Rejected(code);
            }
        }
        self.log_start_offset = self.log_start_offset.max(answer.log_start_offset);
        let claim = &answer.diverging_epoch;
        let checked = match self.state {
            CursorState::Confirming { probe, divergence, .. } => {
                self.confirm(answer, probe, divergence, leader)
            }
            CursorState::ComparingRecord(offset, fingerprint) => {
                self.compare_record(answer, offset, fingerprint, leader)
            }
            CursorState::CheckingEpoch if let Some(unread) = self.unread => {
                let claimed = (claim.end_offset >= 0)
                    .then(|| self.last_common(claim.epoch, claim.end_offset));
                Ok(self.diverge(unread.min(claimed.unwrap_or(unread)), leader))
            }
            _ if claim.end_offset >= 0 => {
                Ok(self.suspect((claim.epoch, claim.end_offset), answer.high_watermark, leader))
            }
            _ => {
                if !self.is_verified() {
                    self.pass_epoch_check();
                }
                match self.position.last_record {
                    _ if !self.is_verified() => Ok(CursorEvent::Checking),
                    // The log may start within a batch, which then still has the records below its start.
                    Some((offset, fingerprint)) if begins_at_or_below(answer, offset) => {
                        self.compare_record(answer, offset, fingerprint, leader)
                    }
                    _ => Ok(CursorEvent::Batches(FetchedBatches::of(answer))),
                }
            }
        };
        checked.unwrap_or_else(CursorEvent::Damaged)
    }

    /// Ends a check that waits for a batch, if compaction may have removed it. Call it if the log ends at the position, and a
    /// response was empty without a size limit being the cause.
    pub fn skip_comparison(&mut self, leader: LeaderView) -> CursorEvent {
        if self.is_compacted == Some(true) {
            match self.state_for(leader.epoch) {
                CursorState::Confirming { .. } => return self.probe_lower(leader),
                CursorState::ComparingRecord(..) => self.set_verified(),
                _ => {}
            }
        }
        CursorEvent::Checking
    }

    /// Moves up to `offset`, which is within this batch or its end.
    #[inline]
    pub fn advance(&mut self, batch: &BatchHeader, offset: i64) {
        let before = (self.position.epoch, self.position.epoch_start);
        self.position.advance(batch, offset);
        if before.0 != self.position.epoch {
            self.remember(before);
        }
    }

    /// Takes over a position that the reader has advanced by itself.
    ///
    /// # Panics
    /// If it is below the cursor's.
    pub fn advance_to(&mut self, position: LogPosition) {
        assert!(
            position.offset >= self.position.offset,
            "only move_to goes back: {position:?} after {self:?}"
        );
        let before = std::mem::replace(&mut self.position, position);
        if before.epoch != position.epoch {
            self.remember((before.epoch, before.epoch_start));
        }
    }

    /// Goes on at the end of a gap, at a divergence, or at an offset that was read before.
    pub fn move_to(&mut self, offset: i64) {
        let before = self.position;
        self.position = before.moved_to(offset);
        self.remember((before.epoch, before.epoch_start));
        self.earlier_epochs.retain(|(_, start)| *start < offset && offset <= before.offset);
        // The next fetch checks the epoch below the divergence, because the logs may differ there too.
        if let Some((epoch, start)) = self.earlier_epochs.pop_back() {
            self.position.epoch = epoch;
            self.position.epoch_start = start;
        }
        self.doubted_since_ms = None;
        self.unread = None;
        self.state = CursorState::CheckingEpoch;
    }

    /// What one leader has claimed cannot be confirmed by the log of another.
    fn state_for(&self, epoch: i32) -> CursorState {
        match self.state {
            CursorState::Confirming { leader_epoch, .. } if leader_epoch != epoch => {
                CursorState::CheckingEpoch
            }
            state => state,
        }
    }

    /// The leader says that the latest epoch which the logs may have in common is `epoch`, and that it ends at `end_offset`.
    fn suspect(
        &mut self,
        (epoch, end_offset): (i32, i64),
        high_watermark: i64,
        leader: LeaderView,
    ) -> CursorEvent {
        let own = self.position;
        let divergence = self.last_common(epoch, end_offset);
        let is_shorter = end_offset < own.offset;
        let probe =
            if epoch < own.epoch { own.epoch_start } else { own.epoch_start.max(end_offset) };
        let probe = probe.max(self.log_start_offset);
        // A leader that is still in the position's epoch may have appended other records since, which no epoch tells apart.
        let has_no_witness = leader.epoch == own.epoch
            || (0..=probe).contains(&high_watermark)
            || probe >= own.offset;
        if is_shorter && has_no_witness {
            return self.diverge(divergence, leader);
        }
        if probe >= own.offset {
            return self.excuse(leader);
        }
        self.state =
            CursorState::Confirming { probe, divergence, is_shorter, leader_epoch: leader.epoch };
        CursorEvent::Checking
    }

    fn confirm(
        &mut self,
        answer: &PartitionData,
        probe: i64,
        divergence: i64,
        leader: LeaderView,
    ) -> Result<CursorEvent, BatchError> {
        Ok(match FetchedBatches::of(answer).next().transpose()? {
            // A size limit, an open transaction or a slow tier may have emptied the response.
            None if answer.high_watermark > probe => CursorEvent::Checking,
            Some(FetchedBatch::Batch { header, .. })
                if header.base_offset >= self.position.offset =>
            {
                self.probe_lower(leader)
            }
            Some(FetchedBatch::Batch { header, .. })
                if header.partition_leader_epoch == self.position.epoch =>
            {
                self.excuse(leader)
            }
            _ => self.diverge(divergence, leader),
        })
    }

    /// Compaction has removed all batches from the probe to the position. One between the divergence and the probe would still be proof.
    fn probe_lower(&mut self, leader: LeaderView) -> CursorEvent {
        let CursorState::Confirming { probe, divergence, is_shorter, .. } = &mut self.state else {
            unreachable!("only a confirmation has a probe")
        };
        let lowest = self.log_start_offset.max(*divergence);
        if std::mem::replace(probe, lowest) > lowest {
            return CursorEvent::Checking;
        }
        let event = CursorEvent::Unproven { from: lowest, is_shorter: *is_shorter };
        self.excuse(leader);
        if lowest < self.position.offset { event } else { CursorEvent::Checking }
    }

    fn compare_record(
        &mut self,
        answer: &PartitionData,
        offset: i64,
        fingerprint: Fingerprint,
        leader: LeaderView,
    ) -> Result<CursorEvent, BatchError> {
        let Some(batch) = FetchedBatches::of(answer).next().transpose()? else {
            return Ok(CursorEvent::Checking);
        };
        if batch.contradicts(offset, fingerprint, self.is_compacted == Some(true))? {
            self.doubted_since_ms.get_or_insert(leader.now_ms);
            self.reconnect();
            return Ok(CursorEvent::Divergence(Divergence::OtherRecord(offset)));
        }
        self.set_verified();
        Ok(CursorEvent::Batches(FetchedBatches::of(answer)))
    }

    /// The end of the records that both logs have, by their epochs.
    fn last_common(&self, epoch: i32, end_offset: i64) -> i64 {
        let own = (self.position.epoch, self.position.epoch_start);
        let later = self.earlier_epochs.iter().chain([&own]).find(|(own, _)| *own > epoch);
        end_offset.min(later.map_or(self.position.offset, |(_, start)| *start))
    }

    fn diverge(&mut self, offset: i64, leader: LeaderView) -> CursorEvent {
        // If retention has removed all records that may differ, no batch can confirm the divergence.
        let is_believed =
            self.is_compacted == Some(false) && self.log_start_offset >= self.position.offset;
        let offset = if is_believed { offset } else { offset.max(self.log_start_offset) };
        if offset >= self.position.offset {
            return self.excuse(leader);
        }
        let CursorOptions { doubt_ms, old_leader_doubt_ms, .. } = self.options;
        let doubt_ms = if self.is_ahead_of(leader) && leader.may_be_deposed {
            old_leader_doubt_ms
        } else {
            doubt_ms
        };
        let since_ms = *self.doubted_since_ms.get_or_insert(leader.now_ms);
        self.reconnect();
        match leader.now_ms - since_ms < doubt_ms {
            true => CursorEvent::Doubt,
            false => CursorEvent::Divergence(Divergence::From(offset)),
        }
    }

    /// Stops sending the position's epoch to this leader.
    fn excuse(&mut self, leader: LeaderView) -> CursorEvent {
        self.excused = Some((self.position.epoch, leader.epoch));
        self.pass_epoch_check();
        CursorEvent::Checking
    }

    fn pass_epoch_check(&mut self) {
        match self.position.last_record {
            Some((offset, fingerprint)) if offset >= self.log_start_offset => {
                self.state = CursorState::ComparingRecord(offset, fingerprint);
            }
            _ => self.set_verified(),
        }
    }

    fn set_verified(&mut self) {
        self.state = CursorState::Reading;
        self.doubted_since_ms = None;
    }

    fn is_ahead_of(&self, leader: LeaderView) -> bool {
        (0..self.position.epoch).contains(&leader.epoch)
    }

    fn remember(&mut self, (epoch, start): (i32, i64)) {
        if self.earlier_epochs.len() == EARLIER_EPOCHS_MAX {
            self.earlier_epochs.pop_front();
        }
        self.earlier_epochs.push_back((epoch, start));
    }
}

impl FetchPoint {
    /// A fetch without the check of the leader epoch.
    pub const fn at(offset: i64) -> FetchPoint {
        FetchPoint { offset, last_epoch: -1 }
    }
}

fn begins_at_or_below(answer: &PartitionData, offset: i64) -> bool {
    let first_offset = answer.records.as_ref().and_then(|records| records.first_chunk());
    first_offset.is_some_and(|bytes| i64::from_be_bytes(*bytes) <= offset)
}

/// A leader would have to miss more elections than this for a divergence to be found too late.
const EARLIER_EPOCHS_MAX: usize = 32;
