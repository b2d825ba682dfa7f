//! The progress of one share group in one partition, and the rule that merges a write into it. A record is finished once it is
//! acknowledged or archived. The result does not depend on the order of the writes, because a leader's writes may overtake each
//! other.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use ottla_plant::{Plant, planted};

/// The records of a partition that a share group has finished or tried.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareProgress {
    /// All records below this offset are finished. It is -1 until the first fetch has applied `share.auto.offset.reset`.
    pub start_offset: i64,
    /// Finished records from the start offset on; -1 if unknown (KIP-1226).
    pub complete_count: i32,
    /// The number of records that the group has given up on (rejected, at the delivery limit or expired) since the start offset was
    /// set. It is 0 in a write that gives up on none.
    pub given_up: u64,
    /// The number of unfinished records that retention or DeleteRecords has removed since the start offset was set.
    pub removed_unread: u64,
    /// An offset in no range is available, and was never delivered. Merged ranges are sorted and disjoint.
    pub ranges: Vec<StateRange>,
}

/// Records with the same state and number of deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateRange {
    pub first_offset: i64,
    pub last_offset: i64,
    /// 0 available, 2 acknowledged, 3 archiving, 4 archived.
    pub state: i8,
    pub count: i16,
}

impl StateRange {
    /// Whether the records are acknowledged or archived.
    pub(super) fn is_finished(&self) -> bool {
        matches!(self.state, 2 | 4)
    }
}

/// Limit for the ranges of one record of the log. Each takes 20 bytes, and a record must fit in a batch of 1 MiB.
pub const RECORD_RANGES_MAX: usize = 40_000;
/// The maximum number of ranges of one partition. A delayed record needs at most two: its own, and the range of finished records
/// after it.
pub const STATE_RANGES_MAX: usize = 2_400_000;

impl ShareProgress {
    /// The progress of a group that starts at this offset, and has not been delivered any record yet.
    pub fn at(start_offset: i64) -> Self {
        let complete_count = if start_offset == -1 { -1 } else { 0 };
        Self { start_offset, complete_count, given_up: 0, removed_unread: 0, ranges: Vec::new() }
    }

    /// A copy whose ranges are sorted and disjoint.
    pub(super) fn normalized(&self) -> Self {
        Self { ranges: flatten(self.ranges.iter(), self.start_offset), ..*self }
    }

    /// Merges the start offset and the counters of a write. `RangeTree` merges its ranges.
    pub(super) fn merge_numbers(&mut self, write: &Self) {
        self.complete_count = match write.start_offset.cmp(&self.start_offset) {
            Ordering::Greater if planted(Plant::ShareOldCountKept) => self.complete_count,
            Ordering::Greater => write.complete_count,
            Ordering::Equal => self.complete_count.max(write.complete_count),
            Ordering::Less => self.complete_count,
        };
        self.start_offset = self.start_offset.max(write.start_offset);
        self.given_up = self.given_up.max(write.given_up);
        self.removed_unread = self.removed_unread.max(write.removed_unread);
    }
}

/// Makes ranges sorted and disjoint, and cuts them at `start`. In an overlap the higher count wins, then the higher
/// state. Equal neighbours become one range.
pub(super) fn flatten<'a>(
    ranges: impl Iterator<Item = &'a StateRange>,
    start: i64,
) -> Vec<StateRange> {
    // A range may end at `i64::MAX`, so the offset after it needs a wider type.
    let mut borders = Vec::new();
    for range in ranges.filter(|range| range.last_offset >= range.first_offset.max(start)) {
        let rank = (range.count, range.state);
        borders.push((i128::from(range.first_offset.max(start)), rank, 1));
        borders.push((i128::from(range.last_offset) + 1, rank, -1));
    }
    borders.sort_unstable();
    let mut open: BTreeMap<(i16, i8), i32> = BTreeMap::new();
    let mut flat: Vec<StateRange> = Vec::new();
    for (&(here, rank, change), &(next, ..)) in borders.iter().zip(borders.iter().skip(1)) {
        let depth = open.entry(rank).or_default();
        *depth += change;
        if *depth == 0 {
            open.remove(&rank);
        }
        let winner = if planted(Plant::ShareLowerRangeWins) {
            open.keys().next()
        } else {
            open.keys().next_back()
        };
        let Some(&(count, state)) = winner.filter(|_| here < next) else {
            continue;
        };
        let first_offset = here as i64;
        let last_offset = (next - 1) as i64;
        match flat.last_mut() {
            Some(last)
                if (last.count, last.state, last.last_offset + 1)
                    == (count, state, first_offset) =>
            {
                last.last_offset = last_offset;
            }
            _ => flat.push(StateRange { first_offset, last_offset, state, count }),
        }
    }
    flat
}

/// Converts the `StateBatch` of any message to a range.
macro_rules! ranges_of {
    ($batches:expr) => {
        $batches
            .iter()
            .map(|batch| $crate::share_state::progress::StateRange {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                state: batch.delivery_state,
                count: batch.delivery_count,
            })
            .collect()
    };
}

/// Converts ranges to the `StateBatch` of a message's module.
macro_rules! batches_of {
    ($module:ident, $ranges:expr) => {
        $ranges
            .iter()
            .map(|range| ottla_protocol::messages::$module::StateBatch {
                first_offset: range.first_offset,
                last_offset: range.last_offset,
                delivery_state: range.state,
                delivery_count: range.count,
                ..Default::default()
            })
            .collect()
    };
}

pub(super) use {batches_of, ranges_of};
