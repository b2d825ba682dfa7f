//! Keeps the outcomes of transactions right after a start has found that segments are gone or back.
//!
//! The log's state says how each transaction before a gap has ended, and a stand-in gets that marker. The state is then
//! rebuilt from the batches, so it equals that of any copy. Each step may be repeated until a checkpoint is written.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_env::Env;
use ottla_protocol::Uuid;
use ottla_protocol::records::BatchHeader;

use super::stand_in::{LostMarker, Outcome, each_header, is_stand_in};
use super::{FlushError, PartitionLog};
use crate::checkpoint::SegmentRecord;
use crate::error::DiskError;
use crate::index::AbortedTransaction;
use crate::loss::{offsets_where, without};
use crate::producers::{EndMarker, ProducerState, Producers};

impl<E: Env> PartitionLog<E> {
    /// Writes the stand-ins of all gaps anew. The log's state has never seen the batches in the `unseen` gaps. Reads all
    /// headers, unless only the oldest segments are gone.
    pub(crate) fn settle_outcomes(&self, unseen: &[Range<i64>]) -> Result<(), FlushError> {
        let gaps = self.gap_ranges();
        let earlier = self.volume.earlier_gaps.lock();
        let returned = without(&offsets_where(&earlier, |one| one.id == self.id), &gaps);
        drop(earlier);
        let log_start = self.offsets().log_start;
        let is_plain = returned.is_empty() && gaps.iter().all(|gap| gap.end <= log_start);
        if self.id.topic_id == Uuid::ONE || is_plain && unseen.is_empty() {
            return Ok(());
        }
        // This flush also removes stand-ins whose gap is filled.
        self.mark_dirty(&mut self.state.lock());
        self.flush(None)?;
        let known = {
            let state = self.state.lock();
            let aborted = state.derived.aborted.entries().to_vec();
            let producers = (*state.derived.producers).clone();
            KnownOutcomes { aborted, producers, unseen, returned }
        };
        let (segments, old) = self.part_stand_ins(&gaps)?;
        // Readers report the damage.
        let Some(found) = self.find_holes(&segments, &gaps, &known)? else { return Ok(()) };
        let (has_transactions, mut list) = (found.has_transactions, segments);
        for GapPart { before, offsets, endings, unmarked, is_crossed } in found.end() {
            self.report_unknown(&offsets, &unmarked);
            if is_crossed
                || self.has_new_epoch(&offsets)
                || old.iter().any(|base_offset| offsets.contains(base_offset))
            {
                list.push(self.write_stand_in(&before, &offsets, endings)?);
            }
        }
        list.sort_by_key(|segment| segment.base_offset);
        let must_read = has_transactions || !known.returned.is_empty();
        self.rebuild_producers(if must_read { &list } else { &[] }, &known)?;
        {
            let mut state = self.state.lock();
            let is_unlisted = |base: &i64| list.iter().all(|one| one.base_offset != *base);
            state.file_work.removed.extend(old.into_iter().filter(is_unlisted));
            state.segments.list = list.into();
        }
        if gaps.is_empty() { self.flush(None).map(drop) } else { self.close_gaps() }
    }

    /// Whether a leader epoch begins in a gap. A copy learns that only from a batch there, and would take the records of a
    /// deposed leader at these offsets for its own.
    fn has_new_epoch(&self, gap: &Range<i64>) -> bool {
        let state = self.state.lock();
        state.derived.epochs.entries().iter().any(|entry| gap.contains(&entry.start_offset))
    }

    /// The segments that are no stand-ins, and the base offsets of the others. The last segment takes appends, so it stays.
    fn part_stand_ins(
        &self,
        gaps: &[Range<i64>],
    ) -> Result<(Vec<SegmentRecord>, Vec<i64>), DiskError> {
        let listed = self.state.lock().segments.list.to_vec();
        let (mut segments, mut stand_ins) = (Vec::new(), Vec::new());
        for segment in &listed {
            if Some(segment) != listed.last()
                && gaps.iter().any(|gap| gap.contains(&segment.base_offset))
                && is_stand_in(self.volume.env.disk(), &self.folder(), segment)?
            {
                stand_ins.push(segment.base_offset);
            } else {
                segments.push(*segment);
            }
        }
        Ok((segments, stand_ins))
    }

    /// Follows the transactions through the segments. `None` if one is damaged.
    fn find_holes(
        &self,
        segments: &[SegmentRecord],
        gaps: &[Range<i64>],
        known: &KnownOutcomes<'_>,
    ) -> Result<Option<HoleSearch>, DiskError> {
        let (folder, mut search) = (self.folder(), HoleSearch::default());
        for (at, segment) in segments.iter().enumerate() {
            let mut end = segment.base_offset;
            let pass = |header: &BatchHeader, marker| {
                search.pass_batch(header, marker);
                end = header.next_offset();
                true
            };
            if !each_header(self.volume.env.disk(), &folder, segment, pass)? {
                return Ok(None);
            }
            let next = segments.get(at + 1).map_or(end, |next| next.base_offset);
            let mut parts = gaps.iter().map(|gap| gap.start.max(end)..gap.end.min(next));
            if let Some(offsets) = parts.rfind(|part| !part.is_empty()) {
                search.pass_hole(segment, offsets, known);
            }
        }
        Ok(Some(search))
    }

    /// Takes the aborted and the open transactions from the batches of `segments`, and the sequences of returned files.
    fn rebuild_producers(
        &self,
        segments: &[SegmentRecord],
        known: &KnownOutcomes<'_>,
    ) -> Result<(), DiskError> {
        let (mut read, mut aborted, mut markers) = (Producers::new(), Vec::new(), BTreeMap::new());
        let mut apply = |header: &BatchHeader, marker: Option<EndMarker>| {
            if header.is_transactional() || known.has_returned(header.base_offset) {
                markers.extend(marker.map(|_| (header.producer_id, header.base_offset)));
                let ended = read.apply(header, marker).filter(|ended| ended.aborted);
                aborted.extend(ended.map(AbortedTransaction::from));
                read.on_high_watermark(i64::MAX);
            }
            true
        };
        for segment in segments {
            each_header(self.volume.env.disk(), &self.folder(), segment, &mut apply)?;
        }
        let mut producers = known.producers.clone();
        producers.close_where(|id, first| {
            markers.get(&id).is_some_and(|marker| *marker > first)
                || known.unseen.iter().any(|gap| gap.end > first)
        });
        producers.reopen(&read, |id, first| {
            known.is_aborted(id, first) || known.has_returned(first) || known.start(id).is_some()
        });
        producers.catch_up(&read, |offset| known.has_returned(offset));
        let mut state = self.state.lock();
        aborted.retain(|one| one.last_offset >= state.offsets.log_start);
        state.derived.set_aborted(&aborted);
        state.derived.set_producers(producers);
        Ok(())
    }
}

/// The transactions as the checkpoint and the replay have them.
pub(super) struct KnownOutcomes<'a> {
    aborted: Vec<AbortedTransaction>,
    producers: Producers,
    unseen: &'a [Range<i64>],
    /// Offsets whose files are back. The log has forgotten their transactions.
    returned: Vec<Range<i64>>,
}

impl KnownOutcomes<'_> {
    /// The state of a log that has seen all of its batches.
    pub(super) fn of_whole_log(aborted: Vec<AbortedTransaction>, producers: Producers) -> Self {
        KnownOutcomes { aborted, producers, unseen: &[], returned: Vec::new() }
    }

    pub(super) fn aborted(&self) -> &[AbortedTransaction] {
        &self.aborted
    }

    pub(super) fn has_transactions(&self) -> bool {
        let is_transactional =
            |one: &ProducerState| one.coordinator_epoch >= 0 || one.transaction_start.is_some();
        !self.aborted.is_empty() || self.producers.iter().any(|(_, one)| is_transactional(one))
    }

    /// The outcome of the transaction with a record at `first`. `None` if it is still open.
    fn outcome(&self, id: i64, first: i64, is_unseen: bool) -> Option<Outcome> {
        match () {
            () if self.is_aborted(id, first) => Some(Outcome::Aborted),
            () if is_unseen => Some(Outcome::Unknown),
            () if self.start(id).is_some_and(|start| start <= first) => None,
            () if self.has_returned(first) => Some(Outcome::Unknown),
            () => Some(Outcome::Committed),
        }
    }

    fn is_aborted(&self, id: i64, offset: i64) -> bool {
        let later = &self.aborted[self.aborted.partition_point(|one| one.last_offset < offset)..];
        later.iter().find(|one| one.producer_id == id).is_some_and(|one| one.first_offset <= offset)
    }

    fn has_returned(&self, offset: i64) -> bool {
        self.returned.iter().any(|range| range.contains(&offset))
    }

    fn start(&self, id: i64) -> Option<i64> {
        self.producers.get(id)?.transaction_start
    }
}

/// The part of a gap between two segments.
pub(super) struct GapPart {
    pub(super) before: SegmentRecord,
    pub(super) offsets: Range<i64>,
    pub(super) endings: Vec<LostMarker>,
    /// These need no marker, because their producer's next one has the same outcome.
    pub(super) unmarked: Vec<LostMarker>,
    /// A transaction is open where the hole begins.
    is_crossed: bool,
}

/// Finds the markers that each hole needs, from the batches in their order.
#[derive(Default)]
pub(super) struct HoleSearch {
    holes: Vec<GapPart>,
    /// First offset and epoch of each open transaction, by producer id.
    open: BTreeMap<i64, (i64, i16)>,
    /// Transactions that were open at the last hole. One may go on behind it, so it needs no marker if its producer's next
    /// one has the same outcome.
    waiting: BTreeMap<i64, LostMarker>,
    pub(super) has_transactions: bool,
}

impl HoleSearch {
    pub(super) fn pass_batch(&mut self, header: &BatchHeader, marker: Option<EndMarker>) {
        let id = header.producer_id;
        self.has_transactions |= header.is_transactional();
        if let Some(marker) = marker {
            self.open.remove(&id);
            if let Some((ending, hole)) = self.waiting.remove(&id).zip(self.holes.last_mut()) {
                let differs = (ending.outcome == Outcome::Committed) != marker.commit;
                if differs { &mut hole.endings } else { &mut hole.unmarked }.push(ending);
            }
        } else if header.is_transactional() && !header.is_control() {
            self.open.entry(id).or_insert((header.base_offset, 0)).1 = header.producer_epoch;
        }
    }

    pub(super) fn pass_hole(
        &mut self,
        before: &SegmentRecord,
        offsets: Range<i64>,
        known: &KnownOutcomes,
    ) {
        let overlaps = |gap: &Range<i64>| gap.start < offsets.end && offsets.start < gap.end;
        let is_unseen = known.unseen.iter().any(overlaps);
        let is_crossed = !self.open.is_empty() || !self.waiting.is_empty();
        for mut ending in std::mem::take(&mut self.waiting).into_values() {
            // Its marker may have been in this hole.
            if is_unseen && ending.outcome == Outcome::Committed {
                ending.outcome = Outcome::Unknown;
            }
            self.add([ending]);
        }
        self.open.retain(|&producer_id, &mut (first_offset, producer_epoch)| {
            let outcome = known.outcome(producer_id, first_offset, is_unseen);
            let ending =
                |outcome| LostMarker { producer_id, producer_epoch, first_offset, outcome };
            self.waiting.extend(outcome.map(|outcome| (producer_id, ending(outcome))));
            outcome.is_none()
        });
        let (endings, unmarked) = (Vec::new(), Vec::new());
        self.holes.push(GapPart { before: *before, offsets, endings, unmarked, is_crossed });
    }

    fn add(&mut self, endings: impl IntoIterator<Item = LostMarker>) {
        if let Some(hole) = self.holes.last_mut() {
            hole.endings.extend(endings);
        }
    }

    pub(super) fn end(mut self) -> Vec<GapPart> {
        let waiting = std::mem::take(&mut self.waiting);
        self.add(waiting.into_values());
        self.holes
    }
}
