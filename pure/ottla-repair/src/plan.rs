//! The recovery plan for one data directory at startup, and the repairs that it can contain.
//!
//! Hard rule: **each repair is idempotent, and none changes what the old checkpoint needs before [`StartRepair::Checkpoint`].**
//! Startup may be interrupted anywhere, and the next one plans from the files alone. Without the rule, it would mistake a half-done
//! repair for the operator's work, or for data loss.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. A *gap filler* is a small segment that recovery writes at
//! the end of a gap, with replacements for the transaction markers that were lost in it. To *set aside* records is to move them to
//! a `-stray` folder instead of deleting them. A *WAL group* is one write to the write-ahead log (WAL). A *log number* identifies a
//! log within its data directory.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_format::id::TopicIdPartition;
use ottla_format::kafka_dir::dir_name::DirName;
use ottla_protocol::Uuid;

use crate::aside::AsideNote;
use crate::compare::{ComparisonOptions, compare};
use crate::extra_records::ExtraRecords;
use crate::failure::{PlanFailure, refusal};
use crate::findings::Findings;
use crate::invariants::AssignedOffsets;
use crate::listing::FolderReader;
use crate::loss::{Loss, mark_accepted, merged};
use crate::manifest::DirManifest;
use crate::survey::{Survey, SurveyedLog};
use crate::unlogged::find_unlogged;
use crate::wal_replay::{self, RecoveryCase, RecoveryPlan, WalEpochStart};

/// One step of startup recovery. Its `Display` text says what happens, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StartRepair {
    /// Finishes moving a log to a `-stray` folder, which a crash has interrupted.
    FinishAside(Box<AsideNote>),
    /// Marks a segment as damaged because its file is missing or too short, so that it is fetched from another replica.
    Mark {
        log: NumberedLog,
        offsets: Range<i64>,
    },
    /// Replays the first `groups` WAL groups, and finishes renaming the cleaner's `.swap` files.
    Replay {
        groups: usize,
        lost_groups: usize,
    },
    /// Removes `ottla.run`, so that the node tells the controller that it may have lost records.
    ReportUncleanShutdown {
        why: &'static str,
    },
    /// Creates a `-stray` folder for the damaged write-ahead log, so that `health` reports it. If `of_metadata`, also records that
    /// the metadata log may lack its last records.
    NoteLostWrites {
        of_metadata: bool,
    },
    /// Imports a folder as a log, in place of the empty log with the number `replaces`. Sets it aside if its batches do not fit.
    ImportFolder {
        folder: DirName,
        replaces: Option<u64>,
        why: &'static str,
    },
    SetFolderAside {
        folder: DirName,
        why: &'static str,
    },
    RemoveEmptyFolder {
        folder: DirName,
    },
    /// Saves a copy of these records in a `-stray` folder, because a leader that lacks them could make this replica truncate them.
    CopyUnshared(Loss),
    WriteManifest(Box<DirManifest>),
    /// Adds one gap to the open directory's list of losses, and logs an error unless the operator has accepted it.
    NameGap(Loss),
    SetExtraRecordsAside {
        log: NumberedLog,
        extra: ExtraRecords,
    },
    /// Creates the missing file of a segment that the cleaner has emptied, because readers open the file of every segment.
    MakeEmptiedFile {
        log: NumberedLog,
        base_offset: i64,
    },
    Reindex {
        log: NumberedLog,
        base_offset: i64,
    },
    /// Removes the folders of deleted logs, and the files of flushes that no checkpoint covers.
    RemoveLeftovers,
    /// Moves the start of a log with gaps to its first existing segment, and preserves its end offset.
    CloseGaps {
        log: NumberedLog,
    },
    /// Rewrites a log's gap fillers; see [`crate::outcomes`]. The batches of the `unseen` gaps were never applied to the producer
    /// state, and the files of the `returned` offsets were restored.
    SettleOutcomes {
        log: NumberedLog,
        unseen: Vec<Range<i64>>,
        returned: Vec<Range<i64>>,
    },
    /// Writes all logs to their segments, syncs them, and replaces the checkpoint.
    Checkpoint,
    /// Writes the log's identity to its `partition.metadata`. An operator may move the folder, and without an identity it could be
    /// mistaken for that of a future replica or a deleted log. For an imported log this comes after the checkpoint: until then, the
    /// next startup must still see the folder as unknown.
    NameFolder {
        log: NumberedLog,
        is_imported: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NumberedLog {
    pub number: u64,
    pub id: TopicIdPartition,
}

/// The recovery decisions for one data directory. Each round adds to them.
#[derive(Debug)]
pub struct StartPlan {
    pub root: PathBuf,
    pub directory: Uuid,
    /// The facts read from the directory. The segment lists of its checkpoint are already corrected to match the files that exist.
    pub survey: Survey,
    pub case: RecoveryCase,
    /// The number of WAL groups to replay. `lost_groups` come after a hole in the write-ahead log and are dropped.
    pub groups: usize,
    pub lost_groups: usize,
    pub epoch_start: WalEpochStart,
    /// The differences between the checkpoint and the files. The replay adds the gaps that it finds among directly appended
    /// records.
    pub findings: Findings,
    pub given: Vec<AssignedOffsets>,
}

/// Logs by their number.
pub type SurveyedLogs = BTreeMap<u64, SurveyedLog>;

impl StartPlan {
    /// Plans the recovery of the directory at `root`, which has the id `directory`. Unless `may_mark` is set, a missing segment of
    /// a replicated log becomes a gap instead of being marked as damaged.
    ///
    /// # Errors
    /// If startup must refuse the directory, or the `reader` fails.
    pub fn new(
        mut survey: Survey,
        root: &Path,
        directory: Uuid,
        may_mark: bool,
        reader: &dyn FolderReader,
    ) -> Result<StartPlan, PlanFailure> {
        // WAL groups are valid only for the directory id that they were written with, so a changed id would lose them.
        let written_as = survey.checkpoint.as_ref().map(|checkpoint| checkpoint.header.directory);
        let follows_crash = wal_replay::case_of(&survey) != RecoveryCase::Clean;
        if let Some(id) = written_as.filter(|id| *id != directory && follows_crash) {
            let what = format!(
                "it was written as directory {id}, and was not closed in order; set directory.id={id} in its meta.properties"
            );
            return Err(refusal(root, what));
        }
        let root = root.to_path_buf();
        match wal_replay::plan(&survey) {
            RecoveryPlan::Refuse { why, .. } => Err(PlanFailure::Corrupt { path: root, what: why }),
            RecoveryPlan::Go { case, groups, end_lsn, lost_groups } => {
                let epoch_start = WalEpochStart::after(&survey, end_lsn);
                let given = AssignedOffsets::of_all(&survey);
                let terms = ComparisonOptions { follows_crash, may_mark };
                let findings = compare(reader, &root, directory, &mut survey, terms)?;
                if follows_crash {
                    find_unlogged(reader, &root, directory, &mut survey)?;
                }
                Ok(StartPlan {
                    root,
                    directory,
                    survey,
                    case,
                    groups,
                    lost_groups,
                    epoch_start,
                    findings,
                    given,
                })
            }
        }
    }

    /// Whether the node did not shut down cleanly.
    pub fn follows_crash(&self) -> bool {
        self.case != RecoveryCase::Clean
    }

    /// The repairs of the first round: marks damaged segments, replays the write-ahead log, and finishes `-stray` folders.
    pub fn replay_repairs(&self) -> Vec<StartRepair> {
        let mut marked: BTreeMap<u64, Vec<Range<i64>>> = BTreeMap::new();
        for (number, offsets) in &self.findings.marked {
            marked.entry(*number).or_default().push(offsets.clone());
        }
        let mut repairs = Vec::new();
        for record in self.survey.records() {
            for offsets in marked.remove(&record.number).unwrap_or_default() {
                let log = NumberedLog { number: record.number, id: record.id.clone() };
                repairs.push(StartRepair::Mark { log, offsets });
            }
        }
        repairs.push(StartRepair::Replay { groups: self.groups, lost_groups: self.lost_groups });
        let unfinished = self.survey.aside.iter().filter(|note| note.unfinished.is_some());
        repairs.extend(unfinished.map(|note| StartRepair::FinishAside(Box::new(note.clone()))));
        repairs
    }

    /// Returns the gaps of the `logs` in the form in which the manifest records them.
    ///
    /// # Errors
    /// If the metadata log has a gap.
    pub(crate) fn losses(&self, logs: &SurveyedLogs) -> Result<Vec<Loss>, PlanFailure> {
        let mut losses = Vec::new();
        for (number, gaps) in &self.findings.gaps {
            let Some(log) = logs.get(number) else { continue };
            for offsets in merged(gaps.clone()) {
                let path = self.root.clone();
                if log.id.topic_id == Uuid::ONE {
                    return Err(PlanFailure::MetadataMissing { path, offsets });
                }
                losses.push(Loss { id: log.id.clone(), path, offsets, is_accepted: false });
            }
        }
        mark_accepted(&mut losses, &self.survey.manifest.losses);
        Ok(losses)
    }
}

impl NumberedLog {
    pub(crate) fn of(log: &SurveyedLog) -> NumberedLog {
        NumberedLog { number: log.number, id: log.id.clone() }
    }
}

impl StartRepair {
    /// Whether this step also occurs in a healthy directory, or is only bookkeeping for other repairs.
    pub fn is_routine(&self) -> bool {
        match self {
            Self::Replay { groups, lost_groups } => groups + lost_groups == 0,
            Self::NameGap(loss) => loss.is_accepted,
            Self::WriteManifest(_)
            | Self::RemoveLeftovers
            | Self::CloseGaps { .. }
            | Self::Checkpoint
            | Self::NameFolder { .. } => true,
            _ => false,
        }
    }
}

impl fmt::Display for StartRepair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |folder: &DirName| format!("{}-{}", folder.topic, folder.partition);
        let span = |offsets: &Range<i64>| format!("{} to {}", offsets.start, offsets.end - 1);
        f.write_str(&match self {
            Self::FinishAside(note) => {
                format!("tidies {}: a crash has interrupted that", note.log.path.display())
            }
            Self::Mark { log, offsets } => format!(
                "marks the offsets {} of {} for a repair from another replica: their file is gone or cut short",
                span(offsets), log.id
            ),
            Self::Replay { groups, lost_groups: 0 } => {
                format!("replays {groups} writes of the write-ahead log: the checkpoint lacks them")
            }
            Self::Replay { groups, lost_groups } => format!(
                "replays {groups} writes of the write-ahead log, and drops {lost_groups}: they follow a hole"
            ),
            Self::ReportUncleanShutdown { why } => format!("tells the controller that records may be lost: {why}"),
            Self::NoteLostWrites { .. } => {
                "takes the records of lost writes from the segments, and sets the write-ahead log aside: it is damaged".to_owned()
            }
            Self::ImportFolder { folder, why, .. } => format!("takes {} in if its records fit: {why}", name(folder)),
            Self::SetFolderAside { folder, why } => format!("sets {} aside: {why}", name(folder)),
            Self::RemoveEmptyFolder { folder } => {
                format!("removes {} unless it has other files: it has no log and no records", name(folder))
            }
            Self::CopyUnshared(Loss { id, offsets, .. }) => {
                format!("sets a copy of the offsets {} of {id} aside: other replicas may lack them", span(offsets))
            }
            Self::WriteManifest(_) => "writes the manifest: its gaps or arrivals change".to_owned(),
            Self::NameGap(Loss { id, offsets, .. }) => {
                format!("serves {id} without the offsets {}: their files are missing", span(offsets))
            }
            Self::SetExtraRecordsAside { log, extra } => format!(
                "sets records of the segments {:?} of {} aside: they do not fit into the log",
                extra.base_offsets().collect::<Vec<_>>(), log.id
            ),
            Self::MakeEmptiedFile { log, base_offset } => {
                format!("makes the file of the segment {base_offset} of {}: it is gone, and had no records", log.id)
            }
            Self::Reindex { log, base_offset } => {
                format!("indexes the segment {base_offset} of {}: its indexes are missing or old", log.id)
            }
            Self::RemoveLeftovers => "removes the folders of deleted logs".to_owned(),
            Self::CloseGaps { log } => format!("lets {} keep its end: it has gaps", log.id),
            Self::SettleOutcomes { log, .. } => {
                format!("keeps the outcomes of the transactions in {}: segments are gone or back", log.id)
            }
            Self::Checkpoint => "writes a checkpoint: the old one does not describe the logs".to_owned(),
            Self::NameFolder { log, .. } => format!("names {} in its folder: that names no log of this directory", log.id),
        })
    }
}
