//! `LogHistory`: the leader epochs and the high watermark that a broker reports for a replica of a partition without a leader. With
//! them, the controller can tell where two replicas' logs diverge, and which of them has the committed records.

use ottla_protocol::private_fields::{EarlierEpoch, ReportedHistory};

/// The number of leader epochs that a report lists before the epoch of the last record. Older epochs matter only if no record of
/// the listed ones is known to be committed, which is rare.
const EARLIER_EPOCHS: usize = 3;
const NO_EPOCH: (i32, i64) = (-1, -1);

/// The last leader epochs of a log, and how far it is known to be committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogHistory {
    /// The replica's high watermark. It may be too low, because a follower learns it late and a crash can reset it to an older
    /// value.
    pub high_watermark: i64,
    /// Leader epoch of the record below the high watermark; -1 if the log has none there.
    pub committed_epoch: i32,
    /// The newest leader epoch that the log knows. It is higher than that of the last record if the replica has been leader since
    /// then without appending.
    pub newest_epoch: i32,
    pub standing: LogStanding,
    /// The epochs before that of the last record, newest first, each with the offset after its last record.
    earlier: [(i32, i64); EARLIER_EPOCHS],
}

/// Whether an unclean election may have discarded records of a log, including committed ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogStanding {
    /// There was no unclean election, or the replica has been leader or follower since.
    Valid = 0,
    /// The replica's broker has skipped part of the metadata log, and may have missed an unclean election.
    Unknown = 1,
    /// An unclean election has chosen another replica, and this one has been neither leader nor follower since.
    PassedOver = 2,
}

impl LogHistory {
    /// `epochs` has each epoch of the log with its first offset, oldest first.
    pub fn new(epochs: &[(i32, i64)], high_watermark: i64, log_end: i64) -> Self {
        let below = |offset| &epochs[..epochs.partition_point(|(_, start)| *start < offset)];
        let last_of = |epochs: &[(i32, i64)]| epochs.last().map_or(-1, |(epoch, _)| *epoch);
        let mut ends = below(log_end).windows(2).rev().map(|pair| (pair[0].0, pair[1].1));
        Self {
            high_watermark,
            committed_epoch: last_of(below(high_watermark)),
            newest_epoch: last_of(epochs),
            standing: LogStanding::Valid,
            earlier: std::array::from_fn(|_| ends.next().unwrap_or(NO_EPOCH)),
        }
    }

    #[must_use]
    pub fn with_standing(self, standing: LogStanding) -> Self {
        Self { standing, ..self }
    }

    /// The offset after the last record of an earlier epoch, if the report names that epoch.
    pub fn end_of(&self, epoch: i32) -> Option<i64> {
        self.earlier.iter().find(|(known, _)| *known == epoch && epoch >= 0).map(|(_, end)| *end)
    }

    /// Whether the log has no record of this earlier epoch at `offset`. False if the report does not reach back so far.
    pub fn lacks(&self, epoch: i32, offset: i64) -> bool {
        let floor = self.earlier.iter().find(|(known, _)| *known <= epoch);
        floor.is_some_and(|(known, end)| *known < epoch || *end <= offset)
    }

    pub(super) fn reported(self) -> ReportedHistory {
        ReportedHistory {
            high_watermark: self.high_watermark,
            committed_epoch: self.committed_epoch,
            newest_epoch: self.newest_epoch,
            standing: self.standing as i8,
            earlier: self.earlier.map(|(epoch, end)| EarlierEpoch { epoch, end }),
        }
    }

    pub(super) fn of_reported(reported: ReportedHistory) -> Self {
        Self {
            high_watermark: reported.high_watermark,
            committed_epoch: reported.committed_epoch,
            newest_epoch: reported.newest_epoch,
            standing: match reported.standing {
                0 => LogStanding::Valid,
                2 => LogStanding::PassedOver,
                _ => LogStanding::Unknown,
            },
            earlier: reported.earlier.map(|earlier| (earlier.epoch, earlier.end)),
        }
    }
}
