//! Finishes moves that an operator made by hand while the node was stopped.
//!
//! After such a move, one directory still has the partition in its checkpoint but lacks the folder (the *old* log), and another
//! directory has imported the folder (the *new* log). The old log may know a higher log start offset, and may have newer records in
//! its write-ahead log. This module merges the two so that one log remains. `ottla-repair` makes the decisions.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. To *set aside* records is to move them to a `-stray`
//! folder instead of deleting them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::records::BatchHeader;
use ottla_repair::duplicates::{ManualMove, ManualMoveVerdict};
use ottla_repair::outcomes::ended_since;
use ottla_trees::CollectTree;

use super::DataDirs;
use super::duplicates::describe_log;
use crate::data_dir::DataDir;
use crate::fault::{LogError, OpenError, ReadError};
use crate::options::{AppendOptions, ReadOptions, TopicIdPartition};
use crate::partition::{PartitionLog, RecoveringLog};
use crate::recovery::StartTraces;
use crate::repair::aside::AsideReason;
use crate::repair::last_run::report_unclean_shutdown;
use crate::repair::removal_log::RemovalReason;
use crate::validate::BatchOrigin;

/// Bytes that are copied at once.
const COPY_BYTES: usize = 256 << 10;

/// Leaves exactly one log for each partition whose folder a directory has imported. If the old log is still complete, the imported
/// folder is a duplicate and is set aside.
///
/// # Errors
/// If a disk fails. The node must not start then, because the moved log could serve records that were deleted.
pub(super) fn finish_manual_moves<E: Env>(
    dirs: &[DataDir<E>],
    traces: &[StartTraces],
) -> Result<(), OpenError> {
    let unfinished = |path, error: LogError| OpenError::Foreign {
        path,
        what: format!("cannot finish the move of this folder: {error}. The next start retries it"),
    };
    // `ottla.run` may list a directory as empty that has an imported log now, so the file is no longer true.
    if traces.iter().any(|own| !own.imported.is_empty()) {
        dirs.iter().try_for_each(|dir| report_unclean_shutdown(dir.env().disk(), dir.path()))?;
    }
    let is_imported =
        |log: &PartitionLog<E>| traces[log.dir_index().as_usize()].imported.contains(&log.number());
    for to in dirs.iter().filter(|dir| !dir.manifest().pending_imports.is_empty()) {
        let pending_imports: BTreeSet<u64> =
            to.manifest().pending_imports.iter().copied().collect_set();
        let mut waiting = Vec::new();
        for new in to.partitions().iter().filter(|log| pending_imports.contains(&log.number())) {
            let id = new.id();
            let others = dirs.iter().filter(|dir| dir.directory_id() != to.directory_id());
            let mut found =
                others.filter_map(|dir| Some((dir, dir.partition(id.topic_id, id.partition)?)));
            let Some((from, old)) = found.next() else {
                new.note_guessed_start();
                waiting.push(new.number());
                continue;
            };
            let facts = ManualMove {
                old: &describe_log(&old, traces),
                new: &describe_log(new, traces),
                is_first: is_imported(new),
                is_old_imported: is_imported(&old),
            };
            if !facts.is_first {
                report_unclean_shutdown(to.env().disk(), to.path())?;
            }
            let (verdict, why) = facts.decide();
            tracing::debug!(path = %new.folder().display(), ?verdict, "a folder was moved by hand: {why}");
            if verdict == ManualMoveVerdict::Leave {
                continue;
            }
            // An old log that never had records cannot confirm the imported folder's log start offset.
            if facts.old.log_end == 0 {
                new.note_guessed_start();
                waiting.extend(new.has_unproven_start().then_some(new.number()));
            }
            settle(from, &old, to, new, &facts, verdict, &traces[facts.old.dir])
                .and_then(|()| from.make_stable())
                .map_err(|error| unfinished(new.folder(), error))?;
        }
        to.make_stable().map_err(|error| unfinished(to.path().to_path_buf(), error))?;
        to.update_manifest(|manifest| manifest.pending_imports = waiting)?;
    }
    Ok(())
}

impl<E: Env> DataDirs<E> {
    /// Whether an operator has put this log's folder here, and the log has not served as a replica since. A metadata record that
    /// removes the replica may be older than the import, so it does not justify deleting the folder.
    pub fn is_pending_import(&self, log: &PartitionLog<E>) -> bool {
        self.at(log.dir_index()).manifest().pending_imports.contains(&log.number())
    }

    /// Clears the mark of a pending import (see `is_pending_import`) for logs that no longer exist, and for replicas whose log
    /// start offset is confirmed. Blocks if that changes a manifest.
    pub fn clear_pending_imports(&self, is_replica: &dyn Fn(&TopicIdPartition) -> bool) {
        let waits = |log: Arc<PartitionLog<E>>| !is_replica(log.id()) || log.has_unproven_start();
        // Keep the flags while a directory is offline: the old log of a moved folder may be there.
        if self.has_offline_dirs {
            return;
        }
        for dir in self.iter() {
            let mut waiting = dir.manifest().pending_imports.clone();
            let count = waiting.len();
            waiting.retain(|number| dir.by_number(*number).is_some_and(waits));
            if waiting.len() < count
                && let Err(error) =
                    dir.update_manifest(|manifest| manifest.pending_imports = waiting)
            {
                tracing::warn!(%error, "cannot note that folders were taken in; the node retries it");
            }
        }
    }
}

/// Carries out the verdict, which ends either the old or the new log. `traces` belong to the old log's directory.
fn settle<E: Env>(
    from: &DataDir<E>,
    old: &Arc<PartitionLog<E>>,
    to: &DataDir<E>,
    new: &Arc<PartitionLog<E>>,
    facts: &ManualMove<'_>,
    verdict: ManualMoveVerdict,
    traces: &StartTraces,
) -> Result<(), LogError> {
    let id = new.id();
    if verdict == ManualMoveVerdict::ReplaceBlank {
        delete_before(new, traces.replayed_starts.get(&old.number()).copied().unwrap_or(0))?;
        return end_old(from, to, id, Some(RemovalReason::Empty));
    }
    let epochs = traces.epochs_with_gaps.get(&old.number()).unwrap_or(&facts.old.epochs);
    let lost = if verdict == ManualMoveVerdict::Continue { facts.lost() } else { None };
    let Some((kept_end, lost)) =
        lost.and_then(|lost| Some((continue_with(old, epochs, new, &lost)?, lost)))
    else {
        return to.set_aside(id.topic_id, id.partition, AsideReason::Duplicate);
    };
    let (gaps, earlier) = facts.gaps(lost, kept_end);
    to.note_gaps(id, gaps);
    new.inherit_losses(earlier, 0);
    let is_empty = facts.old.local_log_start == facts.old.log_end && kept_end >= facts.old.log_end;
    end_old(from, to, id, is_empty.then_some(RemovalReason::Moved))
}

/// Deletes the old log, or sets it aside if `why` is `None`. First syncs `to`, because until then only the old log has the log
/// start offset on disk.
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

/// Brings the moved log up to date: gives it the old log's start offset, and the records that only the old log has. Returns the end
/// offset of the records that it keeps from its own folder. `None` if the two logs do not fit together, the records do not fit into
/// memory, or the disk fails.
fn continue_with<E: Env>(
    old: &Arc<PartitionLog<E>>,
    epochs: &[(i32, i64)],
    new: &Arc<PartitionLog<E>>,
    lost: &Range<i64>,
) -> Option<i64> {
    let had = old.offsets();
    if let Some(offset) = divergence(epochs, new).ok()? {
        new.truncate_with_copy(offset).ok()?;
    }
    // Compare the batches that both logs have. In a compacted folder, offsets alone do not show which segments are missing.
    let mut next = Some(had.local_log_start_offset.get());
    while let Some(from) = next.filter(|from| *from < had.log_end) {
        next = new.truncate_to_common_prefix(old, from, COPY_BYTES).ok()?;
    }
    let kept_end = new.offsets().log_end;
    let ended = ended_since(&old.producers(), &new.producers());
    let copy = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(i32::MAX, 0) };
    if kept_end < had.local_log_start_offset.get() && !ended.is_empty() {
        // Some transactions of the moved folder ended at offsets that neither log has, so replacement markers must close them.
        // Write those only if the old log is empty. Otherwise a replacement could abort a transaction whose real marker is in the
        // old log.
        (had.local_log_start_offset.get() == had.log_end).then_some(())?;
        let markers = RecoveringLog(Arc::clone(old)).filler_markers(
            &(kept_end..had.local_log_start_offset.get()),
            ended,
            -1,
        );
        new.append(markers.into(), &copy).ok()?;
    }
    let read = ReadOptions { max_bytes: COPY_BYTES, min_one_batch: true, upper: had.log_end };
    while new.offsets().log_end < had.log_end {
        let slices = old
            .read_blocking(new.offsets().log_end.max(had.local_log_start_offset.get()), &read)
            .ok()?;
        let batches =
            if slices.bytes > 0 { slices.into_bytes() } else { old.empty_batch(had.log_end - 1) };
        new.append(batches, &copy).ok()?;
    }
    delete_before(new, lost.start).ok().map(|()| kept_end)
}

/// The first offset at which `new` has a record of an older leader epoch than the old log's `epochs` say. The moved folder may
/// still have truncated records, because it comes from a backup or the truncation had only reached the write-ahead log.
fn divergence<E: Env>(
    epochs: &[(i32, i64)],
    new: &Arc<PartitionLog<E>>,
) -> Result<Option<i64>, ReadError> {
    let has = new.offsets();
    let one = ReadOptions { max_bytes: 1, min_one_batch: true, upper: has.log_end };
    // Compare the epochs of actual batches. Within a hole left by compaction, two logs may let the same epoch begin at different
    // offsets.
    for (epoch, start) in epochs.iter().copied().filter(|(_, start)| *start < has.log_end) {
        let start = start.max(has.local_log_start_offset.get());
        let next = match new.read_blocking(start, &one) {
            // Skip the damaged batch. It is reported when a client reads it.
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
