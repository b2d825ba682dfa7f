//! Leaves one log of each partition at a start, if several directories have one.

use std::sync::Arc;

use ottla_env::Env;

use crate::aside::AsideReason;
use crate::data_dir::DataDir;
use crate::fault::OpenError;
use crate::ledger::RemovalReason;
use crate::loss::confess;
use crate::options::{Offsets, TopicIdPartition};
use crate::partition::PartitionLog;

/// Finishes moves that a crash interrupted: deletes logs that a copy has replaced. A copy without an original is set
/// aside, because the original may have been on a lost disk. Steps that fail are left to the next start.
pub(super) fn finish_moves<E: Env>(dirs: &[DataDir<E>], has_offline_dirs: bool) {
    // A node with one directory has no moves to finish.
    for dir in dirs.iter().filter(|_| dirs.len() > 1) {
        for partition in dir.partitions() {
            let Offsets { log_start, log_end, .. } = partition.offsets();
            let epoch = partition.epoch_of_last_record().filter(|_| log_start < log_end);
            // The other log replaced this one only after it had all of its records. With another epoch there, one of them is from
            // a disk that was given up; with an earlier start, it has records that were deleted since.
            let took_over = |(_, other): (_, Arc<PartitionLog<E>>)| {
                other.copying().follows(partition.copying())
                    && other.offsets().log_end >= log_end
                    && other.offsets().log_start >= log_start
                    && (epoch.is_none() || other.epoch_before(log_end) == epoch)
                    && other.missing().is_none()
            };
            if logs_of(dirs, partition.id()).any(took_over) {
                forget(dir, partition.id(), RemovalReason::Moved);
            }
        }
    }
    for dir in dirs {
        for copy in dir.copies() {
            let id = copy.id();
            let why = match logs_of(dirs, id).next() {
                None if !has_offline_dirs => AsideReason::UnknownFolder,
                // The move ends, because the copy may be from before a gap came or went.
                Some((home, original))
                    if original.awaits_records()
                        || copy.has_losses()
                        || !home.earlier_gaps(id).is_empty() =>
                {
                    AsideReason::Duplicate
                }
                _ => continue,
            };
            if let Err(error) = dir.set_aside(id.topic_id, id.partition, why) {
                tracing::warn!(partition = %id, %error, "cannot set aside the copy of a log; the next start retries it");
            }
        }
    }
}

pub(super) fn forget<E: Env>(dir: &DataDir<E>, id: &TopicIdPartition, why: RemovalReason) {
    if let Err(error) = dir.delete_partition(id.topic_id, id.partition, why) {
        tracing::warn!(partition = %id, %error, "cannot delete a log that was moved; the next start retries it");
    }
}

/// Keeps the log that has come furthest, and sets the others aside. They are from a backup, or from a disk that was given
/// up and is back. The kept one may lack records too, so the node says that it may have lost some.
///
/// # Errors
/// If a log cannot be set aside.
pub(super) fn settle_duplicates<E: Env>(dirs: &[DataDir<E>]) -> Result<(), OpenError> {
    let progress = |log: &PartitionLog<E>| {
        let epoch = log.last_epoch().map(|last| last.epoch);
        // A whole log that ends earlier would give offsets twice. Of two equal logs, the one with the earlier start has
        // records that were deleted since.
        let deleted_to = log.gap_starts().into_iter().fold(log.offsets().log_start, i64::min);
        (epoch, log.offsets().log_end, deleted_to, log.missing().is_none())
    };
    for dir in dirs.iter().filter(|_| dirs.len() > 1) {
        for log in dir.partitions() {
            let id = log.id();
            let mut others = logs_of(dirs, id).filter(|(_, other)| !Arc::ptr_eq(other, &log));
            let Some((kept, _)) = others.find(|(_, other)| progress(other) >= progress(&log))
            else {
                continue;
            };
            confess(kept.env().disk(), kept.path())?;
            dir.set_aside(id.topic_id, id.partition, AsideReason::Duplicate).map_err(|error| {
                let other = kept.path().display();
                let what = format!("{id} also exists in {other}, and cannot be set aside: {error}");
                OpenError::Duplicate { path: dir.path().to_path_buf(), what }
            })?;
        }
    }
    Ok(())
}

fn logs_of<'a, E: Env>(
    dirs: &'a [DataDir<E>],
    id: &'a TopicIdPartition,
) -> impl Iterator<Item = (&'a DataDir<E>, Arc<PartitionLog<E>>)> {
    dirs.iter().filter_map(|dir| Some((dir, dir.partition(id.topic_id, id.partition)?)))
}
