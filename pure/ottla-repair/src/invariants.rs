//! The two promises of every start. `ottla-log` asserts them before the new checkpoint makes its repairs final.
//!
//! - **No offset is given twice.** A log ends where its checkpoint did or later, unless an entry has cut it. Consumers, followers
//!   and committed offsets name records by offset. With an earlier end, they would take new records for old ones.
//! - **Each offset is present, set aside or a named gap.** Compaction leaves holes too, so readers cannot tell a missing segment
//!   from one. Without the gap, they would skip its records without a word, and followers would copy the hole. A log that is set
//!   aside as a whole has left the survey before; a part that is set aside leaves a gap.

use std::ops::Range;

use crate::findings::Findings;
use crate::survey::{Survey, SurveyedLog};

/// The offsets that a checkpoint has given out, and that no later entry has removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GivenOffsets {
    pub number: u64,
    offsets: Range<i64>,
    /// Base offset and size of each segment.
    segments: Vec<(i64, u64)>,
}

/// A broken promise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BrokenPromise {
    GivenTwice(Range<i64>),
    Hidden(Range<i64>),
}

impl GivenOffsets {
    /// Call this before the comparison, which changes the records. A copy promises nothing: its original does.
    pub(crate) fn of_all(survey: &Survey) -> Vec<GivenOffsets> {
        let given = survey.records().filter(|record| !record.copying.is_copy).map(|record| {
            let changes = survey.changes.get(&record.number);
            let start = changes.map_or(0, |changes| changes.start).max(record.log_start);
            let cut = changes.and_then(|changes| changes.cut_from).unwrap_or(i64::MAX);
            GivenOffsets {
                number: record.number,
                offsets: start..record.log_end.min(cut),
                segments: record.segments.iter().map(|one| (one.base_offset, one.size)).collect(),
            }
        });
        given.filter(|given| given.offsets.end > 0).collect()
    }

    /// Checks the log that a start has made of these offsets. `None` is a log that has vanished.
    ///
    /// # Errors
    /// The first broken promise. It is a bug in the start, whatever the files were.
    pub fn check(
        &self,
        log: Option<&SurveyedLog>,
        findings: &Findings,
    ) -> Result<(), BrokenPromise> {
        let log_end = log.map_or(0, |log| log.log_end);
        let Some(log) = log.filter(|_| log_end >= self.offsets.end) else {
            return Err(BrokenPromise::GivenTwice(log_end..self.offsets.end));
        };
        // The segments of a folder that was taken in are of another age than the checkpoint.
        if findings.taken_in.contains(&self.number) {
            return Ok(());
        }
        for (at, (base_offset, size)) in self.segments.iter().enumerate() {
            let next = self.segments.get(at + 1).map_or(i64::MAX, |next| next.0);
            let offsets = self.offsets.start.max(*base_offset)..self.offsets.end.min(next);
            if *size == 0 || offsets.is_empty() || self.is_present(log, *base_offset, &offsets) {
                continue;
            }
            // The segment of an earlier gap is a stand-in, which goes when the files are back.
            let earlier = findings.earlier.iter().filter(|loss| loss.id == log.id);
            let mut gaps =
                findings.gaps_of(self.number).iter().chain(earlier.map(|loss| &loss.offsets));
            if !gaps.any(|gap| gap.start < offsets.end && offsets.start < gap.end) {
                return Err(BrokenPromise::Hidden(offsets));
            }
        }
        Ok(())
    }

    /// Whether the log still has a segment, or a file in its place that the start has read.
    fn is_present(&self, log: &SurveyedLog, base_offset: i64, offsets: &Range<i64>) -> bool {
        let before =
            &log.segments[..log.segments.partition_point(|one| one.base_offset <= offsets.start)];
        log.log_start <= offsets.start
            && before.last().is_some_and(|found| {
                found.base_offset == base_offset
                    || self.segments.binary_search(&(found.base_offset, found.size)).is_err()
            })
    }
}

#[cfg(test)]
mod tests {
    use ottla_format::checkpoint::SegmentRecord;
    use ottla_format::id::TopicIdPartition;
    use ottla_protocol::Uuid;

    use super::*;

    #[test]
    fn an_earlier_end_and_a_segment_that_is_gone_without_a_gap_break_the_promises() {
        let given =
            GivenOffsets { number: 1, offsets: 0..9, segments: vec![(0, 5), (3, 5), (6, 5)] };
        let check = |bases: &[i64], offsets: Range<i64>, gap: Option<Range<i64>>| {
            let id = TopicIdPartition { topic: "t".into(), topic_id: Uuid([7; 16]), partition: 0 };
            let segment = |base: &i64| SegmentRecord { size: 5, ..SegmentRecord::empty(*base, 0) };
            let log = SurveyedLog {
                log_start: offsets.start,
                log_end: offsets.end,
                segments: bases.iter().map(segment).collect(),
                ..SurveyedLog::empty(1, &id)
            };
            let findings =
                Findings { gaps: [(1, Vec::from_iter(gap))].into(), ..Findings::default() };
            given.check(Some(&log), &findings)
        };
        assert_eq!(check(&[0, 3, 6], 0..9, None), Ok(()));
        assert_eq!(check(&[0, 6], 0..9, Some(3..6)), Ok(()));
        assert_eq!(check(&[0, 6], 0..9, None), Err(BrokenPromise::Hidden(3..6)));
        assert_eq!(check(&[0, 3, 6], 3..9, None), Err(BrokenPromise::Hidden(0..3)));
        assert_eq!(check(&[0, 3], 0..6, Some(6..9)), Err(BrokenPromise::GivenTwice(6..9)));
        assert_eq!(given.check(None, &Findings::default()), Err(BrokenPromise::GivenTwice(0..9)));
    }
}
