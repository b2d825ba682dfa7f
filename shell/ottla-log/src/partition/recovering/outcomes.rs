//! Keeps the outcomes of transactions correct when recovery finds that segments are missing or were put back.
//!
//! A missing segment (a *gap*) may have held transaction markers. The log's state says how each transaction before the gap ended,
//! so recovery writes those markers into a small *filler segment* at the end of the gap. It then rebuilds the state from the
//! batches, so that it equals the state of any replica that fetches this log. Each step may be repeated until a checkpoint is
//! written.

use std::ops::Range;

use ottla_env::Env;
use ottla_repair::outcomes::{ChangedFolder, GapPart, KnownOutcomes};
use ottla_trees::IndirectSort;

use super::{FlushError, RecoveringLog};
use crate::repair::survey::DiskReader;

impl<E: Env> RecoveringLog<E> {
    /// Rewrites the filler segments of all gaps, and rebuilds the producer state. The log's state has never seen the batches in the
    /// `unseen` gaps, and `returned` are the offsets of files that were put back. Reads all batch headers, unless only the oldest
    /// segments are missing.
    pub(crate) fn settle_outcomes(
        &self,
        unseen: &[Range<i64>],
        returned: Vec<Range<i64>>,
    ) -> Result<(), FlushError> {
        let gaps = self.gap_ranges();
        let local_log_start = self.offsets().local_log_start_offset.get();
        let is_plain = returned.is_empty() && gaps.iter().all(|gap| gap.end <= local_log_start);
        if is_plain && unseen.is_empty() {
            return Ok(());
        }
        // This flush also removes the filler segments of gaps whose files were put back.
        self.mark_dirty(&mut self.state.lock());
        self.flush(None)?;
        let known = {
            let state = self.state.lock();
            let aborted = state.derived.aborted.entries().to_vec();
            let producers = (*state.derived.producers).clone();
            KnownOutcomes { aborted, producers, unseen, returned }
        };
        let reader = DiskReader(self.volume.env.disk());
        let folder =
            ChangedFolder { reader: &reader, path: &self.folder(), gaps: &gaps, known: &known };
        let listed = self.state.lock().segments.list.to_vec();
        let (mut list, old) = folder.split_gap_fillers(&listed)?;
        let found = match folder.find_holes(&list) {
            // A replicated log keeps a missing segment in its list and marks it as damaged, if its checkpoint shows no gap. Only
            // the replay has found this log's gap. An error here would take all logs of the directory offline.
            Err(error) if error.source.kind() == std::io::ErrorKind::NotFound => None,
            found => found?,
        };
        // `None` means that a segment is damaged. The damage is reported when it is read.
        let Some(found) = found else { return Ok(()) };
        let must_read = found.has_transactions || !known.returned.is_empty();
        for GapPart { before, offsets, endings, unmarked, is_crossed } in found.end() {
            self.report_unknown(&offsets, &unmarked);
            if is_crossed
                || self.has_new_epoch(&offsets)
                || old.iter().any(|base_offset| offsets.contains(base_offset))
            {
                list.push(self.write_gap_filler(&before, &offsets, endings)?);
            }
        }
        list.indirect_sort_by_key(|segment| segment.base_offset);
        let (producers, mut aborted) =
            folder.rebuild_producers(if must_read { &list } else { &[] })?;
        {
            let mut state = self.state.lock();
            aborted.retain(|one| one.last_offset >= state.offsets.local_log_start);
            state.derived.set_aborted(&aborted);
            state.derived.set_producers(producers);
            let is_unlisted = |base: &i64| list.iter().all(|one| one.base_offset != *base);
            state.file_work.removed.extend(old.into_iter().filter(is_unlisted));
            state.segments.list = list.into();
        }
        if gaps.is_empty() { self.flush(None).map(drop) } else { self.close_gaps() }
    }

    /// Whether a leader epoch begins in a gap. The gap then needs a filler batch, because a follower learns of epochs only from
    /// batches. Without it, the follower would keep a deposed leader's records at these offsets.
    fn has_new_epoch(&self, gap: &Range<i64>) -> bool {
        let state = self.state.lock();
        state.derived.epochs.entries().iter().any(|entry| gap.contains(&entry.start_offset))
    }
}
