//! Builds a segment without its damaged records, after the operator has accepted their loss.
//!
//! The new segment has all intact batches. Each damaged part is replaced by *filler* batches: the transaction markers that were in
//! it, or an empty batch. The log's state has seen the lost batches, so it knows the outcome of every transaction. An abort marker
//! gets its original offset.

use std::ops::Range;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::records::{BatchOptions, control};
use ottla_repair::outcomes::{GapPart, HoleSearch, KnownOutcomes, LostMarker, Outcome};

use super::PartitionLog;
use super::cold::SegmentView;
use crate::error::DiskError;
use crate::fault::RepairError;
use crate::producers::{NO_COORDINATOR, end_marker};
use crate::read::index::AbortedTransaction;
use crate::segment::{DamagedPart, SegmentPart};

/// The offsets of a damaged part, and the filler batches that replace it.
type Filler = (Range<i64>, Vec<Bytes>);

impl<E: Env> PartitionLog<E> {
    /// Accepts the loss of the records that are marked as damaged now, and of those in missing files. Returns their offsets.
    /// Blocks.
    ///
    /// # Errors
    /// If the disk cannot store this. The call may be repeated.
    pub fn accept_losses(&self) -> Result<Vec<Range<i64>>, crate::fault::LogError> {
        let mut accepted: Vec<_> = self.damage().into_iter().map(|damage| damage.offsets).collect();
        self.volume.damage.update(self.number, |mark| {
            mark.is_accepted = true;
            true
        });
        // Accept only the gaps that end at or below this offset. Later gaps are about to be refetched from the leader.
        let kept_end = self.state.lock().role.kept_gaps_end;
        self.volume.losses.update(&self.id, 0, |loss| {
            if loss.is_awaited() && loss.offsets.end <= kept_end {
                loss.is_accepted = true;
                accepted.push(loss.offsets.clone());
            }
            true
        });
        if !accepted.is_empty() {
            self.volume.damage.noted.notify_one();
            self.note_changed(&self.state.lock());
            self.volume.make_stable()?;
        }
        Ok(accepted)
    }

    /// Records these offsets as an accepted loss, and logs their removal.
    pub(crate) fn note_accepted_loss(&self, offsets: Range<i64>) {
        let offsets = offsets.start.max(self.offsets().local_log_start_offset.get())..offsets.end;
        if !offsets.is_empty() {
            self.volume.losses.put(self.loss(offsets.clone(), true), 0);
            self.note_removed(offsets, crate::repair::removal_log::RemovalReason::Operator);
        }
    }

    /// The offset range of the damaged part that contains `offset`, and the filler batches that replace it. Blocks, and reads the
    /// whole log if it has transactions.
    ///
    /// # Errors
    /// If a disk operation fails, and [`RepairError::Outdated`] if the records are not damaged.
    pub fn fillers_for_damage(&self, offset: i64) -> Result<Filler, RepairError> {
        let view = self.view(offset).ok().flatten().ok_or(RepairError::Outdated)?;
        self.fillers(&view)?
            .into_iter()
            .find(|(offsets, _)| offsets.contains(&offset))
            .ok_or(RepairError::Outdated)
    }

    /// Calls `visit` for each batch of the segment at `base_offset`, with filler batches in place of damaged records. Returns the
    /// offsets of the dropped records.
    pub(crate) fn copy_without_damage(
        &self,
        base_offset: i64,
        mut visit: impl FnMut(&Bytes) -> Result<(), DiskError>,
    ) -> Result<Vec<Range<i64>>, RepairError> {
        let local_log_start = self.offsets().local_log_start_offset.get();
        let view = self
            .view(base_offset.max(local_log_start))
            .ok()
            .flatten()
            .ok_or(RepairError::Outdated)?;
        let fillers = self.fillers(&view)?;
        let mut dropped = Vec::new();
        self.each_part(&view, |part| {
            let offsets = match part {
                SegmentPart::Whole(_, batch)
                | SegmentPart::Damaged(DamagedPart { repaired: Some((_, batch)), .. }) => {
                    return Ok(visit(&batch)?);
                }
                SegmentPart::Damaged(part)
                    if part.offsets.end <= local_log_start || part.offsets.is_empty() =>
                {
                    return Ok(());
                }
                SegmentPart::Damaged(part) => part.offsets,
            };
            let is_accepted = |one: &crate::repair::damage::Damage| {
                one.is_accepted && one.offsets == (offsets.start.max(local_log_start)..offsets.end)
            };
            // Drop only damage whose loss was accepted. The operator has not seen damage that is found only now.
            let found = fillers
                .iter()
                .find(|(own, _)| *own == offsets)
                .filter(|_| self.damage().iter().any(is_accepted));
            found.ok_or(RepairError::Unaccepted)?.1.iter().try_for_each(&mut visit)?;
            dropped.push(offsets);
            Ok(())
        })?;
        Ok(dropped)
    }

    /// The offsets of each damaged part of a segment, with the filler batches that replace it.
    fn fillers(&self, own: &SegmentView) -> Result<Vec<Filler>, RepairError> {
        let known = {
            let state = self.state.lock();
            KnownOutcomes::of_whole_log(
                state.derived.aborted.entries().to_vec(),
                (*state.derived.producers).clone(),
            )
        };
        let mut holes = self.search_holes(own.record.base_offset..own.end, &known)?;
        if holes.0 || known.has_transactions() {
            holes = self.search_holes(0..i64::MAX, &known)?;
        }
        let begun: Vec<LostMarker> = holes
            .1
            .iter()
            .flat_map(|hole| hole.endings.iter().chain(&hole.unmarked))
            .copied()
            .collect();
        let is_own = |hole: &&GapPart| hole.before.base_offset == own.record.base_offset;
        let filler = |hole: &GapPart| {
            (
                hole.offsets.clone(),
                self.filler(hole, &begun, known.aborted(), own.record.max_timestamp),
            )
        };
        Ok(holes.1.iter().filter(is_own).map(filler).collect())
    }

    /// Scans the segments with these offsets and tracks their transactions. Returns whether they have any transactions, and their
    /// damaged parts.
    fn search_holes(
        &self,
        offsets: Range<i64>,
        known: &KnownOutcomes,
    ) -> Result<(bool, Vec<GapPart>), RepairError> {
        let mut search = HoleSearch::default();
        let mut from = offsets.start.max(self.offsets().local_log_start_offset.get());
        while let Some(view) =
            self.view(from).map_err(|_| RepairError::Outdated)?.filter(|_| from < offsets.end)
        {
            self.each_part(&view, |part| {
                match part {
                    SegmentPart::Whole(header, batch)
                    | SegmentPart::Damaged(DamagedPart {
                        repaired: Some((header, batch)), ..
                    }) => {
                        search.pass_batch(&header, end_marker(&header, &batch).ok().flatten());
                    }
                    SegmentPart::Damaged(part) if part.offsets.is_empty() => {}
                    SegmentPart::Damaged(part) => {
                        search.pass_hole(&view.record, part.offsets, known)
                    }
                }
                Ok(())
            })?;
            from = view.end;
        }
        Ok((search.has_transactions, search.end()))
    }

    fn each_part(
        &self,
        view: &SegmentView,
        mut visit: impl FnMut(SegmentPart) -> Result<(), RepairError>,
    ) -> Result<(), RepairError> {
        if view.record.is_swap {
            return Err(RepairError::Outdated);
        }
        let source = self.salvage(&view.record, false)?;
        let path = self.log_path(view.record.base_offset);
        let mut walk = self.walk_whole(view);
        while let Some(part) = walk.next_part(&source).map_err(DiskError::at("read", &path))? {
            if let SegmentPart::Damaged(part) = &part {
                self.mark(view, part, source.failure());
            }
            visit(part)?;
        }
        if self.is_listed(view) { Ok(()) } else { Err(RepairError::Outdated) }
    }

    /// The filler batches for a damaged range: the markers of the transactions that have `begun` before it and end in it. The last
    /// offset always gets a batch, so that readers can reach the end of the log.
    fn filler(
        &self,
        hole: &GapPart,
        begun: &[LostMarker],
        aborted: &[AbortedTransaction],
        timestamp: i64,
    ) -> Vec<Bytes> {
        let mut markers = std::collections::BTreeMap::new();
        for one in aborted.iter().filter(|one| hole.offsets.contains(&one.last_offset)) {
            let is_its = |ending: &&LostMarker| {
                ending.producer_id == one.producer_id
                    && (one.first_offset..one.last_offset).contains(&ending.first_offset)
            };
            markers.extend(begun.iter().rfind(is_its).map(|ending| (one.last_offset, *ending)));
        }
        let free: Vec<i64> = hole
            .offsets
            .clone()
            .rev()
            .filter(|offset| !markers.contains_key(offset))
            .take(hole.endings.len())
            .collect();
        markers.extend(
            free.into_iter()
                .zip(hole.endings.iter().filter(|one| one.outcome == Outcome::Committed).copied()),
        );
        let last = hole.offsets.end - 1;
        let empty = (!markers.contains_key(&last)).then(|| self.empty_batch(last));
        markers
            .into_iter()
            .map(|(offset, ending)| self.filler_marker(offset, ending, timestamp))
            .chain(empty)
            .collect()
    }

    /// Builds a filler transaction marker, which replaces a lost one.
    pub(super) fn filler_marker(
        &self,
        base_offset: i64,
        ending: LostMarker,
        timestamp: i64,
    ) -> Bytes {
        let LostMarker { producer_id, producer_epoch, outcome, .. } = ending;
        let leader_epoch =
            self.state.lock().derived.epochs.epoch_for_offset(base_offset).unwrap_or(-1);
        let options = BatchOptions {
            base_offset,
            leader_epoch,
            producer_id,
            producer_epoch,
            ..BatchOptions::default()
        };
        let marker = control::end_transaction(
            options,
            timestamp,
            outcome == Outcome::Committed,
            NO_COORDINATOR,
        );
        marker.expect("a marker has only fixed fields")
    }
}
