//! Resolves duplicate logs at startup: if several directories have a log of the same partition, only one stays. `ottla-repair`
//! decides which.
//!
//! The other logs are deleted if a finished move has replaced them, and otherwise set aside in a `-stray` folder.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_env::Env;
use ottla_repair::duplicates::{DuplicateLog, DuplicateRepair, plan_duplicates, plan_moves};

use crate::data_dir::DataDir;
use crate::fault::OpenError;
use crate::options::TopicIdPartition;
use crate::partition::PartitionLog;
use crate::recovery::StartTraces;
use crate::repair::aside::AsideReason;
use crate::repair::last_run::report_unclean_shutdown;
use crate::repair::removal_log::RemovalReason;

/// Finishes moves between directories that a crash has interrupted. Steps that fail are retried at the next start. `traces` has the
/// recovery results of each of the `dirs`, or is empty if the node is already running.
pub(super) fn finish_moves<E: Env>(
    dirs: &[DataDir<E>],
    traces: &[StartTraces],
    has_offline_dirs: bool,
) {
    for (id, logs) in survey_duplicates(dirs, traces) {
        for repair in plan_moves(&logs, has_offline_dirs) {
            if let Err(error) = apply(dirs, &id, repair) {
                tracing::warn!(%error, "cannot end a move; the next start retries it");
            }
        }
    }
}

/// Sets aside all replicas of a partition but one.
///
/// # Errors
/// If a log cannot be set aside.
///
/// # Panics
/// If a partition keeps two replicas.
pub(super) fn settle_duplicates<E: Env>(dirs: &[DataDir<E>]) -> Result<(), OpenError> {
    for (id, logs) in survey_duplicates(dirs, &[]) {
        plan_duplicates(&logs).into_iter().try_for_each(|repair| apply(dirs, &id, repair))?;
        let replicas = dirs.iter().filter_map(|dir| dir.partition(id.topic_id, id.partition));
        assert!(replicas.count() <= 1, "a start leaves one replica of {id}");
    }
    Ok(())
}

fn apply<E: Env>(
    dirs: &[DataDir<E>],
    id: &TopicIdPartition,
    repair: DuplicateRepair,
) -> Result<(), OpenError> {
    match repair {
        DuplicateRepair::DeleteMoved { dir } => forget(&dirs[dir], id, RemovalReason::Moved),
        DuplicateRepair::SetCopyAside { dir, why } => {
            if let Err(error) = dirs[dir].set_aside(id.topic_id, id.partition, why) {
                tracing::warn!(partition = %id, %error, "cannot set aside the copy of a log; the next start retries it");
            }
        }
        DuplicateRepair::SetDuplicateAside { dir, kept } => {
            report_unclean_shutdown(dirs[kept].env().disk(), dirs[kept].path())?;
            dirs[dir].set_aside(id.topic_id, id.partition, AsideReason::Duplicate).map_err(
                |error| {
                    let other = dirs[kept].path().display();
                    let what =
                        format!("{id} also exists in {other}, and cannot be set aside: {error}");
                    OpenError::Duplicate { path: dirs[dir].path().to_path_buf(), what }
                },
            )?;
        }
    }
    Ok(())
}

pub(super) fn forget<E: Env>(dir: &DataDir<E>, id: &TopicIdPartition, why: RemovalReason) {
    if let Err(error) = dir.delete_partition(id.topic_id, id.partition, why) {
        tracing::warn!(partition = %id, %error, "cannot delete a log that was moved; the next start retries it");
    }
}

/// The logs of each partition that has a copy (future replica) or several replicas. After an adoption, two of them can be in the
/// same directory under different folder names.
fn survey_duplicates<E: Env>(
    dirs: &[DataDir<E>],
    traces: &[StartTraces],
) -> Vec<(TopicIdPartition, Vec<DuplicateLog>)> {
    let mut by_id: BTreeMap<_, Vec<Arc<PartitionLog<E>>>> = BTreeMap::new();
    for dir in dirs {
        let replicas = if dirs.len() > 1 { dir.partitions() } else { Vec::new() };
        for log in replicas.into_iter().chain(dir.copies()) {
            by_id.entry((log.id().topic_id, log.id().partition)).or_default().push(log);
        }
    }
    let duplicates = by_id.into_values().filter(|logs| logs.len() > 1 || logs[0].is_copy());
    duplicates
        .map(|logs| {
            (logs[0].id().clone(), logs.iter().map(|log| describe_log(log, traces)).collect())
        })
        .collect()
}

pub(super) fn describe_log<E: Env>(log: &PartitionLog<E>, traces: &[StartTraces]) -> DuplicateLog {
    let dir = log.dir_index().as_usize();
    let offsets = log.offsets();
    let earlier = traces.get(dir).into_iter().flat_map(|own| &own.earlier_gaps);
    DuplicateLog {
        dir,
        local_log_start: offsets.local_log_start_offset.get(),
        log_end: offsets.log_end,
        bytes: log.size_in_bytes(),
        copying: log.copying(),
        epochs: log.epochs(),
        epoch_of_last_record: log.epoch_of_last_record(),
        missing: log.missing(),
        first_gap: log.gap_starts().first().copied(),
        awaits_records: log.awaits_records(),
        earlier: earlier.filter(|loss| loss.id == *log.id()).cloned().collect(),
    }
}
