//! Finishes the moves that an operator has made by hand: one directory has lost a partition's folder, and another has
//! taken it in. `ottla_repair::twins` decides.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::records::BatchHeader;
use ottla_repair::outcomes::ended_since;
use ottla_repair::twins::{HandMove, HandMoveVerdict};

use super::DataDirs;
use super::twins::twin;
use crate::aside::AsideReason;
use crate::data_dir::DataDir;
use crate::fault::{LogError, OpenError, ReadError};
use crate::last_run::confess;
use crate::ledger::RemovalReason;
use crate::options::{AppendOptions, ReadOptions, TopicIdPartition};
use crate::partition::{PartitionLog, RecoveringLog};
use crate::recovery::StartTraces;
use crate::validate::BatchOrigin;

/// Bytes that are copied at once.
const COPY_BYTES: usize = 256 << 10;

/// Leaves one log of each partition that a directory has taken in. A folder that only repeats a whole log is set aside.
///
/// # Errors
/// If a disk fails. The node must not start then: the moved log may have records that were deleted.
pub(super) fn settle_hand_moves<E: Env>(
    dirs: &[DataDir<E>],
    traces: &[StartTraces],
) -> Result<(), OpenError> {
    let unfinished = |path, error: LogError| OpenError::Foreign {
        path,
        what: format!("cannot finish the move of this folder: {error}. The next start retries it"),
    };
    // The note of the last run may call a directory empty that has a log now.
    if traces.iter().any(|own| !own.taken_in.is_empty()) {
        dirs.iter().try_for_each(|dir| confess(dir.env().disk(), dir.path()))?;
    }
    let is_taken_in =
        |log: &PartitionLog<E>| traces[log.dir_index().as_usize()].taken_in.contains(&log.number());
    for to in dirs.iter().filter(|dir| !dir.manifest().arrivals.is_empty()) {
        let arrivals: BTreeSet<u64> = to.manifest().arrivals.iter().copied().collect();
        let mut waiting = Vec::new();
        for new in to.partitions().iter().filter(|log| arrivals.contains(&log.number())) {
            let id = new.id();
            let others = dirs.iter().filter(|dir| dir.directory_id() != to.directory_id());
            let mut found =
                others.filter_map(|dir| Some((dir, dir.partition(id.topic_id, id.partition)?)));
            let Some((from, old)) = found.next() else {
                new.note_guessed_start();
                waiting.push(new.number());
                continue;
            };
            let facts = HandMove {
                old: &twin(&old, traces),
                new: &twin(new, traces),
                is_first: is_taken_in(new),
                is_old_taken_in: is_taken_in(&old),
            };
            if !facts.is_first {
                confess(to.env().disk(), to.path())?;
            }
            let (verdict, why) = facts.decide();
            tracing::debug!(path = %new.folder().display(), ?verdict, "a folder was moved by hand: {why}");
            if verdict == HandMoveVerdict::Leave {
                continue;
            }
            // Such a log knows nothing about the folder's start.
            if facts.old.log_end == 0 {
                new.note_guessed_start();
                waiting.extend(new.has_unproven_start().then_some(new.number()));
            }
            settle((from, &old), (to, new), &facts, verdict, &traces[facts.old.dir])
                .and_then(|()| from.make_stable())
                .map_err(|error| unfinished(new.folder(), error))?;
        }
        to.make_stable().map_err(|error| unfinished(to.path().to_path_buf(), error))?;
        to.update_manifest(|manifest| manifest.arrivals = waiting)?;
    }
    Ok(())
}

impl<E: Env> DataDirs<E> {
    /// Whether a person has brought this log's folder, and it has not served as a replica since. A record that removes the
    /// replica may be older than that.
    pub fn has_arrived(&self, log: &PartitionLog<E>) -> bool {
        self.at(log.dir_index()).manifest().arrivals.contains(&log.number())
    }

    /// Forgets the arrival of the logs that are gone, and of replicas whose start is settled. Blocks if there are any.
    pub fn forget_arrivals(&self, is_replica: &dyn Fn(&TopicIdPartition) -> bool) {
        let waits = |log: Arc<PartitionLog<E>>| !is_replica(log.id()) || log.has_unproven_start();
        // The old log may be in a directory that this start cannot read.
        for dir in self.iter().filter(|_| !self.has_offline_dirs) {
            let mut waiting = dir.manifest().arrivals.clone();
            let count = waiting.len();
            waiting.retain(|number| dir.by_number(*number).is_some_and(waits));
            if waiting.len() < count
                && let Err(error) = dir.update_manifest(|manifest| manifest.arrivals = waiting)
            {
                tracing::warn!(%error, "cannot note that folders were taken in; the node retries it");
            }
        }
    }
}

/// Ends one of two logs of a partition. `traces` are those of the old log's directory.
fn settle<E: Env>(
    (from, old): (&DataDir<E>, &Arc<PartitionLog<E>>),
    (to, new): (&DataDir<E>, &Arc<PartitionLog<E>>),
    facts: &HandMove<'_>,
    verdict: HandMoveVerdict,
    traces: &StartTraces,
) -> Result<(), LogError> {
    let id = new.id();
    if verdict == HandMoveVerdict::ReplaceBlank {
        delete_before(new, traces.replayed_starts.get(&old.number()).copied().unwrap_or(0))?;
        return end_old(from, to, id, Some(RemovalReason::Empty));
    }
    let epochs = traces.epochs_with_gaps.get(&old.number()).unwrap_or(&facts.old.epochs);
    let lost = facts.lost().filter(|_| verdict == HandMoveVerdict::Continue);
    let Some((kept_end, lost)) =
        lost.and_then(|lost| Some((continue_with(old, epochs, new, &lost)?, lost)))
    else {
        return to.set_aside(id.topic_id, id.partition, AsideReason::Duplicate);
    };
    let (gaps, earlier) = facts.gaps(lost, kept_end);
    to.note_gaps(id, gaps);
    new.inherit_losses(earlier, 0);
    let is_empty = facts.old.log_start == facts.old.log_end && kept_end >= facts.old.log_end;
    end_old(from, to, id, is_empty.then_some(RemovalReason::Moved))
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
    epochs: &[(i32, i64)],
    new: &Arc<PartitionLog<E>>,
    lost: &Range<i64>,
) -> Option<i64> {
    let had = old.offsets();
    if let Some(offset) = divergence(epochs, new).ok()? {
        new.cut_aside(offset).ok()?;
    }
    // A compacted folder does not show which of its segments are missing.
    let mut next = Some(had.log_start);
    while let Some(from) = next.filter(|from| *from < had.log_end) {
        next = new.keep_shared(old, from, COPY_BYTES).ok()?;
    }
    let kept_end = new.offsets().log_end;
    let ended = ended_since(&old.producers(), &new.producers());
    let copy = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(i32::MAX, 0) };
    if kept_end < had.log_start && !ended.is_empty() {
        // A stand-in must not abort a transaction whose marker the old log may have.
        (had.log_start == had.log_end).then_some(())?;
        let markers =
            RecoveringLog(Arc::clone(old)).stand_in_markers(&(kept_end..had.log_start), ended, -1);
        new.append(markers.into(), &copy).ok()?;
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

/// The first offset at which a later leader of the old log's `epochs` has replaced the record of `new`. The moved folder may have records that a
/// truncation has removed: it is from a backup, or its files had not yet followed the write-ahead log.
fn divergence<E: Env>(
    epochs: &[(i32, i64)],
    new: &Arc<PartitionLog<E>>,
) -> Result<Option<i64>, ReadError> {
    let has = new.offsets();
    let one = ReadOptions { max_bytes: 1, min_one_batch: true, upper: has.log_end };
    // Only batches count: in a hole that compaction has left, two logs may let an epoch begin at different offsets.
    for (epoch, start) in epochs.iter().copied().filter(|(_, start)| *start < has.log_end) {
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

fn delete_before<E: Env>(log: &Arc<PartitionLog<E>>, offset: i64) -> Result<(), LogError> {
    let offset = offset.min(log.offsets().log_end);
    log.advance_high_watermark(offset);
    log.delete_records_before(offset).map(drop)
}
