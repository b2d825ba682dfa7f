//! Recovers a data directory at startup, in three steps: survey, plan, apply (ADR 53). [`prepare`] collects the facts from the
//! disk, and `ottla-repair` makes a plan from them. [`apply`] carries the plan out, and may be interrupted anywhere.
//!
//! Recovery never drops acknowledged records silently. Missing segments are marked for repair from a replica, or recorded as gaps
//! (missing offset ranges). If the write-ahead log has lost writes, their records come from the segments or become gaps too. If the
//! checkpoint or the metadata log lacks something that has no other copy here, recovery refuses to open the directory and says what
//! to do.
//!
//! A *survey* is the set of facts that startup has read from a data directory. A *WAL group* is one write to the write-ahead log
//! (WAL). A *WAL epoch* lasts from one startup of the node to the next.

mod executor;
mod lost_writes;
mod replay;
mod direct_appends;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use executor::Executor;
pub use lost_writes::INCOMPLETE_METADATA;
use ottla_env::{Disk, Env};
use ottla_plant::{Plant, planted};
use ottla_protocol::Uuid;
use ottla_repair::plan::StartPlan;
use ottla_repair::survey::Survey;
use ottla_repair::wal_replay::{RecoveryCase, RecoveryPlan, WalEpochStart, case_of, plan};
use replay::ReplayTotals;

use crate::error::{DiskError, if_there};
use crate::fault::OpenError;
use crate::migration;
use crate::options::DataDirOptions;
use crate::partition::FlushError;
use crate::registry::LogRegistry;
use crate::repair::loss::Loss;
use crate::repair::manifest::ManifestFile;
use crate::repair::survey::{self, DiskReader, survey};
use crate::volume::Volume;
use crate::write::checkpoint;
use crate::write::space;
use crate::write::wal::{self, EpochFile, WalFile};

/// What recovery has learned that the logs do not keep. The node needs it once, to resolve logs that are in several directories.
#[derive(Debug, Default)]
pub(crate) struct StartTraces {
    pub(crate) replayed: ReplayTotals,
    /// Numbers of the logs that this recovery has imported from unknown folders.
    pub(crate) imported: Vec<u64>,
    /// The missing offset ranges that were recorded before this recovery.
    pub(crate) earlier_gaps: Vec<Loss>,
    /// The log start offsets in the replayed entries, by log number. If a log has lost its folder, this may be above its log end
    /// offset.
    pub(crate) replayed_starts: BTreeMap<u64, i64>,
    /// The leader epochs of the logs with missing files, by log number, from before recovery raised their log start offset.
    pub(crate) epochs_with_gaps: BTreeMap<u64, Vec<(i32, i64)>>,
    /// The set-aside folder for the files of a damaged write-ahead log.
    pub(crate) damaged_wal: Option<PathBuf>,
}

/// Surveys a locked directory, and plans its recovery. Adopts the directory first if it is in Kafka's format.
pub(crate) fn prepare<D: Disk>(
    disk: &D,
    options: &DataDirOptions,
    directory: Uuid,
) -> Result<(StartPlan, ManifestFile), OpenError> {
    let root = &options.path;
    // A failure here is harmless, because recovery reads whichever copy of each file is intact.
    if let Err(error) = wal::repair_epoch(disk, root).and_then(|()| checkpoint::repair(disk, root))
    {
        tracing::warn!(%error, "cannot compare a file with its copy; the scrubber retries it");
    }
    let mut found = survey(disk, root, directory)?;
    if case_of(&found) == RecoveryCase::New && migration::adopt(disk, options, directory)? {
        found = survey(disk, root, directory)?;
    }
    if options.expects_kafka
        && let Some(checkpoint) = &found.checkpoint
    {
        migration::settle(disk, root, checkpoint)?;
    }
    if let RecoveryPlan::Refuse { case, why } = plan(&found) {
        tracing::error!(
            path = %root.display(), ?case, why,
            "refuses to open the data directory: acknowledged records may be lost"
        );
    }
    lost_writes::report(&found, options)?;
    let manifest = ManifestFile::load(disk, root)?;
    let plan_with = |mut found: Survey| -> Result<StartPlan, OpenError> {
        survey::complete(disk, root, &mut found, (*manifest.current()).clone())?;
        Ok(StartPlan::new(found, root, directory, true, &DiskReader(disk))?)
    };
    let plan = match plan_with(found) {
        Err(OpenError::MetadataMissing { path, offsets }) => {
            let end = survey::metadata_snapshot_end(disk, root)?;
            if end < offsets.end {
                return Err(OpenError::MetadataMissing { path, offsets });
            }
            tracing::warn!(path = %root.display(), end, "a snapshot replaces missing files of the metadata log");
            let mut found = survey(disk, root, directory)?;
            found.start_metadata_at(end);
            plan_with(found)?
        }
        plan => plan?,
    };
    Ok((plan, manifest))
}

/// Carries out a recovery plan, and begins a new WAL epoch. `node_losses` are the missing offset ranges that the node's directories
/// had recorded before this startup.
pub(crate) fn apply<E: Env>(
    volume: &Arc<Volume<E>>,
    registry: &LogRegistry<E>,
    mut plan: StartPlan,
    node_losses: &[Loss],
) -> Result<StartTraces, OpenError> {
    let disk = volume.env.disk();
    let survey = &plan.survey;
    let covered = survey.checkpoint.as_ref().map_or(0, |found| found.header.wal_start_lsn);
    if survey.wal_damage.exists() {
        // Keep the WAL files and their marker files. They are the evidence of the damage, which recovery must find again if it is
        // interrupted.
        space::clear_for_start(disk, &volume.options, &[], &[], covered);
    } else {
        wal::remove_notes(disk, &survey.notes)?;
        space::clear_for_start(disk, &volume.options, &survey.files, &survey.groups, covered);
    }
    let traces = Executor::run(volume, registry, &mut plan, node_losses)?;
    volume.is_recovering.store(false, Ordering::Release);
    if let Some(folder) = &traces.damaged_wal {
        wal::remove_notes(disk, &plan.survey.notes)?;
        lost_writes::move_files(disk, &std::mem::take(&mut plan.survey.files), folder)?;
    }
    remove_later_files(disk, &plan.survey.files, plan.epoch_start.end_lsn)?;
    begin_wal_epoch(volume, &plan.epoch_start)?;
    // The last process may have ended between a removal of records and their erasure from these files.
    if !plan.survey.files.is_empty() {
        volume.last_removal_lsn.store(volume.wal.next_lsn(), std::sync::atomic::Ordering::Release);
    }
    volume.wal.adopt(plan.survey.files.into_iter().map(|file| file.path).collect())?;
    Ok(traces)
}

/// Removes the WAL files that begin after the replayed entries. If a backup was unpacked over the directory, they can have WAL
/// groups with the same WAL epoch that is about to begin. They must not be recycled, or those groups would look valid.
fn remove_later_files<D: Disk>(disk: &D, files: &[WalFile], end_lsn: u64) -> Result<(), DiskError> {
    let later = &files[files.partition_point(|file| file.start_lsn < end_lsn)..];
    for WalFile { path, .. } in later {
        if_there(disk.remove_file(path)).map_err(DiskError::at("remove", path))?;
    }
    let Some(folder) = later.first().and_then(|file| file.path.parent()) else { return Ok(()) };
    disk.sync_dir(folder).map_err(DiskError::at("sync", folder))
}

/// Begins the new WAL epoch. From here on, WAL groups of earlier epochs are ignored.
fn begin_wal_epoch<E: Env>(volume: &Volume<E>, begin: &WalEpochStart) -> Result<(), DiskError> {
    let disk = volume.env.disk();
    let folder = volume.path().join("wal");
    if !disk.try_exists(&folder).map_err(DiskError::at("look at", &folder))? {
        disk.create_dir_all(&folder).map_err(DiskError::at("create", &folder))?;
        disk.sync_dir(volume.path()).map_err(DiskError::at("sync", volume.path()))?;
    }
    if planted(Plant::SessionNotBegun) && begin.old_epoch > 0 {
        return Ok(());
    }
    wal::write_epoch(
        disk,
        volume.path(),
        EpochFile { epoch: begin.old_epoch + 1, start_lsn: begin.start_lsn },
    )
}

fn flushed<T>(result: Result<T, FlushError>) -> Result<T, DiskError> {
    match result {
        Ok(done) => Ok(done),
        Err(FlushError::Disk(error)) => Err(error),
        Err(FlushError::NotDurable(_)) => unreachable!("replayed entries are durable"),
    }
}
