//! The third round of startup recovery: repairs the logs whose files differ from the checkpoint, then writes a new checkpoint.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. *Extra records* are records in a log's folder that do not
//! fit into that log.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_format::error::DiskError;
use ottla_protocol::Uuid;
use ottla_trees::CollectTree;

use crate::extra_records::ExtraRecords;
use crate::failure::PlanFailure;
use crate::listing::{FolderListing, FolderListings, FolderReader};
use crate::loss::{Loss, merged, without};
use crate::manifest::DirManifest;
use crate::plan::{NumberedLog, StartPlan, StartRepair, SurveyedLogs};
use crate::survey::SurveyedLog;

impl StartPlan {
    /// The logs whose folders [`StartPlan::log_repairs`] must search for extra records. After a crash only logs with gaps are
    /// searched, because other unlisted files are the node's own unfinished writes.
    pub fn with_extra_records<'a>(
        &'a self,
        logs: &'a SurveyedLogs,
    ) -> impl Iterator<Item = &'a SurveyedLog> {
        let listed = self.findings.with_extra_records.keys().filter_map(|number| logs.get(number));
        listed.filter(|log| {
            log.has_folder
                && log.id.topic_id != Uuid::ONE
                && !(self.follows_crash() && self.findings.gaps_of(log.number).is_empty())
        })
    }

    /// The repairs of the third round. `logs` must include those of [`crate::findings::Findings::logs`].
    ///
    /// # Errors
    /// If the metadata log lacks records, or the `reader` fails.
    pub fn log_repairs(
        &self,
        logs: &SurveyedLogs,
        folders: &FolderListings,
        reader: &dyn FolderReader,
    ) -> Result<Vec<StartRepair>, PlanFailure> {
        let findings = &self.findings;
        let losses = self.losses(logs)?;
        let during = self.manifest_before_checkpoint(&losses);
        let after = DirManifest { losses: losses.clone(), ..during.clone() };
        let write = |from: &DirManifest, to: &DirManifest| {
            (from != to).then(|| StartRepair::WriteManifest(Box::new(to.clone())))
        };
        let unshared = self.survey.manifest.unshared.iter().cloned();
        let mut repairs: Vec<_> = unshared.map(StartRepair::CopyUnshared).collect();
        repairs.extend(self.lost_writes(logs));
        repairs.extend(write(&self.survey.manifest, &during));
        repairs.extend(losses.into_iter().map(StartRepair::NameGap));
        self.add_file_repairs(&mut repairs, logs, folders, reader)?;
        if self.follows_crash()
            || self.survey.lists_ended
            || findings.differs
            || !findings.imported.is_empty()
        {
            repairs.push(StartRepair::RemoveLeftovers);
            self.add_gap_repairs(&mut repairs, logs);
            repairs.push(StartRepair::Checkpoint);
        }
        for (numbers, is_imported) in [(&findings.imported, true), (&findings.nameless, false)] {
            let named = numbers.iter().filter_map(|number| logs.get(number)).map(NumberedLog::of);
            repairs.extend(named.map(|log| StartRepair::NameFolder { log, is_imported }));
        }
        repairs.extend(write(&during, &after));
        Ok(repairs)
    }

    fn lost_writes(&self, logs: &SurveyedLogs) -> Option<StartRepair> {
        let mut in_doubt = self.findings.unknown_ends.iter().filter_map(|number| logs.get(number));
        let is_metadata = |log: &SurveyedLog| log.id.topic_id == Uuid::ONE;
        self.survey
            .wal_damage
            .exists()
            .then(|| StartRepair::NoteLostWrites { of_metadata: in_doubt.any(is_metadata) })
    }

    /// The manifest to write before the new checkpoint. It has the new gaps, and also those that restored files have filled. Until
    /// a checkpoint lists these files, only the recorded gap makes the next startup read them.
    fn manifest_before_checkpoint(&self, losses: &[Loss]) -> DirManifest {
        let findings = &self.findings;
        let new = losses.iter().map(Loss::key).collect_set();
        let ended = findings.earlier.iter().filter(|loss| !new.contains(&loss.key()));
        let mut manifest = self.survey.manifest.clone();
        manifest.losses = losses.iter().chain(ended).cloned().collect();
        if findings.has_new_absent || findings.absent.is_empty() {
            manifest.absent.clone_from(&findings.absent);
        }
        manifest.unshared.clear();
        manifest.pending_imports.extend(&findings.imported);
        manifest
    }

    fn add_file_repairs(
        &self,
        repairs: &mut Vec<StartRepair>,
        logs: &SurveyedLogs,
        folders: &FolderListings,
        reader: &dyn FolderReader,
    ) -> Result<(), DiskError> {
        for log in self.with_extra_records(logs) {
            let name = log.id.to_string();
            let files = folders.get(&name).unwrap_or(FolderListing::EMPTY).log_files();
            let gaps = self.findings.gaps_of(log.number);
            let broken = &self.findings.with_extra_records[&log.number];
            let extra = ExtraRecords::find(
                files,
                &log.segments,
                log.log_end,
                gaps,
                self.follows_crash(),
                broken,
            )
            .without_gap_fillers(reader, &self.root.join(name), gaps)?;
            if extra.base_offsets().next().is_some() {
                repairs
                    .push(StartRepair::SetExtraRecordsAside { log: NumberedLog::of(log), extra });
            }
        }
        let sealed = |&(number, base_offset): &(u64, i64)| {
            logs.get(&number).filter(|log| log.is_sealed(base_offset)).map(|log| (log, base_offset))
        };
        for (log, base_offset) in self.findings.fileless.iter().filter_map(sealed) {
            let repair = StartRepair::MakeEmptiedFile { log: NumberedLog::of(log), base_offset };
            repairs.extend(log.has_folder.then_some(repair));
        }
        for (log, base_offset) in self.findings.unindexed.iter().filter_map(sealed) {
            repairs.push(StartRepair::Reindex { log: NumberedLog::of(log), base_offset });
        }
        Ok(())
    }

    fn add_gap_repairs(&self, repairs: &mut Vec<StartRepair>, logs: &SurveyedLogs) {
        let mut earlier: BTreeMap<_, Vec<Range<i64>>> = BTreeMap::new();
        for loss in &self.findings.earlier {
            earlier.entry(&loss.id).or_default().push(loss.offsets.clone());
        }
        for log in logs.values() {
            if self.findings.gaps.contains_key(&log.number) {
                repairs.push(StartRepair::CloseGaps { log: NumberedLog::of(log) });
            }
            if log.id.topic_id != Uuid::ONE
                && let Some(unseen) = self.findings.changed.get(&log.number)
            {
                let gaps = merged(self.findings.gaps_of(log.number).to_vec());
                let returned = without(&merged(earlier.remove(&log.id).unwrap_or_default()), &gaps);
                repairs.push(StartRepair::SettleOutcomes {
                    log: NumberedLog::of(log),
                    unseen: unseen.clone(),
                    returned,
                });
            }
        }
    }
}
