//! Checks that a node still has the data directories that it had at its last start, before any of them is opened or formatted. An
//! unmounted disk would otherwise look like a new, empty directory. This file collects the facts, and `ottla-repair` decides.

use std::path::Path;

use ottla_env::Disk;
use ottla_repair::log_dir_check::{FoundDir, LogDirCheck};

use super::report_offline;
use crate::data_dir::{check_owner, read_identity};
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::kafka_dir::RECOVERY_POINT_CHECKPOINT;
use crate::migration;
use crate::options::DataDirOptions;
use crate::repair::last_run;
use crate::repair::manifest;
use crate::write::checkpoint;

/// Every node has this file once it has taken part in a quorum, also with Apache Kafka.
const QUORUM_STATE: &str = "__cluster_metadata-0/quorum-state";

/// Compares the directories with those that the node had at its last start. Changes nothing.
///
/// # Errors
/// The error with which the node would refuse to start.
pub fn check_log_dirs<D: Disk>(
    disk: &D,
    mut options: Vec<DataDirOptions>,
) -> Result<(), OpenError> {
    let call = check_dir_list(disk, &mut options)?;
    let roots: Vec<&Path> = options.iter().map(|one| one.path.as_path()).collect();
    migration::refuse_unlisted_folders(
        disk,
        &roots,
        options.first().and_then(|first| call.awaited(first.log_dir_settings())),
    )
}

/// Inspects all directories and compares them with the recorded list. Removes those that cannot be read from `options`.
pub(super) fn check_dir_list<D: Disk>(
    disk: &D,
    options: &mut Vec<DataDirOptions>,
) -> Result<LogDirCheck, OpenError> {
    let mut found = Vec::new();
    let mut unreadable = Vec::new();
    for one in std::mem::take(options) {
        let dir = inspect_dir(disk, &one.path);
        // Read Kafka's files now, so that a permanent error in them only takes this directory offline, instead of failing every
        // startup.
        let dir = dir.and_then(|dir| migration::probe(disk, &one.path).map(|()| dir));
        match dir.map_err(|error| error.advised(disk)) {
            Ok(dir) => {
                found.push(dir);
                options.push(one);
            }
            Err(error) if error.is_disk_failure() && !options.is_empty() => {
                report_offline(&one.path, &error);
                unreadable.push(one.path);
            }
            Err(error) => return Err(error),
        }
    }
    let call = LogDirCheck::new(found, unreadable);
    options.first().map_or(Ok(()), |first| call.judge(first.log_dir_settings()))?;
    Ok(call)
}

/// The index of the directory that has the metadata log, if any has. Skips directories that cannot be read; startup reports them.
pub fn metadata_home<D: Disk>(disk: &D, paths: &[&Path]) -> Option<usize> {
    let found = paths.iter().map(|path| inspect_dir(disk, path).unwrap_or_default());
    LogDirCheck::new(found.collect(), Vec::new()).metadata_home()
}

fn inspect_dir<D: Disk>(disk: &D, path: &Path) -> Result<FoundDir, OpenError> {
    let has = |name: &str| {
        let path = path.join(name);
        disk.try_exists(&path).map_err(DiskError::at("look at", &path))
    };
    let identity = read_identity(disk, path)?;
    let has_checkpoint = checkpoint::exists(disk, path)?;
    let has_quorum_state = has(QUORUM_STATE)?;
    Ok(FoundDir {
        path: path.to_path_buf(),
        has_kafka_run: migration::has_kafka_run(disk, path)?,
        dir_list: manifest::read(disk, path)?.dir_list,
        run: if identity.is_some() { last_run::read(disk, path)? } else { None },
        id: identity.as_ref().and_then(|identity| identity.directory_id),
        identity,
        has_checkpoint,
        has_quorum_state,
        is_emptied: !(has_checkpoint
            || has_quorum_state
            || has("wal")?
            || has(RECOVERY_POINT_CHECKPOINT)?),
    })
}

/// Makes sure that an empty directory is formatted for the node and the cluster that the others belong to.
///
/// # Errors
/// If one of them belongs to another node or cluster than `first` names.
pub(super) fn settle_owner(
    call: &LogDirCheck,
    first: &mut DataDirOptions,
) -> Result<(), OpenError> {
    for dir in &call.found {
        let Some(known) = &dir.identity else { continue };
        check_owner(&dir.path, known, first)?;
        first.cluster_id = Some(known.cluster_id.clone());
    }
    Ok(())
}

/// Reads `ottla.run` again after recovery, which removes the file if it finds that records were lost.
pub(super) fn read_runs_again<D: Disk>(disk: &D, call: &mut LogDirCheck) {
    for dir in call.found.iter_mut().filter(|dir| dir.run.is_some()) {
        dir.run = last_run::read(disk, &dir.path).unwrap_or_default();
    }
}
