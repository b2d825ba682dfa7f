//! Tracks how far a view has read each partition, and which of the leaders' ListOffsets responses it has caught up with. It does no
//! I/O. A "view" is an in-memory table with the latest record of each key of a compacted topic.
//!
//! A fresh read must see every write that was acknowledged before it. So it waits for a round of ListOffsets that begins after the
//! request has arrived, and then until the view has read up to the high watermarks of that round. Rounds have numbers, and all
//! requests that arrive during one round share the next.

use std::collections::VecDeque;

use ottla_client::cursor::LogPosition;
use ottla_env::MonoTime;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PartitionProgress {
    /// It also passes markers, aborted records and the gaps that compaction has left.
    pub(super) position: LogPosition,
    /// The view's first read of the partition is complete once `position` reaches this offset.
    pub(super) load_end: i64,
    pub(super) log_start_offset: i64,
    /// The leader epoch that was last checked for truncation. The view's records are known to be in the log of that epoch's leader.
    pub(super) leader_epoch: i32,
    /// The first offset of the oldest open transaction, according to the latest fetch.
    pub(super) open_transaction_offset: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct ViewProgress {
    /// The progress of each partition, by its index. It is empty until the leaders have responded for the first time.
    pub(super) partitions: Vec<PartitionProgress>,
    /// The rounds that the view has not caught up with, the oldest first.
    pending: VecDeque<Round>,
    /// The number of the last round that the view has caught up with.
    pub(super) completed_round: u64,
    /// The time at which the last completed round began.
    caught_up_at: Option<MonoTime>,
    /// Whether the view has passed an offset without a record since `caught_up_at`. Compaction may have removed a tombstone there.
    has_skipped: bool,
}

#[derive(Debug)]
pub(super) struct Round {
    pub(super) number: u64,
    pub(super) began_at: MonoTime,
    pub(super) high_watermarks: Vec<i64>,
}

impl ViewProgress {
    pub(super) fn is_loaded(&self) -> bool {
        !self.partitions.is_empty() && self.offsets_to_load() == 0
    }

    fn offsets_to_load(&self) -> i64 {
        self.partitions.iter().map(|one| (one.load_end - one.position.offset).max(0)).sum()
    }

    /// Notes that the view has read up to `position`, and has found `records` records on the way.
    pub(super) fn advance(&mut self, partition: usize, position: LogPosition, records: i64) {
        let own = &mut self.partitions[partition];
        self.has_skipped |= position.offset - own.position.offset > records;
        own.position = position;
    }

    pub(super) fn add_round(&mut self, round: Round) {
        // The new round may replace the last pending one, because a later round also serves the requests of an earlier one. They
        // only wait longer.
        let is_same = |last: &Round| last.high_watermarks == round.high_watermarks;
        if self.pending.len() == PENDING_MAX || self.pending.back().is_some_and(is_same) {
            self.pending.pop_back();
        }
        self.pending.push_back(round);
    }

    /// Completes the rounds that the view has caught up with.
    pub(super) fn complete_rounds(&mut self) {
        while self.pending.front().is_some_and(|round| self.first_lagging(round).is_none())
            && let Some(round) = self.pending.pop_front()
        {
            self.completed_round = round.number;
            self.caught_up_at = Some(round.began_at);
            self.has_skipped = false;
        }
    }

    /// The time since which the view may have missed a tombstone.
    ///
    /// The cleaner removes a tombstone after `delete.retention.ms`. A view that lags for longer finds only a gap, and would keep
    /// the deleted key for ever. Without any gap since the view was last caught up, nothing was removed.
    pub(super) fn skipping_since(&self) -> Option<MonoTime> {
        if self.has_skipped { self.caught_up_at } else { None }
    }

    /// Why a request still waits, if the leaders have answered.
    pub(super) fn describe_lag(&self) -> Option<String> {
        if !self.partitions.is_empty() && !self.is_loaded() {
            return Some(format!("it is loading, with {} offsets to go", self.offsets_to_load()));
        }
        if let Some(cause) = self.open_transaction(0) {
            return Some(format!("{cause}; stale=true reads without them"));
        }
        let index = self.first_lagging(self.pending.front()?)?;
        Some(format!(
            "it has read partition {index} only up to offset {}",
            self.partitions[index].position.offset
        ))
    }

    /// Describes an open transaction, if nothing else keeps the view from completing this round.
    pub(super) fn open_transaction(&self, number: u64) -> Option<String> {
        let round = self.pending.iter().find(|round| round.number >= number)?;
        let index = self.first_lagging(round)?;
        let mut partitions = self.partitions.iter().zip(&round.high_watermarks);
        partitions.all(|(own, end)| own.position.offset >= *end || Some(own.position.offset) == own.open_transaction_offset).then(|| {
            let position = self.partitions[index].position.offset;
            format!("a transaction is open at offset {position} of partition {index}, and hides the later records")
        })
    }

    fn first_lagging(&self, round: &Round) -> Option<usize> {
        self.partitions
            .iter()
            .zip(&round.high_watermarks)
            .position(|(own, end)| own.position.offset < *end)
    }
}

const PENDING_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(load_ends: [i64; 2]) -> ViewProgress {
        let partition = |load_end| PartitionProgress {
            position: LogPosition::at(0),
            load_end,
            log_start_offset: 0,
            leader_epoch: 0,
            open_transaction_offset: None,
        };
        ViewProgress { partitions: load_ends.map(partition).into(), ..ViewProgress::default() }
    }

    fn round(number: u64, high_watermarks: [i64; 2]) -> Round {
        Round { number, began_at: MonoTime(number), high_watermarks: high_watermarks.into() }
    }

    #[test]
    fn a_round_completes_only_when_every_partition_has_reached_it() {
        let mut progress = progress([0, 0]);
        for number in 1..=200 {
            progress.add_round(round(number, [number as i64, 5]));
        }
        let mut completed = Vec::new();
        for (partition, position) in [(0, 3), (1, 5), (0, 199), (0, 200)] {
            progress.advance(partition, LogPosition::at(position), 0);
            progress.complete_rounds();
            completed.push(progress.completed_round);
        }
        assert_eq!(completed, [0, 3, 63, 200]);
    }

    #[test]
    fn a_lag_is_blamed_only_on_a_transaction_that_a_fetch_has_shown() {
        let mut progress = progress([0, 0]);
        progress.add_round(round(1, [3, 0]));
        assert_eq!(progress.open_transaction(1), None);
        progress.partitions[0].open_transaction_offset = Some(0);
        assert!(progress.open_transaction(1).unwrap().contains("at offset 0 of partition 0"));
    }

    #[test]
    fn only_a_gap_after_the_load_may_hide_a_tombstone() {
        let mut progress = progress([10, 0]);
        progress.advance(0, LogPosition::at(10), 2);
        assert_eq!((progress.is_loaded(), progress.skipping_since()), (true, None));
        progress.add_round(round(1, [10, 0]));
        progress.complete_rounds();
        progress.advance(0, LogPosition::at(12), 2);
        assert_eq!(progress.skipping_since(), None);
        progress.advance(0, LogPosition::at(15), 2);
        assert_eq!(progress.skipping_since(), Some(MonoTime(1)));
    }
}
