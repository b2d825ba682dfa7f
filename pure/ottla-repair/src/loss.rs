//! Gaps in a log, which are offsets whose files are missing, and arithmetic on offset ranges.
//!
//! A *loss* is such a gap once it is recorded in the directory's manifest file. The operator may *accept* a loss, and the node then
//! stops waiting for its records.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;

use ottla_format::id::TopicIdPartition;
use ottla_protocol::Uuid;
use ottla_trees::IndirectSort;

/// Offsets of a partition whose files are missing. The log has a gap there, and serves its other records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    pub id: TopicIdPartition,
    /// The data directory.
    pub path: PathBuf,
    pub offsets: Range<i64>,
    /// The operator has accepted the loss. It is no longer reported or refetched, but restored files still fill the gap.
    pub is_accepted: bool,
}

/// A range of offsets whose files are missing, as a log reports it to other replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogGap {
    pub offsets: Range<i64>,
    pub is_accepted: bool,
}

impl LogGap {
    /// The offset below which records were deleted on purpose. It is below `local_log_start` if missing files have raised that.
    pub fn deleted_to(gaps: &[LogGap], local_log_start: i64) -> i64 {
        gaps.iter().rev().fold(local_log_start, |start, gap| match gap.offsets.end >= start {
            true => start.min(gap.offsets.start),
            false => start,
        })
    }

    /// The first unaccepted gap after `offset`. A follower must not fetch past it, because it would not know that it lacks those
    /// records. A gap below `local_log_start` does not count: to the follower, the log just starts later.
    pub fn barrier(gaps: &[LogGap], local_log_start: i64, offset: i64) -> Option<&LogGap> {
        gaps.iter().find(|gap| !gap.is_accepted && gap.offsets.end > offset.max(local_log_start))
    }
}

impl Loss {
    /// Whether the node still waits for the records to be restored or refetched.
    pub fn is_awaited(&self) -> bool {
        !self.is_accepted
    }

    /// A key that identifies the gap within its directory. It does not depend on whether the loss was accepted.
    pub fn key(&self) -> (Uuid, i32, i64, i64) {
        (self.id.topic_id, self.id.partition, self.offsets.start, self.offsets.end)
    }

    /// Drops the deleted offsets below `start`, so that restored files do not bring them back. Returns whether any offsets are
    /// left.
    pub fn keep_from(&mut self, start: i64) -> bool {
        self.offsets.start = self.offsets.start.max(start);
        start < self.offsets.end
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = &self.id;
        let path = self.path.display();
        let from = self.offsets.start;
        let last = self.offsets.end - 1;
        write!(f, "{id} lacks the offsets {from} to {last}: their files are missing in {path}; ")?;
        f.write_str(match self.is_accepted {
            true => "their loss is accepted",
            false => "a follower fetches them anew, otherwise put the files back or run `ottla cluster accept-loss`",
        })
    }
}

/// Marks each of the `losses` as accepted if it lies within an accepted loss in `known`.
pub fn mark_accepted(losses: &mut [Loss], known: &[Loss]) {
    let mut accepted: BTreeMap<_, Vec<Range<i64>>> = BTreeMap::new();
    for loss in known.iter().filter(|loss| loss.is_accepted) {
        accepted.entry(&loss.id).or_default().push(loss.offsets.clone());
    }
    for loss in losses {
        let covers =
            |range: &Range<i64>| range.start <= loss.offsets.start && loss.offsets.end <= range.end;
        loss.is_accepted |=
            accepted.get(&loss.id).is_some_and(|ranges| merged(ranges.clone()).iter().any(covers));
    }
}

/// The offsets of the `losses` for which `is_wanted` returns true, as sorted ranges that do not touch.
pub fn offsets_where(losses: &[Loss], is_wanted: impl Fn(&Loss) -> bool) -> Vec<Range<i64>> {
    merged(losses.iter().filter(|loss| is_wanted(loss)).map(|loss| loss.offsets.clone()).collect())
}

/// The same offsets as sorted ranges that do not touch.
pub fn merged(mut ranges: Vec<Range<i64>>) -> Vec<Range<i64>> {
    ranges.retain(|range| !range.is_empty());
    ranges.indirect_sort_by_key(|range| range.start);
    ranges.dedup_by(|next, last| {
        let touches = next.start <= last.end;
        if touches {
            last.end = last.end.max(next.end);
        }
        touches
    });
    ranges
}

/// The offsets that are in `ranges` but not in `others`. Both must be sorted.
pub fn without(ranges: &[Range<i64>], others: &[Range<i64>]) -> Vec<Range<i64>> {
    let mut rest = Vec::new();
    for range in ranges {
        let mut from = range.start;
        for other in others.iter().filter(|other| other.start < range.end) {
            rest.push(from..other.start);
            from = from.max(other.end);
        }
        rest.push(from..range.end);
    }
    merged(rest)
}
