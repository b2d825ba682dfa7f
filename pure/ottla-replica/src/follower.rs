//! Follower of one partition in one leader epoch: where it fetches, and how a response changes its log.
//!
//! The follower fetches from its log end offset, and only when its whole log is on stable storage, because the leader treats every
//! record below the fetch offset as durable. A response is applied only if it belongs to this leader epoch and to the current state
//! of the log; a delayed response is ignored (KAFKA-18991). If the logs diverge, the follower truncates its log before anything
//! else (KIP-101, KIP-279, KAFKA-14704).

use ottla_plant::{Plant, planted};

/// The position from which a follower fetches: the offset, and its leader epoch and last fetched epoch at that time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPoint {
    pub leader_epoch: i32,
    pub offset: i64,
    /// Epoch of the last record below `offset`; -1 if there is none.
    pub last_fetched_epoch: i32,
}

/// Positions in the follower's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogBounds {
    pub log_start: i64,
    pub high_watermark: i64,
    pub durable_end: i64,
    pub log_end: i64,
    /// Newest leader epoch in the log; -1 if there is none.
    pub last_epoch: i32,
}

/// A leader epoch and the offset after its last record. Both are -1 if unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: i32,
    pub end_offset: i64,
}

/// The leader's response to a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaderResponse {
    /// Records from the fetch offset on, or none yet.
    Records { high_watermark: i64, log_start: i64, is_empty: bool },
    /// The leader's log starts at the fetch offset, but in the middle of a batch whose first offsets our log already has.
    Overlapping { log_start: i64 },
    /// The leader has compacted away records that this follower never fetched. The follower's last record is so old that the leader
    /// may also have removed tombstones or transaction markers that apply to the follower's records.
    Outdated { log_start: i64 },
    /// The logs diverge below the fetch offset. `leaders` is the leader's newest epoch that is not above our last epoch. `own` is
    /// the same epoch in our log or, if we lack it, the newest epoch before it.
    Diverging { leaders: EpochEnd, own: EpochEnd },
    /// The fetch offset is outside the leader's log.
    OutOfRange,
    /// The records at the fetch offset are only in tiered storage, no longer on the leader's disk.
    Tiered,
    /// The node returned another error, for example because it does not lead the partition.
    Refused,
}

/// Events that a follower handles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowerEvent {
    Answered {
        point: FetchPoint,
        answer: LeaderResponse,
    },
    /// The start and end offsets of the leader's log, in response to [`FollowerAction::AskBounds`] in this leader epoch.
    Bounds {
        leader_epoch: i32,
        log_start: i64,
        log_end: i64,
    },
    /// The caller has finished the actions that change the log.
    Done,
    /// The truncation of the log has failed.
    CutFailed,
    /// The leader cannot be reached, or its response is unusable.
    Unreachable,
}

/// Actions for the caller, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowerAction {
    /// Append the records of this response.
    Append,
    /// Delete every batch that contains `to` or a later offset, because the leader has other records there.
    Truncate {
        to: i64,
        below_high_watermark: bool,
    },
    /// Delete all records. The log continues at this offset.
    Restart {
        at: i64,
    },
    RaiseHighWatermark(i64),
    RaiseLogStart(i64),
    /// Ask the leader for the start and end of its log.
    AskBounds,
    /// Delete all local records, and continue at the first offset after the records in tiered storage.
    BeginAtTierEnd,
}

/// State of a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FollowerPhase {
    Fetching,
    /// The caller is changing the log.
    Busy,
    /// The follower waits for the start and end of the leader's log.
    WaitingForBounds,
    BackingOff {
        until_ms: i64,
    },
}

/// The state machine of a follower, for one partition and one leader epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Follower {
    leader: i32,
    leader_epoch: i32,
    phase: FollowerPhase,
    /// `replica.fetch.backoff.ms`: the longest backoff.
    backoff_ms: i64,
    /// The number of backoffs since the last successful response. The first backoff is short, because the usual cause is that the
    /// leader and the follower learn of a new leader epoch at slightly different times.
    backoffs: u32,
}

/// First backoff. Each one is twice as long as the one before.
const BACKOFF_MIN_MS: i64 = 20;

impl Follower {
    /// Starts to follow `leader` in a new epoch.
    pub fn new(leader: i32, leader_epoch: i32, backoff_ms: i64) -> Follower {
        Follower { leader, leader_epoch, phase: FollowerPhase::Fetching, backoff_ms, backoffs: 0 }
    }

    /// Node id of the leader; negative if there is none.
    pub fn leader(&self) -> i32 {
        self.leader
    }

    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Offset for the next fetch; `None` if the follower must not fetch at this time.
    pub fn fetch_point(&self, now_ms: i64, log: &LogBounds) -> Option<FetchPoint> {
        let is_due = match self.phase {
            FollowerPhase::Fetching => true,
            FollowerPhase::BackingOff { until_ms } => until_ms <= now_ms,
            FollowerPhase::Busy | FollowerPhase::WaitingForBounds => false,
        };
        let is_durable = log.durable_end == log.log_end || planted(Plant::FollowerTellsUnsynced);
        (is_due && is_durable && self.leader >= 0).then_some(self.point(log))
    }

    /// Whether the leader must be asked for the start and end of its log.
    pub fn asks_for_bounds(&self) -> bool {
        self.phase == FollowerPhase::WaitingForBounds
    }

    /// End of the current backoff.
    pub fn deadline_ms(&self) -> Option<i64> {
        match self.phase {
            FollowerPhase::BackingOff { until_ms } => Some(until_ms),
            _ => None,
        }
    }

    /// Handles an event, and adds the actions for the caller to `out`.
    pub fn handle(
        &mut self,
        now_ms: i64,
        log: &LogBounds,
        event: FollowerEvent,
        out: &mut Vec<FollowerAction>,
    ) {
        match event {
            // While the partition moves from one fetcher to another, both may have a fetch in flight. Ignore the second response,
            // because a second truncation could remove new records.
            FollowerEvent::Answered { .. }
                if matches!(self.phase, FollowerPhase::Busy | FollowerPhase::WaitingForBounds) => {}
            FollowerEvent::Answered { point, answer }
                if point == self.point(log) || planted(Plant::OldRecordsTaken) =>
            {
                self.answered(now_ms, log, answer, out);
            }
            // Ignore an outdated response: its fetch was sent in another epoch, or the log has changed since.
            FollowerEvent::Answered { .. } => {}
            FollowerEvent::Bounds { leader_epoch, log_start, log_end } => {
                if leader_epoch == self.leader_epoch
                    && self.phase == FollowerPhase::WaitingForBounds
                {
                    self.phase = FollowerPhase::Busy;
                    move_into(log, log_start, log_end, out);
                    if out.is_empty() {
                        self.back_off(now_ms);
                    }
                }
            }
            FollowerEvent::Done => {
                if self.phase == FollowerPhase::Busy {
                    self.phase = FollowerPhase::Fetching;
                }
            }
            // The fetch that failed was sent by another fetcher. Do not back off, because the log is still being changed.
            FollowerEvent::Unreachable if self.phase == FollowerPhase::Busy => {}
            FollowerEvent::Unreachable | FollowerEvent::CutFailed => self.back_off(now_ms),
        }
    }

    fn answered(
        &mut self,
        now_ms: i64,
        log: &LogBounds,
        answer: LeaderResponse,
        out: &mut Vec<FollowerAction>,
    ) {
        match answer {
            LeaderResponse::Records { log_start, .. } if self.may_differ_below(log, log_start) => {
                self.restart(log_start, out);
            }
            LeaderResponse::Overlapping { log_start } | LeaderResponse::Outdated { log_start } => {
                self.restart(log_start, out);
            }
            LeaderResponse::Records { high_watermark, log_start, is_empty } => {
                (self.phase, self.backoffs) = (FollowerPhase::Fetching, 0);
                if !is_empty {
                    self.phase = FollowerPhase::Busy;
                    out.push(FollowerAction::Append);
                }
                if high_watermark > log.high_watermark {
                    out.push(FollowerAction::RaiseHighWatermark(high_watermark));
                }
                if log_start > log.log_start {
                    out.push(FollowerAction::RaiseLogStart(log_start));
                }
            }
            LeaderResponse::Diverging { leaders, own } => {
                self.phase = FollowerPhase::Busy;
                out.push(truncation(log, leaders, own));
            }
            LeaderResponse::OutOfRange => {
                self.phase = FollowerPhase::WaitingForBounds;
                out.push(FollowerAction::AskBounds);
            }
            LeaderResponse::Tiered => {
                self.phase = FollowerPhase::Busy;
                out.push(FollowerAction::BeginAtTierEnd);
            }
            LeaderResponse::Refused => self.back_off(now_ms),
        }
    }

    /// Whether our log ends with records that cannot be checked for divergence.
    ///
    /// A leader forgets the epochs below the start of its log. If our log ends at or below that start with uncommitted records of
    /// an earlier epoch, the leader cannot tell whether it had the same records. They may contain a transaction that is never
    /// closed, so the follower must delete its log and restart at the leader's start.
    fn may_differ_below(&self, log: &LogBounds, leaders_start: i64) -> bool {
        leaders_start >= log.log_end
            && log.high_watermark < log.log_end
            && log.last_epoch != self.leader_epoch
    }

    fn restart(&mut self, at: i64, out: &mut Vec<FollowerAction>) {
        self.phase = FollowerPhase::Busy;
        out.push(FollowerAction::Restart { at });
    }

    fn back_off(&mut self, now_ms: i64) {
        let delay_ms = (BACKOFF_MIN_MS << self.backoffs.min(16)).min(self.backoff_ms);
        self.backoffs += 1;
        self.phase = FollowerPhase::BackingOff { until_ms: now_ms.saturating_add(delay_ms) };
    }

    fn point(&self, log: &LogBounds) -> FetchPoint {
        FetchPoint {
            leader_epoch: self.leader_epoch,
            offset: log.log_end,
            last_fetched_epoch: log.last_epoch,
        }
    }
}

/// Decides where to truncate a diverging log. Truncates below this replica's high watermark only if the leader has other records
/// there, which happens only after an unclean election.
fn truncation(log: &LogBounds, leaders: EpochEnd, own: EpochEnd) -> FollowerAction {
    let to = if leaders.epoch < 0 || leaders.end_offset < 0 {
        // The leader has no epoch at or below ours, so nothing shows that it has different records. Keep the committed ones.
        log.high_watermark
    } else if own.epoch < 0 {
        leaders.end_offset
    } else if own.epoch == leaders.epoch {
        leaders.end_offset.min(own.end_offset)
    } else {
        // We lack the leader's epoch. Truncate to the end of the older epoch that we have; the next fetch compares that
        // one.
        own.end_offset
    };
    let to = if planted(Plant::ReplicaCutToHighWatermark) { log.high_watermark } else { to };
    let to = to.min(log.log_end);
    if to < log.log_start {
        // No part of our log matches: start again at the first offset.
        return FollowerAction::Restart { at: 0 };
    }
    FollowerAction::Truncate { to, below_high_watermark: to < log.high_watermark }
}

/// Truncates or restarts a log whose end is outside the leader's log.
fn move_into(log: &LogBounds, log_start: i64, log_end: i64, out: &mut Vec<FollowerAction>) {
    if log_end < log.log_start || log_start > log.log_end {
        out.push(FollowerAction::Restart { at: log_start });
    } else if log_end < log.log_end {
        let below_high_watermark = log_end < log.high_watermark;
        out.push(FollowerAction::Truncate { to: log_end, below_high_watermark });
    }
}

#[cfg(test)]
mod tests;
