//! Finishes the moves that an operator has made by hand: one directory has lost a partition's folder, and another has
//! taken it in.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use ottla_env::Env;

use crate::aside::AsideReason;
use crate::data_dir::DataDir;
use crate::fault::{LogError, OpenError};
use crate::ledger::RemovalReason;
use crate::loss::{LossStage, merged, without};
use crate::options::{AppendOptions, ReadOptions, TopicIdPartition};
use crate::partition::{LostMarker, Outcome, PartitionLog};
use crate::producers::ProducerState;
use crate::validate::BatchOrigin;

/// Bytes that are copied at once.
const COPY_BYTES: usize = 256 << 10;

/// Leaves one log of each partition that a directory has taken in. A folder that only repeats a whole log is set aside.
///
/// # Errors
/// If a disk fails. The node must not start then: the moved log may have records that were deleted.
pub(super) fn settle_hand_moves<E: Env>(dirs: &[DataDir<E>]) -> Result<(), OpenError> {
    for to in dirs.iter().filter(|_| dirs.len() > 1) {
        let taken_in: BTreeSet<u64> = to.taken_in().iter().map(|log| log.number()).collect();
        for new in to.partitions() {
            let id = new.id();
            let others = dirs.iter().filter(|dir| dir.directory_id() != to.directory_id());
            let mut found =
                others.filter_map(|dir| Some((dir, dir.partition(id.topic_id, id.partition)?)));
            let Some((from, old)) = found.next() else { continue };
            let (had, has) = (old.offsets(), new.offsets());
            // An earlier start may have taken the folder in, and ended before it got here.
            let is_new = taken_in.contains(&new.number());
            let is_resumed = had.log_end >= has.log_end
                && new.missing().is_none()
                && old.epoch_of_last_record() == new.epoch_of_last_record();
            let lost =
                old.missing().filter(|lost| lost.end <= had.log_start && lost.start < has.log_end);
            if !(is_new || is_resumed && lost.is_some()) {
                continue;
            }
            let cut = divergence(&old, &new);
            let outcome = match lost.filter(|lost| continue_with(&old, &new, lost, cut).is_some()) {
                Some(lost) => {
                    let has_end = cut.unwrap_or(has.log_end);
                    let mut earlier = from.earlier_gaps(id);
                    let mut lacked = from.earlier_unshared(id);
                    lacked.extend(earlier.iter().cloned());
                    // An interrupted start has recorded the absence of the whole folder.
                    earlier.retain(|loss| loss.offsets != lost);
                    let mut gaps =
                        without(&[lost], std::slice::from_ref(&(has.log_start..has_end)));
                    let open = earlier.iter().filter(|loss| loss.stage == LossStage::Gap);
                    gaps.extend(
                        open.map(|loss| loss.offsets.clone())
                            .filter(|gap| gap.start > has.log_start),
                    );
                    to.note_gaps(id, merged(gaps));
                    new.inherit_losses(earlier, 0);
                    new.inherit_unshared(lacked);
                    let is_empty = had.log_start == had.log_end && has_end >= had.log_end;
                    end_old(from, to, id, is_empty.then_some(RemovalReason::Moved))
                }
                // The replica has begun empty in another directory than the one that has its records.
                None if had.log_end == 0 && !old.has_losses() => {
                    delete_before(&new, old.replayed_start())
                        .and_then(|()| end_old(from, to, id, Some(RemovalReason::Empty)))
                }
                None => to.set_aside(id.topic_id, id.partition, AsideReason::Duplicate),
            };
            outcome.map_err(|error| OpenError::Foreign {
                path: new.folder(),
                what: format!(
                    "cannot finish the move of this folder: {error}. The next start retries it"
                ),
            })?;
        }
    }
    Ok(())
}

/// Deletes the old log, or sets it aside if there is no reason. Only that log knows the log start until `to` has stored it.
fn end_old<E: Env>(
    from: &DataDir<E>,
    to: &DataDir<E>,
    id: &TopicIdPartition,
    why: Option<RemovalReason>,
) -> Result<(), LogError> {
    to.make_stable()?;
    match why {
        Some(why) => from.delete_partition(id.topic_id, id.partition, why).map(drop),
        None => from.set_aside(id.topic_id, id.partition, AsideReason::Duplicate),
    }
}

/// Gives the moved log the bounds of the old one, and the records that only the write-ahead log had. `None` if they do not
/// continue it, do not fit into memory, or the disk fails.
fn continue_with<E: Env>(
    old: &Arc<PartitionLog<E>>,
    new: &Arc<PartitionLog<E>>,
    lost: &Range<i64>,
    cut: Option<i64>,
) -> Option<()> {
    if let Some(offset) = cut {
        new.cut_aside(offset).ok()?;
    }
    let had = old.offsets();
    // The move is half done, and the old folder has records that the new one lacks.
    let lacked_end = new.missing().map_or(new.offsets().log_start, |gap| gap.end);
    if had.log_start < lacked_end.min(had.log_end) {
        return None;
    }
    // The old log's last records are of a leader that the moved log has seen replaced.
    if new.offsets().log_end < had.log_end
        && new.epoch_of_last_record() > old.epoch_of_last_record()
    {
        return None;
    }
    // First, because the next start keeps this log if it has all records by then.
    delete_before(new, lost.start).ok()?;
    let copy = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(i32::MAX, 0) };
    let read = ReadOptions { max_bytes: COPY_BYTES, min_one_batch: true, upper: had.log_end };
    let gap = new.offsets().log_end..had.log_start;
    let markers = old.stand_in_markers(&gap, ended_since(old, new), -1);
    if !markers.is_empty() {
        new.append(markers.into(), &copy).ok()?;
    }
    while new.offsets().log_end < had.log_end {
        let slices = old.read_blocking(new.offsets().log_end.max(had.log_start), &read).ok()?;
        let batches =
            if slices.bytes > 0 { slices.into_bytes() } else { old.empty_batch(had.log_end - 1) };
        new.append(batches, &copy).ok()?;
    }
    delete_before(new, lost.start).ok()
}

/// The first offset at which a later leader has replaced the record of `new`. The moved folder may have records that a
/// truncation has removed: it is from a backup, or its files had not yet followed the write-ahead log.
fn divergence<E: Env>(old: &PartitionLog<E>, new: &PartitionLog<E>) -> Option<i64> {
    let has = new.offsets();
    let offsets = has.log_start..has.log_end;
    let epochs = [old.epochs_with_gaps(), new.epochs()];
    let differs_at = |offset: &i64| {
        let [one, other] = epochs.each_ref().map(|all| {
            all[..all.partition_point(|(_, start)| start <= offset)].last().map(|(epoch, _)| *epoch)
        });
        one.zip(other).is_some_and(|(one, other)| other < one)
    };
    let starts = epochs.iter().flatten().map(|(_, start)| offsets.start.max(*start));
    starts.filter(|offset| offsets.contains(offset)).filter(differs_at).min()
}

/// The transactions that are open in the moved log, and have ended in the old one. That log has forgotten how.
fn ended_since<E: Env>(old: &PartitionLog<E>, new: &PartitionLog<E>) -> Vec<LostMarker> {
    let open: BTreeSet<_> =
        old.producers().into_iter().map(|(id, state)| (id, state.transaction_start)).collect();
    let ending = |(producer_id, state): (i64, ProducerState)| {
        let first_offset =
            state.transaction_start.filter(|first| !open.contains(&(producer_id, Some(*first))))?;
        let (producer_epoch, outcome) = (state.epoch, Outcome::Unknown);
        Some(LostMarker { producer_id, producer_epoch, first_offset, outcome })
    };
    new.producers().into_iter().filter_map(ending).collect()
}

fn delete_before<E: Env>(log: &Arc<PartitionLog<E>>, offset: i64) -> Result<(), LogError> {
    let offset = offset.min(log.offsets().log_end);
    log.advance_high_watermark(offset);
    log.delete_records_before(offset).map(drop)
}
