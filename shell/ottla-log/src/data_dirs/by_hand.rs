//! Finishes the moves that an operator has made by hand: one directory has lost a partition's folder, and another has
//! taken it in.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::records::BatchHeader;

use super::DataDirs;
use crate::aside::AsideReason;
use crate::data_dir::DataDir;
use crate::fault::{LogError, OpenError, ReadError};
use crate::ledger::RemovalReason;
use crate::loss::{confess, merged, without};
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
    let unfinished = |path, error: LogError| OpenError::Foreign {
        path,
        what: format!("cannot finish the move of this folder: {error}. The next start retries it"),
    };
    // The note of the last run may call a directory empty that has a log now.
    if dirs.iter().any(|dir| !dir.taken_in().is_empty()) {
        dirs.iter().try_for_each(|dir| confess(dir.env().disk(), dir.path()))?;
    }
    for to in dirs.iter().filter(|dir| !dir.unsettled().is_empty()) {
        let taken_in: BTreeSet<u64> = to.taken_in().iter().map(|log| log.number()).collect();
        let unsettled: BTreeSet<u64> = to.unsettled().into_iter().collect();
        let mut waiting = Vec::new();
        for new in to.partitions().iter().filter(|log| unsettled.contains(&log.number())) {
            let id = new.id();
            let others = dirs.iter().filter(|dir| dir.directory_id() != to.directory_id());
            let mut found =
                others.filter_map(|dir| Some((dir, dir.partition(id.topic_id, id.partition)?)));
            let Some((from, old)) = found.next() else {
                new.note_guessed_start();
                waiting.push(new.number());
                continue;
            };
            let is_first = taken_in.contains(&new.number());
            if !is_first {
                confess(to.env().disk(), to.path())?;
                // Since it came, the log has been the replica, or its folder has been moved again.
                let is_ahead = new.epoch_of_last_record() > old.epoch_of_last_record()
                    && old.offsets().log_end > 0;
                let is_gone = new.missing().is_some_and(|gap| gap.end >= new.offsets().log_end)
                    && new.size_in_bytes() == 0;
                if is_ahead || is_gone || from.taken_in().iter().any(|log| Arc::ptr_eq(log, &old)) {
                    continue;
                }
            }
            // Such a log knows nothing about the folder's start.
            if old.offsets().log_end == 0 {
                new.note_guessed_start();
                waiting.extend(new.has_unproven_start().then_some(new.number()));
            }
            settle((from, &old), (to, new), is_first)
                .and_then(|()| from.make_stable())
                .map_err(|error| unfinished(new.folder(), error))?;
        }
        to.make_stable().map_err(|error| unfinished(to.path().to_path_buf(), error))?;
        to.keep_unsettled(waiting)?;
    }
    Ok(())
}

impl<E: Env> DataDirs<E> {
    /// Whether a person has brought this log's folder, and it has not served as a replica since. A record that removes the
    /// replica may be older than that.
    pub fn has_arrived(&self, log: &PartitionLog<E>) -> bool {
        self.at(log.dir_index()).unsettled().contains(&log.number())
    }

    /// Forgets the arrival of the logs that are gone, and of replicas whose start is settled. Blocks if there are any.
    pub fn forget_arrivals(&self, is_replica: &dyn Fn(&TopicIdPartition) -> bool) {
        let waits = |log: Arc<PartitionLog<E>>| !is_replica(log.id()) || log.has_unproven_start();
        // The old log may be in a directory that this start cannot read.
        for dir in self.iter().filter(|_| !self.has_offline_dirs) {
            let mut waiting = dir.unsettled();
            let count = waiting.len();
            waiting.retain(|number| dir.by_number(*number).is_some_and(waits));
            if waiting.len() < count
                && let Err(error) = dir.keep_unsettled(waiting)
            {
                tracing::warn!(%error, "cannot note that folders were taken in; the node retries it");
            }
        }
    }
}

/// Ends one of two logs of a partition. `is_first` is false if an interrupted start has taken `new` in.
fn settle<E: Env>(
    (from, old): (&DataDir<E>, &Arc<PartitionLog<E>>),
    (to, new): (&DataDir<E>, &Arc<PartitionLog<E>>),
    is_first: bool,
) -> Result<(), LogError> {
    let (id, had, has) = (new.id(), old.offsets(), new.offsets());
    // Only the start that misses the files first knows their leader epochs.
    let was_missed = from.earlier_gaps(id).iter().any(|gap| gap.offsets.end == had.log_start);
    let is_comparable =
        is_first || !was_missed || old.epoch_of_last_record() == new.epoch_of_last_record();
    let lost = old
        .missing()
        .filter(|lost| is_comparable && lost.end <= had.log_start && lost.start < has.log_end);
    match lost.and_then(|lost| Some((continue_with(old, new, &lost)?, lost))) {
        Some((kept_end, lost)) => {
            let mut earlier = from.earlier_gaps(id);
            // An interrupted start has recorded the absence of the whole folder.
            earlier.retain(|loss| loss.offsets != lost);
            let mut gaps = without(&[lost], std::slice::from_ref(&(has.log_start..kept_end)));
            let open = earlier.iter().filter(|loss| loss.is_awaited());
            gaps.extend(
                open.map(|loss| loss.offsets.clone()).filter(|gap| gap.start > has.log_start),
            );
            to.note_gaps(id, merged(gaps));
            new.inherit_losses(earlier, 0);
            let is_empty = had.log_start == had.log_end && kept_end >= had.log_end;
            end_old(from, to, id, is_empty.then_some(RemovalReason::Moved))
        }
        // The replica has begun empty in another directory than the one that has its records.
        None if had.log_end == 0 && !old.has_losses() => {
            delete_before(new, old.replayed_start())?;
            end_old(from, to, id, Some(RemovalReason::Empty))
        }
        None => to.set_aside(id.topic_id, id.partition, AsideReason::Duplicate),
    }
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

/// Gives the moved log the bounds and the records of the old one. Returns the end of the records that it keeps from its
/// folder. `None` if the two do not fit together, the records do not fit into memory, or the disk fails.
fn continue_with<E: Env>(
    old: &Arc<PartitionLog<E>>,
    new: &Arc<PartitionLog<E>>,
    lost: &Range<i64>,
) -> Option<i64> {
    let (had, has) = (old.offsets(), new.offsets());
    // The move is half done, and the old folder has records that the new one lacks.
    let is_partial =
        had.log_start < new.missing().map_or(has.log_start, |gap| gap.end).min(had.log_end);
    // The old log's last records are of a leader that the moved log has seen replaced.
    let is_outdated =
        has.log_end < had.log_end && new.epoch_of_last_record() > old.epoch_of_last_record();
    if is_partial || is_outdated {
        return None;
    }
    if let Some(offset) = divergence(old, new).ok()? {
        new.cut_aside(offset).ok()?;
    }
    // A compacted folder does not show which of its segments are missing.
    let mut next = Some(had.log_start);
    while let Some(from) = next.filter(|from| *from < had.log_end) {
        next = new.keep_shared(old, from, COPY_BYTES).ok()?;
    }
    let (kept_end, ended) = (new.offsets().log_end, ended_since(old, new));
    let copy = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(i32::MAX, 0) };
    if kept_end < had.log_start && !ended.is_empty() {
        // A stand-in must not abort a transaction whose marker the old log may have.
        (had.log_start == had.log_end).then_some(())?;
        new.append(old.stand_in_markers(&(kept_end..had.log_start), ended, -1).into(), &copy)
            .ok()?;
    }
    let read = ReadOptions { max_bytes: COPY_BYTES, min_one_batch: true, upper: had.log_end };
    while new.offsets().log_end < had.log_end {
        let slices = old.read_blocking(new.offsets().log_end.max(had.log_start), &read).ok()?;
        let batches =
            if slices.bytes > 0 { slices.into_bytes() } else { old.empty_batch(had.log_end - 1) };
        new.append(batches, &copy).ok()?;
    }
    delete_before(new, lost.start).ok().map(|()| kept_end)
}

/// The first offset at which a later leader has replaced the record of `new`. The moved folder may have records that a
/// truncation has removed: it is from a backup, or its files had not yet followed the write-ahead log.
fn divergence<E: Env>(
    old: &PartitionLog<E>,
    new: &Arc<PartitionLog<E>>,
) -> Result<Option<i64>, ReadError> {
    let has = new.offsets();
    let one = ReadOptions { max_bytes: 1, min_one_batch: true, upper: has.log_end };
    // Only batches count: in a hole that compaction has left, two logs may let an epoch begin at different offsets.
    for (epoch, start) in
        old.epochs_with_gaps().into_iter().filter(|(_, start)| *start < has.log_end)
    {
        let start = start.max(has.log_start);
        let next = match new.read_blocking(start, &one) {
            // Readers report the damage.
            Err(ReadError::Corrupt { .. }) => continue,
            read => BatchHeader::parse(&read?.into_bytes()).ok(),
        };
        if next.is_some_and(|next| {
            next.records_count > 0 && (0..epoch).contains(&next.partition_leader_epoch)
        }) {
            return Ok(Some(start));
        }
    }
    Ok(None)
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
