//! Translates offsets of a source partition to those of its copy. The result may be too low but never too high, so a consumer may
//! repeat records but never skips any.
//!
//! The map consists of runs: ranges of records whose offsets are consecutive in both the source and the target. To stay small, it
//! forgets some older runs, which leaves gaps in which a translation is not exact.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The runs of copied records, in order. The map is exact for recent records. It thins out older runs in proportion to their
/// distance from the end, so its error is a fraction of a group's lag.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OffsetMap(Vec<OffsetRun>);

/// Records whose offsets follow one another on both sides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "[i64; 3]", into = "[i64; 3]")]
pub(crate) struct OffsetRun {
    pub(crate) source: i64,
    pub(crate) target: i64,
    pub(crate) count: i64,
}

/// The offsets between two runs. The map may have forgotten runs there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ForgottenRuns {
    pub(crate) source: Range<i64>,
    pub(crate) target: Range<i64>,
}

impl OffsetMap {
    /// Adds a run. It replaces all that the map has from its source offset on.
    pub(crate) fn push(&mut self, run: OffsetRun) {
        self.truncate(run.source);
        if self.0.last_mut().is_some_and(|last| last.absorb(run)) {
            return;
        }
        self.0.push(run);
        if self.0.len() > RUNS_MAX {
            self.forget_one(run.source);
        }
    }

    /// Forgets the source's offsets from `end` on.
    pub(crate) fn truncate(&mut self, end: i64) {
        self.0.truncate(self.0.partition_point(|run| run.source < end));
        if let Some(last) = self.0.last_mut() {
            last.count = last.count.min(end.saturating_sub(last.source));
        }
    }

    /// Forgets the target's offsets from `end` on.
    pub(crate) fn truncate_target(&mut self, end: i64) {
        self.0.truncate(self.0.partition_point(|run| run.target < end));
        if let Some(last) = self.0.last_mut() {
            last.count = last.count.min(end.saturating_sub(last.target));
        }
    }

    pub(crate) fn last(&self) -> Option<OffsetRun> {
        self.0.last().copied()
    }

    /// The offset in the target from which a reader misses no record at or above `source`. `None` before the first copy.
    pub(crate) fn translate(&self, source: i64) -> Option<i64> {
        // The first run is never forgotten, so no copy lies before it.
        let at = self.0.partition_point(|run| run.source <= source).saturating_sub(1);
        let run = self.0.get(at)?;
        Some(run.target.saturating_add(source.saturating_sub(run.source).min(run.count).max(0)))
    }

    /// The target's offset after each run of copies.
    pub(crate) fn target_ends(&self) -> Vec<i64> {
        self.0.iter().map(|run| run.target_end()).collect()
    }

    /// The source's offset of the first copied record.
    pub(crate) fn first_source(&self) -> Option<i64> {
        self.0.first().map(|run| run.source)
    }

    /// The target's offset of the first copy.
    pub(crate) fn first_target(&self) -> Option<i64> {
        self.0.first().map(|run| run.target)
    }

    /// Offsets of the source whose copies all lie below `target`.
    pub(crate) fn copied_below(&self, target: i64) -> Range<i64> {
        let last = self.0.iter().rfind(|run| run.target < target);
        let end = |run: &OffsetRun| run.source.saturating_add(run.count.min(target - run.target));
        self.0.first().zip(last).map_or(0..0, |(first, last)| first.source..end(last))
    }

    /// The gap around `source`, if its translation may not be exact.
    pub(crate) fn forgotten_at(&self, source: i64) -> Option<ForgottenRuns> {
        let at = self.0.partition_point(|run| run.source <= source);
        let before = self.0.get(at.checked_sub(1)?)?;
        let after = self.0.get(at)?;
        let gap = ForgottenRuns {
            source: before.source.saturating_add(before.count)..after.source,
            target: before.target_end()..after.target,
        };
        (source > gap.source.start && !gap.target.is_empty()).then_some(gap)
    }

    /// Drops the run whose removal leaves the smallest gap, relative to its distance from `end`.
    fn forget_one(&mut self, end: i64) {
        let harm = |at: &usize| {
            let before = self.0[at - 1].source as f64;
            let after = self.0[at + 1].source as f64;
            (after - before) / (end as f64 - after + 1.0)
        };
        if let Some(at) = (1..self.0.len() - 1).min_by(|a, b| harm(a).total_cmp(&harm(b))) {
            self.0.remove(at);
        }
    }
}

impl OffsetRun {
    /// Extends this run by `next`, if that follows it on both sides.
    pub(crate) fn absorb(&mut self, next: OffsetRun) -> bool {
        let follows = self.source.saturating_add(self.count) == next.source
            && self.target_end() == next.target;
        self.count += if follows { next.count } else { 0 };
        follows
    }

    pub(crate) fn target_end(self) -> i64 {
        self.target.saturating_add(self.count)
    }
}

impl From<[i64; 3]> for OffsetRun {
    fn from([source, target, count]: [i64; 3]) -> OffsetRun {
        OffsetRun { source, target, count }
    }
}

impl From<OffsetRun> for [i64; 3] {
    fn from(run: OffsetRun) -> [i64; 3] {
        [run.source, run.target, run.count]
    }
}

const RUNS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_translation_is_never_ahead_and_repeats_less_than_the_lag() {
        let mut map = OffsetMap::default();
        let mut copies = Vec::new();
        let mut source = 5;
        let mut target = 100;
        for step in 0..5000 {
            let count = 1 + step * 7 % 13;
            map.push(OffsetRun { source, target, count });
            copies.extend((0..count).map(|at| (source + at, target + at)));
            (source, target) = (source + count + step % 3, target + count + 1);
        }
        assert_eq!(map.0.len(), RUNS_MAX);
        for offset in 0..source + 3 {
            let read = copies.partition_point(|(source, _)| *source < offset);
            let translated = map.translate(offset).unwrap();
            let skipped = copies.partition_point(|(_, target)| *target < translated);
            assert!(skipped <= read, "{offset} is ahead");
            assert!(skipped == read || map.forgotten_at(offset).is_some(), "{offset} is not exact");
            assert!(read - skipped <= (copies.len() - read) / 2, "{offset} repeats too much");
        }
    }

    #[test]
    fn offsets_that_the_source_uses_again_get_their_new_place() {
        let mut map = OffsetMap::default();
        assert_eq!(map.translate(0), None);
        map.push([0, 0, 10].into());
        map.push([10, 11, 10].into());
        map.push([5, 22, 10].into());
        assert_eq!([4, 5, 12, 99].map(|at| map.translate(at).unwrap()), [4, 22, 29, 32]);
    }
}
