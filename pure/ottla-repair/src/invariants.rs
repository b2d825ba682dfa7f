//! The two invariants of startup recovery. `ottla-log` asserts them before the new checkpoint makes the repairs final.
//!
//! - **No offset is assigned twice.** A log ends at its checkpointed end offset or later, unless a WAL entry has truncated it.
//!   Consumers, followers and committed offsets refer to records by offset. With an earlier end, they would mistake new records for
//!   old ones.
//! - **Each offset is present, set aside, or in a recorded gap.** Compaction also leaves offsets without records, so readers cannot
//!   tell that a segment is missing. Without a recorded gap, consumers would silently skip its records, and followers would copy
//!   the hole. A log that is set aside as a whole is not checked; a part that is set aside leaves a gap.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. To *set aside* records is to move them to a `-stray`
//! folder instead of deleting them.

use std::ops::Range;

use crate::findings::Findings;
use crate::survey::{Survey, SurveyedLog};

/// The offsets that a log had assigned at the checkpoint, without those that later WAL entries remove.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssignedOffsets {
    pub number: u64,
    offsets: Range<i64>,
    /// Base offset and size of each segment.
    segments: Vec<(i64, u64)>,
}

/// The violated invariant, with the affected offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InvariantViolation {
    AssignedTwice(Range<i64>),
    Hidden(Range<i64>),
}

impl AssignedOffsets {
    /// Call this before the comparison, which changes the checkpoint's records. Future replicas are skipped: the invariants apply
    /// to their originals.
    pub(crate) fn of_all(survey: &Survey) -> Vec<AssignedOffsets> {
        let given = survey.records().filter(|record| !record.copying.is_copy).map(|record| {
            let changes = survey.changes.get(&record.number);
            let start = changes.map_or(0, |changes| changes.start).max(record.local_log_start);
            let cut = changes.and_then(|changes| changes.cut_from).unwrap_or(i64::MAX);
            AssignedOffsets {
                number: record.number,
                offsets: start..record.log_end.min(cut),
                segments: record.segments.iter().map(|one| (one.base_offset, one.size)).collect(),
            }
        });
        given.filter(|given| given.offsets.end > 0).collect()
    }

    /// Checks the recovered log against these offsets. `log` is `None` if the log has vanished.
    ///
    /// # Errors
    /// The first violated invariant. It is a bug in the recovery, whatever state the files were in.
    pub fn check(
        &self,
        log: Option<&SurveyedLog>,
        findings: &Findings,
    ) -> Result<(), InvariantViolation> {
        let log_end = log.map_or(0, |log| log.log_end);
        let Some(log) = log.filter(|log| log.log_end >= self.offsets.end) else {
            return Err(InvariantViolation::AssignedTwice(log_end..self.offsets.end));
        };
        // An imported folder is older or newer than the checkpoint, so its segments cannot be compared with it.
        if findings.imported.contains(&self.number) {
            return Ok(());
        }
        for (at, (base_offset, size)) in self.segments.iter().enumerate() {
            let next = self.segments.get(at + 1).map_or(i64::MAX, |next| next.0);
            let offsets = self.offsets.start.max(*base_offset)..self.offsets.end.min(next);
            if *size == 0 || offsets.is_empty() || self.is_present(log, *base_offset, &offsets) {
                continue;
            }
            // Earlier gaps count too: their gap filler segment is removed when the real files are restored.
            let earlier = findings.earlier.iter().filter(|loss| loss.id == log.id);
            let mut gaps =
                findings.gaps_of(self.number).iter().chain(earlier.map(|loss| &loss.offsets));
            if !gaps.any(|gap| gap.start < offsets.end && offsets.start < gap.end) {
                return Err(InvariantViolation::Hidden(offsets));
            }
        }
        Ok(())
    }

    /// Whether the log still has the segment at `base_offset`, or startup has found another file that covers its offsets.
    fn is_present(&self, log: &SurveyedLog, base_offset: i64, offsets: &Range<i64>) -> bool {
        let before =
            &log.segments[..log.segments.partition_point(|one| one.base_offset <= offsets.start)];
        log.local_log_start <= offsets.start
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
    fn an_earlier_end_and_a_missing_segment_without_a_gap_violate_the_invariants() {
        let given =
            AssignedOffsets { number: 1, offsets: 0..9, segments: vec![(0, 5), (3, 5), (6, 5)] };
        let check = |bases: &[i64], offsets: Range<i64>, gap: Option<Range<i64>>| {
            let id = TopicIdPartition { topic: "t".into(), topic_id: Uuid([7; 16]), partition: 0 };
            let segment = |base: &i64| SegmentRecord { size: 5, ..SegmentRecord::empty(*base, 0) };
            let log = SurveyedLog {
                local_log_start: offsets.start,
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
        assert_eq!(check(&[0, 6], 0..9, None), Err(InvariantViolation::Hidden(3..6)));
        assert_eq!(check(&[0, 3, 6], 3..9, None), Err(InvariantViolation::Hidden(0..3)));
        assert_eq!(check(&[0, 3], 0..6, Some(6..9)), Err(InvariantViolation::AssignedTwice(6..9)));
        assert_eq!(
            given.check(None, &Findings::default()),
            Err(InvariantViolation::AssignedTwice(0..9))
        );
    }
}
