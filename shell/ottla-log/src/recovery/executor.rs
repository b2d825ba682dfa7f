//! Carries out the repairs of a recovery plan. It makes no decisions itself.
//!
//! Recovery has three rounds: the replay, the repairs of folders, and the repairs of logs. Each round depends on the results of the
//! one before, so the executor surveys the logs and folders again and asks the plan for the next repairs.
//!
//! A *survey* is the set of facts that startup has read from a data directory. A *gap* is a range of a log's offsets whose segment
//! files are missing. To *set aside* records is to move them to a `-stray` folder instead of deleting them.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use ottla_env::{Disk, Env, FileKind};
use ottla_plant::{Plant, planted};
use ottla_repair::folders::FolderSurvey;
use ottla_repair::import::ImportedFolder;
use ottla_repair::plan::{NumberedLog, StartPlan, StartRepair, SurveyedLogs};
use ottla_trees::CollectTree;

use super::replay::replay;
use super::{StartTraces, flushed, lost_writes};
use crate::disk::unsynced::Unsynced;
use crate::error::{DiskError, SYNC, if_there};
use crate::fault::OpenError;
use crate::kafka_dir::dir_name::{DirName, DirRole, parse};
use crate::migration;
use crate::partition::{PartitionLog, RecoveringLog, remove_if_empty, set_unknown_aside};
use crate::registry::LogRegistry;
use crate::repair::aside;
use crate::repair::last_run;
use crate::repair::loss::Loss;
use crate::repair::owner;
use crate::repair::survey::{DiskReader, list_folders};
use crate::upkeep::flusher::{sync_all, write_checkpoint};
use crate::upkeep::removal::remove_deleted_folders;
use crate::volume::Volume;
use crate::write::checkpoint::{Builder, CheckpointHeader};

pub(super) struct Executor<'a, E: Env> {
    volume: &'a Arc<Volume<E>>,
    registry: &'a LogRegistry<E>,
    plan: &'a mut StartPlan,
    node_losses: &'a [Loss],
    /// Numbers of the logs that a replayed entry truncates below their checkpointed end.
    cut: BTreeSet<u64>,
    written: Unsynced,
    traces: StartTraces,
}

impl<'a, E: Env> Executor<'a, E> {
    pub(super) fn run(
        volume: &'a Arc<Volume<E>>,
        registry: &'a LogRegistry<E>,
        plan: &'a mut StartPlan,
        node_losses: &'a [Loss],
    ) -> Result<StartTraces, OpenError> {
        let cut = plan.survey.cut_logs();
        let traces = StartTraces {
            replayed_starts: plan.survey.local_log_starts(),
            ..StartTraces::default()
        };
        let mut executor = Executor {
            volume,
            registry,
            plan,
            node_losses,
            cut,
            written: Unsynced::default(),
            traces,
        };
        let repairs = executor.plan.replay_repairs();
        executor.restore_logs()?;
        executor.apply_all(repairs)?;
        executor.repair_folders()?;
        executor.repair_logs()?;
        executor.assert_invariants();
        let Executor { plan, traces, .. } = executor;
        Ok(StartTraces {
            imported: std::mem::take(&mut plan.findings.imported),
            earlier_gaps: std::mem::take(&mut plan.findings.earlier),
            ..traces
        })
    }

    /// Creates the logs from the checkpoint. Their records are moved out of it, so only its header remains.
    fn restore_logs(&mut self) -> Result<(), OpenError> {
        let survey = &mut self.plan.survey;
        survey.folders.clear();
        self.volume.aside_logs.fill(survey.aside.iter().map(|note| note.log.clone()));
        for record in
            survey.checkpoint.iter_mut().flat_map(|found| std::mem::take(&mut found.partitions))
        {
            let id = record.id.clone();
            let log = PartitionLog::restore(record, self.volume.clone()).ok_or_else(|| {
                let what = format!("the leader epochs of {id} are out of order");
                OpenError::Corrupt { path: self.volume.path().to_path_buf(), what }
            })?;
            self.registry.insert(log);
        }
        Ok(())
    }

    fn repair_folders(&mut self) -> Result<(), OpenError> {
        let logs = self.survey_logs(self.registry.all());
        let unclaimed = self.plan.unclaimed(&logs);
        let names = unclaimed.iter().map(|(name, _)| name.text.clone());
        let folders = list_folders(self.volume.env.disk(), self.volume.path(), names)?;
        let mut with_first_batch = BTreeSet::new();
        for (name, log) in unclaimed.into_iter().filter(|_| self.plan.follows_crash()) {
            if let Some(log) = log.and_then(|log| self.registry.by_number(log.number))
                && let Some(folder) = folders.get(&name.text)
                && log.has_first_batch_of(folder)?
            {
                with_first_batch.insert(log.number());
            }
        }
        let deleted = self.volume.deleted_folders.lock().clone();
        let repairs =
            self.plan.folder_repairs(&FolderSurvey { logs, deleted, folders, with_first_batch })?;
        let reads_folders =
            repairs.iter().any(|repair| matches!(repair, StartRepair::ImportFolder { .. }));
        self.apply_all(repairs)?;
        if reads_folders { Ok(self.list_damaged_copies()?) } else { Ok(()) }
    }

    fn repair_logs(&mut self) -> Result<(), OpenError> {
        let disk = self.volume.env.disk();
        let numbers = self.plan.findings.logs().into_iter();
        let logs = self.survey_logs(numbers.filter_map(|number| self.registry.by_number(number)));
        let names = self.plan.with_extra_records(&logs).map(|log| log.id.to_string());
        let folders = list_folders(disk, self.volume.path(), names)?;
        self.apply_all(self.plan.log_repairs(&logs, &folders, &DiskReader(disk))?)
    }

    fn survey_logs(&self, logs: impl IntoIterator<Item = Arc<PartitionLog<E>>>) -> SurveyedLogs {
        logs.into_iter().map(|log| (log.number(), RecoveringLog(log).surveyed())).collect_map()
    }

    fn apply_all(&mut self, repairs: Vec<StartRepair>) -> Result<(), OpenError> {
        repairs.into_iter().try_for_each(|repair| self.apply(repair))
    }

    fn apply(&mut self, repair: StartRepair) -> Result<(), OpenError> {
        let volume = self.volume;
        let disk = volume.env.disk();
        tracing::debug!(path = %volume.path().display(), "the start {repair}");
        match repair {
            StartRepair::Mark { log, offsets } => self.log(&log).mark_absent(offsets),
            StartRepair::Replay { groups, lost_groups } => self.replay(groups, lost_groups)?,
            StartRepair::FinishAside(note) => aside::finish(disk, &note)?,
            StartRepair::ReportUncleanShutdown { .. } => {
                last_run::report_unclean_shutdown(disk, volume.path())?
            }
            StartRepair::NoteLostWrites { of_metadata } => self.note_lost_writes(of_metadata)?,
            StartRepair::ImportFolder { folder, replaces, .. } => {
                if !self.import_folder(&folder, replaces)? {
                    set_unknown_aside(volume, &folder)?;
                }
            }
            StartRepair::SetFolderAside { folder, .. } => set_unknown_aside(volume, &folder)?,
            StartRepair::RemoveEmptyFolder { folder } => self.remove_empty(&folder)?,
            StartRepair::CopyUnshared(loss) => self.copy_aside(&loss),
            StartRepair::WriteManifest(next) => {
                volume.manifest.update(disk, |manifest| *manifest = *next)?
            }
            StartRepair::NameGap(loss) => {
                if loss.is_awaited() {
                    tracing::error!(topic_id = %loss.id.topic_id, "{loss}");
                }
                volume.losses.restore(loss);
            }
            StartRepair::SetExtraRecordsAside { log, extra: records } => {
                self.log(&log).set_extra_records_aside(records)?
            }
            StartRepair::MakeEmptiedFile { log, base_offset } => {
                let path = self.log(&log).log_path(base_offset);
                if !disk.try_exists(&path).map_err(DiskError::at("look at", &path))? {
                    volume.handles.fresh(&path)?;
                }
            }
            StartRepair::Reindex { log, base_offset } => {
                migration::reindex(disk, &self.log(&log).folder(), base_offset)?
            }
            StartRepair::RemoveLeftovers => self.remove_leftovers()?,
            StartRepair::CloseGaps { log } => {
                self.traces.epochs_with_gaps.insert(log.number, self.log(&log).epochs());
                flushed(self.log(&log).close_gaps())?;
            }
            StartRepair::SettleOutcomes { log, unseen, returned } => {
                flushed(self.log(&log).settle_outcomes(&unseen, returned))?
            }
            StartRepair::Checkpoint => self.write_checkpoint()?,
            StartRepair::NameFolder { log, is_imported: false } => self.log(&log).claim_folder()?,
            StartRepair::NameFolder { log, is_imported: true } => {
                let log = self.log(&log);
                aside::forget_note(disk, &log.folder())?;
                owner::write(disk, &log.folder(), log.owner())?;
            }
        }
        Ok(())
    }

    fn replay(&mut self, groups: usize, lost_groups: usize) -> Result<(), OpenError> {
        if lost_groups > 0 {
            tracing::warn!(
                path = %self.volume.path().display(), lost_groups,
                "the write-ahead log has a hole, as after a power cut; the entries after it are dropped"
            );
        }
        self.traces.replayed = replay(self.volume, self.registry, self.plan, groups, &self.cut)?;
        if let Some((number, offset)) = self.plan.survey.metadata_start
            && let Some(log) = self.registry.by_number(number)
        {
            RecoveringLog(log).replay_start(offset);
        }
        Ok(())
    }

    fn note_lost_writes(&mut self, of_metadata: bool) -> Result<(), DiskError> {
        let volume = self.volume;
        if of_metadata {
            lost_writes::mark_metadata_incomplete(volume.env.disk(), volume.path())?;
        }
        let folder = lost_writes::begin_folder(volume, &self.plan.survey.files)?;
        self.traces.damaged_wal = Some(folder);
        Ok(())
    }

    fn log(&self, log: &NumberedLog) -> RecoveringLog<E> {
        RecoveringLog(
            self.registry
                .by_number(log.number)
                .expect("a round plans only for the logs that it is shown"),
        )
    }

    /// Checks that each recovered log is what the plan promised. A log is checked only once, even if this is called again.
    ///
    /// # Panics
    /// If recovery has a bug. The node must not serve such a log, and no checkpoint may make it final.
    fn assert_invariants(&mut self) {
        for given in std::mem::take(&mut self.plan.given) {
            let log =
                self.registry.by_number(given.number).map(|log| RecoveringLog(log).surveyed());
            let kept = given.check(log.as_ref(), &self.plan.findings);
            assert_eq!(
                kept,
                Ok(()),
                "the start of {} has made {log:?} of {given:?}",
                self.volume.path().display()
            );
        }
    }

    /// Reads an unknown folder, and imports it as a log if the plan agrees. Returns whether it did.
    fn import_folder(&mut self, name: &DirName, replaces: Option<u64>) -> Result<bool, OpenError> {
        let disk = self.volume.env.disk();
        let path = self.volume.folder(&name.topic, name.partition);
        // This round may already have imported a copy of the folder under another name.
        let is_taken = |owner: owner::FolderOwner| {
            self.registry.by_id(owner.topic_id, name.partition).is_some()
        };
        if replaces.is_none() && owner::read(disk, &path)?.is_some_and(is_taken) {
            return Ok(false);
        }
        let mut record = match migration::read_folder(disk, self.volume.path(), name) {
            Ok(Some(record)) => record,
            Err(error @ OpenError::Disk { .. }) => return Err(error),
            Ok(None) | Err(_) => return Ok(false),
        };
        record.number = replaces.unwrap_or_else(|| self.registry.take_number());
        let folder = ImportedFolder {
            record,
            note: aside::read_note(disk, &path)?,
            replaces: replaces
                .and_then(|number| self.registry.by_number(number))
                .map(|log| RecoveringLog(log).surveyed()),
            node_losses: self.node_losses,
        };
        let Some(record) = self.plan.import_folder(folder, &DiskReader(disk))? else {
            return Ok(false);
        };
        tracing::warn!(
            path = %path.display(), from = record.local_log_start, to = record.log_end,
            "took in a folder that was moved or put back by hand"
        );
        let log = PartitionLog::restore(record, self.volume.clone());
        self.registry.insert(log.expect("the epochs come from a cache, which keeps them in order"));
        Ok(true)
    }

    /// Adds the `-stray` folders that were created while importing damaged folders to the list of set-aside logs.
    fn list_damaged_copies(&self) -> Result<(), DiskError> {
        let disk = self.volume.env.disk();
        let root = self.volume.path();
        let aside_logs = &self.volume.aside_logs;
        let mut entries = disk.read_dir(root).map_err(DiskError::at("list", root))?;
        let known = aside_logs.logs().into_iter().map(|log| log.path).collect_set();
        entries.retain(|entry| !known.contains(&root.join(&entry.name)));
        aside_logs.fill(aside::list(disk, root, &entries)?.into_iter().map(|note| note.log));
        Ok(())
    }

    /// Removes an empty folder that belongs to no log. This is only cleanup, so a failure is logged and ignored, unless a sync
    /// failed.
    fn remove_empty(&self, name: &DirName) -> Result<(), DiskError> {
        let folder = self.volume.folder(&name.topic, name.partition);
        match remove_if_empty(self.volume.env.disk(), self.volume.path(), &folder) {
            Err(error) if error.doing != SYNC => {
                tracing::warn!(%error, "cannot remove an empty folder that belongs to no log");
                Ok(())
            }
            removed => removed,
        }
    }

    fn copy_aside(&self, Loss { id, offsets, .. }: &Loss) {
        let Some(log) = self.registry.by_id(id.topic_id, id.partition) else { return };
        if let Err(error) = log.copy_aside(offsets.clone()) {
            tracing::error!(
                partition = %id, %error,
                "other replicas may lack the offsets {} to {}; copy the partition's folder to keep them",
                offsets.start, offsets.end - 1
            );
        }
    }

    /// Removes the folders of interrupted deletions. Also clears the folders of logs that should have none according to their
    /// state. A flush wrote those files, and their records were truncated or never reached the write-ahead log.
    fn remove_leftovers(&mut self) -> Result<(), DiskError> {
        let disk = self.volume.env.disk();
        let root = self.volume.path();
        let all = self.registry.all();
        let unwritten = all.iter().filter(|partition| !partition.has_folder());
        let unwritten: HashMap<String, _> =
            unwritten.map(|partition| (partition.id().to_string(), partition)).collect();
        for entry in disk.read_dir(root).map_err(DiskError::at("list", root))? {
            let deleted = parse(&entry.name).is_ok_and(|name| name.role == DirRole::Deleted);
            if entry.kind == FileKind::Dir && deleted {
                let path = root.join(&entry.name);
                // `clear_folder` below may already have removed this folder in an earlier iteration.
                if_there(disk.remove_dir_all(&path)).map_err(DiskError::at("remove", &path))?;
                self.written.note_folder(root);
            }
            if let Some(partition) = unwritten.get(&entry.name) {
                partition.clear_folder()?;
                self.written.note_folder(root);
            }
        }
        self.volume.dirty.lock().clear();
        remove_deleted_folders(self.volume, u64::MAX, &mut self.written)
    }

    fn write_checkpoint(&mut self) -> Result<(), DiskError> {
        let mut builder = Builder::new();
        for log in self.registry.all().into_iter().map(RecoveringLog) {
            if !planted(Plant::AheadKept) {
                log.note_ahead()?;
            }
            flushed(log.flush(Some(&mut builder)))?;
            log.evict(0);
        }
        self.assert_invariants();
        sync_all(self.volume, self.registry.all().into_iter(), &mut self.written)?;
        let header = CheckpointHeader {
            directory: self.plan.directory,
            epoch: self.plan.epoch_start.old_epoch,
            wal_start_lsn: self.plan.epoch_start.end_lsn,
            next_number: self.registry.next_number(),
            clean: true,
        };
        write_checkpoint(self.volume, &builder.finish(&header))?;
        self.registry
            .all()
            .into_iter()
            .try_for_each(|log| flushed(RecoveringLog(log).end_recovery()))
    }
}
