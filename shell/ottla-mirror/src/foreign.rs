//! Tracks the offsets of a target partition at which another producer ("writer") may have put records. No group of the source has
//! read those, so a translated group offset must not skip them.
//!
//! A gap is a range of target offsets between two batches that the mirror wrote. It may hold transaction markers, aborted copies,
//! or records of another writer.

use std::ops::Range;

use ottla_trees::IndirectSort;
use serde::{Deserialize, Serialize};

/// The gaps that are too large to hold only the mirror's own transaction markers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ForeignOffsets {
    /// The offset range from the first to the last known record of other writers. Copied records may lie within it.
    known: Option<(i64, i64)>,
    /// Gaps that have not been read yet, and so may hold records of other writers. Most hold only aborted copies.
    doubtful: Vec<(i64, i64)>,
    /// Set if the source topic was restored: the former copies after the last one that the restore has brought back. A group may skip
    /// them, like all records that the source has lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unrestored: Option<(i64, i64)>,
    /// The copies of the records that the last truncation of the source has removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) truncated: Option<(i64, i64)>,
}

impl ForeignOffsets {
    pub(crate) fn add_known(&mut self, gap: Range<i64>) {
        let (start, end) = self.known.unwrap_or((gap.start, gap.end));
        self.known = Some((start.min(gap.start), end.max(gap.end)));
    }

    pub(crate) fn add_doubtful(&mut self, gap: Range<i64>) {
        self.doubtful.push((gap.start, gap.end));
        if self.doubtful.len() > DOUBTFUL_MAX {
            let (start, end) = self.doubtful.remove(0);
            self.add_known(start..end);
        }
    }

    /// Returns the unread gaps, once there are so many that the mirror should read them.
    pub(crate) fn crowded(&self) -> Vec<Range<i64>> {
        let is_crowded = self.doubtful.len() >= DOUBTFUL_MAX / 2;
        self.doubtful.iter().filter(|_| is_crowded).map(|(start, end)| *start..*end).collect()
    }

    /// Records the result of reading a gap: `first_record` is the first committed record in it, if there is one.
    pub(crate) fn settle(&mut self, gap: &Range<i64>, first_record: Option<i64>) {
        self.doubtful.retain(|one| *one != (gap.start, gap.end));
        if let Some(first) = first_record {
            self.add_known(first..gap.end);
        }
    }

    /// The parts of the offset range `way` that may have records of other writers, sorted by their start.
    pub(crate) fn within(&self, way: &Range<i64>) -> Vec<Range<i64>> {
        let all = self.known.iter().chain(&self.doubtful);
        let parts = all.map(|(start, end)| way.start.max(*start)..way.end.min(*end));
        let mut parts = Vec::from_iter(parts.filter(|part| !part.is_empty()));
        parts.indirect_sort_by_key(|part| part.start);
        parts
    }

    /// The parts of the offset range `way` that have no records of other writers.
    pub(crate) fn outside(&self, way: &Range<i64>) -> Vec<Range<i64>> {
        let mut parts = Vec::new();
        let mut start = way.start;
        for gap in self.within(way) {
            parts.push(start..gap.start);
            start = start.max(gap.end);
        }
        parts.push(start..way.end);
        parts
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == ForeignOffsets::default()
    }
}

const DOUBTFUL_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_forgotten_only_if_it_has_no_record() {
        let mut foreign = ForeignOffsets::default();
        (0..10).for_each(|at| foreign.add_doubtful(at * 10..at * 10 + 5));
        for gap in foreign.crowded() {
            foreign.settle(&gap, (gap.start == 30).then_some(32));
        }
        foreign.add_doubtful(200..210);
        assert_eq!(foreign.within(&(3..205)), [3..35, 200..205]);
        assert_eq!(foreign.within(&(35..200)), []);
    }
}
