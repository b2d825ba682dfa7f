//! Preserves the outcomes of transactions whose markers were in missing segment files (a *gap*).
//!
//! Hard rule: **each transaction with records before a gap keeps its outcome, or counts as aborted.** Consumers, followers, future
//! replicas and Apache Kafka all learn an outcome from the marker. Without it, the producer's next marker would decide, and aborted
//! records could be read as committed. So startup writes replacement markers into a *gap filler*, a small segment at the last
//! offsets of the gap.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use ottla_format::checkpoint::SegmentRecord;
use ottla_format::error::DiskError;
use ottla_format::index::AbortedTransaction;
use ottla_format::producers::{EndMarker, ProducerState, Producers};
use ottla_protocol::records::BatchHeader;
use ottla_trees::CollectTree;

use crate::listing::{FolderReader, each_header, is_gap_filler};

/// The folder of a log with segments that went missing or were restored.
pub struct ChangedFolder<'a> {
    pub reader: &'a dyn FolderReader,
    pub path: &'a Path,
    pub gaps: &'a [Range<i64>],
    pub known: &'a KnownOutcomes<'a>,
}

impl ChangedFolder<'_> {
    /// Returns the real segments, and the base offsets of the gap fillers. The active segment always counts as real.
    ///
    /// # Errors
    /// If a segment cannot be read.
    pub fn split_gap_fillers(
        &self,
        listed: &[SegmentRecord],
    ) -> Result<(Vec<SegmentRecord>, Vec<i64>), DiskError> {
        let mut segments = Vec::new();
        let mut gap_fillers = Vec::new();
        for segment in listed {
            if Some(segment) != listed.last()
                && self.gaps.iter().any(|gap| gap.contains(&segment.base_offset))
                && is_gap_filler(self.reader, self.path, segment)?
            {
                gap_fillers.push(segment.base_offset);
            } else {
                segments.push(*segment);
            }
        }
        Ok((segments, gap_fillers))
    }

    /// Follows the transactions through the segments, to find the markers that each gap needs. `None` if a segment is damaged.
    pub fn find_holes(&self, segments: &[SegmentRecord]) -> Result<Option<HoleSearch>, DiskError> {
        let mut search = HoleSearch::default();
        for (at, segment) in segments.iter().enumerate() {
            let mut end = segment.base_offset;
            let pass = |header: &BatchHeader, marker| {
                search.pass_batch(header, marker);
                end = header.next_offset();
                true
            };
            if !each_header(self.reader, self.path, segment, pass)? {
                return Ok(None);
            }
            let next = segments.get(at + 1).map_or(end, |next| next.base_offset);
            let mut parts = self.gaps.iter().map(|gap| gap.start.max(end)..gap.end.min(next));
            if let Some(offsets) = parts.rfind(|part| !part.is_empty()) {
                search.pass_hole(segment, offsets, self.known);
            }
        }
        Ok(Some(search))
    }

    /// Rebuilds the aborted and the open transactions from the batches of `segments`, and the sequence numbers from restored files.
    pub fn rebuild_producers(
        &self,
        segments: &[SegmentRecord],
    ) -> Result<(Producers, Vec<AbortedTransaction>), DiskError> {
        let known = self.known;
        let mut read = Producers::new();
        let mut aborted = Vec::new();
        let mut markers = BTreeMap::new();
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
            each_header(self.reader, self.path, segment, &mut apply)?;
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
        Ok((producers, aborted))
    }
}

/// Finds the transactions that are open in a folder that was `moved` here by hand, but have ended in the `old` log of the same
/// partition. The old log no longer knows how they ended, so their outcome is unknown.
pub fn ended_since(
    old: &[(i64, ProducerState)],
    moved: &[(i64, ProducerState)],
) -> Vec<LostMarker> {
    let open = old.iter().map(|(id, state)| (*id, state.transaction_start)).collect_set();
    let ending = |(id, state): &(i64, ProducerState)| {
        Some(LostMarker {
            producer_id: *id,
            producer_epoch: state.epoch,
            first_offset: state
                .transaction_start
                .filter(|first| !open.contains(&(*id, Some(*first))))?,
            outcome: Outcome::Unknown,
        })
    };
    moved.iter().filter_map(ending).collect()
}

/// The end of a transaction whose marker may be missing.
#[derive(Debug, Clone, Copy)]
pub struct LostMarker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub first_offset: i64,
    pub outcome: Outcome,
}

/// The outcome of a transaction. If a gap has too few offsets for all markers, the earlier variants get theirs first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Aborted,
    /// The outcome is unknown. The transaction counts as aborted until the missing files are restored.
    Unknown,
    Committed,
}

/// What the checkpoint and the WAL replay know about a log's transactions.
pub struct KnownOutcomes<'a> {
    pub aborted: Vec<AbortedTransaction>,
    pub producers: Producers,
    /// The gaps whose batches were never applied to the log's producer state.
    pub unseen: &'a [Range<i64>],
    /// Offsets whose files were restored. The log no longer knows their transactions.
    pub returned: Vec<Range<i64>>,
}

impl KnownOutcomes<'_> {
    /// The outcomes of a log whose producer state includes all of its batches.
    pub fn of_whole_log(aborted: Vec<AbortedTransaction>, producers: Producers) -> Self {
        KnownOutcomes { aborted, producers, unseen: &[], returned: Vec::new() }
    }

    pub fn aborted(&self) -> &[AbortedTransaction] {
        &self.aborted
    }

    pub fn has_transactions(&self) -> bool {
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

/// The part of a gap that lies between two adjacent segments, with the transactions that end in it.
pub struct GapPart {
    pub before: SegmentRecord,
    pub offsets: Range<i64>,
    pub endings: Vec<LostMarker>,
    /// These transactions need no marker, because their producer's next marker has the same outcome.
    pub unmarked: Vec<LostMarker>,
    /// A transaction is open where this part begins.
    pub is_crossed: bool,
}

/// Goes through a log's batches in order, and collects the markers that each [`GapPart`] needs.
#[derive(Default)]
pub struct HoleSearch {
    holes: Vec<GapPart>,
    /// First offset and epoch of each open transaction, by producer id.
    open: BTreeMap<i64, (i64, i16)>,
    /// Transactions that were open at the last gap. Such a transaction may continue after the gap, so it needs no replacement
    /// marker if its producer's next marker has the same outcome.
    waiting: BTreeMap<i64, LostMarker>,
    pub has_transactions: bool,
}

impl HoleSearch {
    pub fn pass_batch(&mut self, header: &BatchHeader, marker: Option<EndMarker>) {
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

    pub fn pass_hole(
        &mut self,
        before: &SegmentRecord,
        offsets: Range<i64>,
        known: &KnownOutcomes,
    ) {
        let overlaps = |gap: &Range<i64>| gap.start < offsets.end && offsets.start < gap.end;
        let is_unseen = known.unseen.iter().any(overlaps);
        let is_crossed = !self.open.is_empty() || !self.waiting.is_empty();
        for mut ending in std::mem::take(&mut self.waiting).into_values() {
            // The transaction may have ended in this gap with an abort marker, and the later commit may belong to the producer's
            // next transaction. So the outcome is unknown.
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
        self.holes.push(GapPart {
            before: *before,
            offsets,
            endings: Vec::new(),
            unmarked: Vec::new(),
            is_crossed,
        });
    }

    fn add(&mut self, endings: impl IntoIterator<Item = LostMarker>) {
        if let Some(hole) = self.holes.last_mut() {
            hole.endings.extend(endings);
        }
    }

    pub fn end(mut self) -> Vec<GapPart> {
        let waiting = std::mem::take(&mut self.waiting);
        self.add(waiting.into_values());
        self.holes
    }
}
