//! The plan of one directory's start, and the repairs that it can have.
//!
//! Hard rule: **each repair may be repeated, and none changes what the old checkpoint needs before [`StartRepair::Checkpoint`].** A
//! start may be interrupted anywhere, and the next one plans from the files alone. Otherwise it would take the traces of a half
//! repair for the operator's work, or for a loss.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_format::id::TopicIdPartition;
use ottla_format::kafka_dir::dir_name::DirName;
use ottla_protocol::Uuid;

use crate::aside::AsideNote;
use crate::compare::{ComparisonTerms, compare};
use crate::failure::{PlanFailure, refusal};
use crate::findings::Findings;
use crate::invariants::GivenOffsets;
use crate::listing::FolderReader;
use crate::loss::{Loss, mark_accepted, merged};
use crate::manifest::DirManifest;
use crate::session::{self, RecoveryCase, RecoveryPlan, SessionStart};
use crate::surplus::Surplus;
use crate::survey::{Survey, SurveyedLog};
use crate::unlogged::find_unlogged;

/// One step of a start. Its text says what happens, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StartRepair {
    /// Ends the setting aside of a log, which a crash has interrupted.
    FinishAside(Box<AsideNote>),
    /// Marks a segment whose file lacks bytes, for a repair from another replica.
    Mark {
        log: NumberedLog,
        offsets: Range<i64>,
    },
    /// Replays the first `groups` of the write-ahead log, and finishes the cleaner's swaps.
    Replay {
        groups: usize,
        lost_groups: usize,
    },
    /// Removes `ottla.run`, so that the node tells the controller that it may have lost records.
    Confess {
        why: &'static str,
    },
    /// Begins a set-aside folder for the damaged write-ahead log, so that `health` names it. Marks the metadata log if it may lack
    /// its last records.
    NoteLostWrites {
        of_metadata: bool,
    },
    /// Makes a log of a folder, in place of the empty one with a number. Sets it aside if its batches do not fit.
    TakeIn {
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
    /// No state protects these records from a leader that lacks them, so they get a copy.
    CopyUnshared(Loss),
    WriteManifest(Box<DirManifest>),
    /// Gives a log one of its gaps.
    NameGap(Loss),
    SetSurplusAside {
        log: NumberedLog,
        surplus: Surplus,
    },
    /// Readers open the file of each segment, also of one without records.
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
    /// Lets a log with gaps begin at its first segment, and keep its end.
    CloseGaps {
        log: NumberedLog,
    },
    /// Writes the stand-ins of a log anew. Its state has never seen the `unseen` gaps, and the files of `returned` are back.
    SettleOutcomes {
        log: NumberedLog,
        unseen: Vec<Range<i64>>,
        returned: Vec<Range<i64>>,
    },
    /// Writes all logs to their segments, syncs them, and replaces the checkpoint.
    Checkpoint,
    /// Names a log in its folder. A person may move a folder, and one without a name would pass for that of a copy or of a
    /// deleted log. Until a checkpoint has a log that `is_taken_in`, its folder must look unknown to the next start.
    NameFolder {
        log: NumberedLog,
        is_taken_in: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NumberedLog {
    pub number: u64,
    pub id: TopicIdPartition,
}

/// The decisions of a start, as far as they have come.
#[derive(Debug)]
pub struct StartPlan {
    pub root: PathBuf,
    pub directory: Uuid,
    /// The records of its checkpoint list the segments that are there.
    pub survey: Survey,
    pub case: RecoveryCase,
    /// The groups of the write-ahead log that are replayed, and those behind a hole.
    pub groups: usize,
    pub lost_groups: usize,
    pub session: SessionStart,
    /// The replay adds the gaps among the records that only the segments had.
    pub findings: Findings,
    pub given: Vec<GivenOffsets>,
}

/// Logs by their number.
pub type SurveyedLogs = BTreeMap<u64, SurveyedLog>;

impl StartPlan {
    /// Plans the start of the directory at `root`, which has the id `directory`. Without `may_mark`, a missing segment of a
    /// replicated log counts as a gap.
    ///
    /// # Errors
    /// If the start must refuse the directory, and those of the `reader`.
    pub fn new(
        mut survey: Survey,
        root: &Path,
        directory: Uuid,
        may_mark: bool,
        reader: &dyn FolderReader,
    ) -> Result<StartPlan, PlanFailure> {
        // The groups of the write-ahead log are valid only with the id that they were written with.
        let written_as = survey.checkpoint.as_ref().map(|checkpoint| checkpoint.header.directory);
        let follows_crash = session::case_of(&survey) != RecoveryCase::Clean;
        if let Some(id) = written_as.filter(|id| *id != directory && follows_crash) {
            let what = format!(
                "it was written as directory {id}, and was not closed in order; set directory.id={id} in its meta.properties"
            );
            return Err(refusal(root, what));
        }
        let root = root.to_path_buf();
        match session::plan(&survey) {
            RecoveryPlan::Refuse { why, .. } => Err(PlanFailure::Corrupt { path: root, what: why }),
            RecoveryPlan::Go { case, groups, end_lsn, lost_groups } => {
                let session = SessionStart::after(&survey, end_lsn);
                let given = GivenOffsets::of_all(&survey);
                let terms = ComparisonTerms { follows_crash, may_mark };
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
                    session,
                    findings,
                    given,
                })
            }
        }
    }

    /// The last session did not stop in order.
    pub fn follows_crash(&self) -> bool {
        self.case != RecoveryCase::Clean
    }

    /// The first round.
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

    /// The gaps of the `logs`.
    ///
    /// # Errors
    /// If the metadata log has one.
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
    /// Whether a start does this to a healthy directory too, or only to keep track of its other repairs.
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
            Self::Confess { why } => format!("tells the controller that records may be lost: {why}"),
            Self::NoteLostWrites { .. } => {
                "takes the records of lost writes from the segments, and sets the write-ahead log aside: it is damaged".to_owned()
            }
            Self::TakeIn { folder, why, .. } => format!("takes {} in if its records fit: {why}", name(folder)),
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
            Self::SetSurplusAside { log, surplus } => format!(
                "sets records of the segments {:?} of {} aside: they do not fit into the log",
                surplus.base_offsets().collect::<Vec<_>>(), log.id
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
