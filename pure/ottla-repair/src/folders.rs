//! The second round of startup recovery: decides what happens to partition folders that belong to no log after the WAL replay.
//!
//! Hard rule: **a folder with records is removed only if it is proven to be a leftover** (ADR 25). An operator may have moved or
//! restored it, and it may be the only copy. So if no row of the tables applies, the folder is imported or set aside, never
//! removed.
//!
//! To *import* a folder is to make it a log of this data directory. To *set aside* records is to move them to a `-stray` folder
//! instead of deleting them. A *leftover* is a folder of a deleted log, or one whose records the write-ahead log also has.

use std::collections::BTreeSet;

use ottla_format::id::TopicIdPartition;
use ottla_format::kafka_dir::METADATA_FOLDER;
use ottla_protocol::Uuid;
use ottla_trees::CollectTree;

use crate::failure::PlanFailure;
use crate::listing::{FolderListing, FolderListings};
use crate::loss::Loss;
use crate::owner::FolderOwner;
use crate::plan::{StartPlan, StartRepair, SurveyedLogs};
use crate::survey::{FolderName, SurveyedLog};
use crate::table::{TableRow, decide, row};
use crate::wal_replay::RecoveryCase;

/// A deleted log whose folder still exists. The folder is removed once the deletion at `lsn` is durable.
#[derive(Debug, Clone)]
pub struct DeletedFolder {
    pub lsn: u64,
    pub id: TopicIdPartition,
    pub number: u64,
}

/// The state of a data directory after the WAL replay.
#[derive(Debug, Default)]
pub struct FolderSurvey {
    pub logs: SurveyedLogs,
    pub deleted: Vec<DeletedFolder>,
    /// The listings of the folders that [`StartPlan::unclaimed`] returns.
    pub folders: FolderListings,
    /// Numbers of the logs for which the folder with the log's name begins with a batch that the WAL replay has also produced.
    pub with_first_batch: BTreeSet<u64>,
}

/// The facts about a folder that no log uses. There may still be a log with the same name.
#[derive(Debug, Clone, Copy, Default)]
pub struct FolderCase {
    pub is_metadata: bool,
    /// The folder may belong to a deleted log, and was not restored from a `-stray` folder.
    pub is_deleted: bool,
    pub has_records: bool,
    pub has_log: bool,
    /// The node crashed, so a flush after the last checkpoint may have created the folder.
    pub follows_crash: bool,
    pub lacks_owner: bool,
    /// Its `partition.metadata` has the log's topic id but no log identity, and its first batch is among the replayed records.
    pub repeats_replay: bool,
    /// Its `partition.metadata` identifies the log with the same name, and that log has no gaps.
    pub names_log: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FolderVerdict {
    /// The folder stays for now. Its files are removed when a log needs the name.
    Leftover,
    Empty,
    Unknown,
}

const FOLDERS: &[TableRow<FolderCase, FolderVerdict>] = {
    use FolderVerdict::{Empty, Leftover, Unknown};
    &[
        row("the quorum keeps its state there", |it| it.is_metadata, Leftover),
        row("its log is deleted", |it| it.is_deleted, Leftover),
        row("a crash has torn its owner", |it| it.may_be_flushed() && it.lacks_owner, Leftover),
        row(
            "a release without owners has flushed it",
            |it| it.may_be_flushed() && it.repeats_replay,
            Leftover,
        ),
        row("its log has flushed it", |it| it.may_be_flushed() && it.names_log, Leftover),
        row("its log will use it", |it| it.has_log && !it.has_records, Leftover),
        row("it has no records", |it| !it.has_records, Empty),
        row("no log accounts for its records", |_| true, Unknown),
    ]
};

/// The facts about a folder whose records no log accounts for.
#[derive(Debug, Clone, Copy)]
struct UnknownCase {
    has_owner: bool,
    /// The folder's `partition.metadata` identifies a log of this data directory.
    is_of_directory: bool,
    /// There is a log with the folder's name. The next three fields describe that log.
    has_log: bool,
    has_same_topic: bool,
    has_records: bool,
    is_copy: bool,
    /// There is a log with the folder's topic id and partition.
    is_id_taken: bool,
}

/// Whether the folder may be imported as a log. An import must neither hide existing records nor bring deleted ones back.
const UNKNOWN_FOLDERS: &[TableRow<UnknownCase, bool>] = &[
    row("it does not name its topic", |it| !it.has_owner, false),
    row("another topic has its name", |it| it.has_log && !it.has_same_topic, false),
    row("the log with its name has other records", |it| it.has_log && it.has_records, false),
    row("its log has moved away", |it| it.has_log && it.is_copy && it.is_of_directory, false),
    row("the log with its name is empty", |it| it.has_log, true),
    row(
        "it belongs to another log of this directory, or to a deleted one",
        |it| it.is_of_directory,
        false,
    ),
    row("its partition has a log with another name", |it| it.is_id_taken, false),
    row("it was moved here or restored", |_| true, true),
];

impl DeletedFolder {
    /// Whether a folder in `directory` may belong to this deleted log. `of` is its topic and partition, and `found` its owner.
    pub fn may_be(&self, directory: Uuid, of: (&str, i32), found: Option<FolderOwner>) -> bool {
        let own = FolderOwner::of(self.id.topic_id, directory, self.number);
        (&*self.id.topic, self.id.partition) == of && found.is_none_or(|found| found.admits(own))
    }
}

impl FolderCase {
    /// The facts that follow from the files of a folder, and from the log with its name.
    pub fn of(
        folder: &FolderListing,
        log: Option<FolderOwner>,
        has_first_batch: bool,
    ) -> FolderCase {
        let nameless = log.map(|log| FolderOwner { log: None, ..log });
        FolderCase {
            is_metadata: log.is_some_and(|log| log.topic_id == Uuid::ONE),
            has_records: folder.has_records(),
            has_log: log.is_some(),
            lacks_owner: folder.owner.is_none(),
            repeats_replay: log.is_some() && folder.owner == nameless && has_first_batch,
            names_log: log.is_some() && folder.owner == log,
            ..FolderCase::default()
        }
    }

    /// Whether a log that needs the folder's name may remove its files.
    pub fn is_leftover(&self) -> bool {
        decide(FOLDERS, self).verdict == FolderVerdict::Leftover
    }

    /// Only after a crash can a flush have created a folder that the checkpoint does not know. After a clean shutdown, the operator
    /// must have put it there.
    fn may_be_flushed(&self) -> bool {
        self.has_log && self.follows_crash
    }
}

impl StartPlan {
    /// The folders that none of the `logs` uses, each with the log of the same name if there is one.
    pub fn unclaimed<'a>(
        &'a self,
        logs: &'a SurveyedLogs,
    ) -> Vec<(&'a FolderName, Option<&'a SurveyedLog>)> {
        let by_name =
            logs.values().map(|log| ((&*log.id.topic, log.id.partition), log)).collect_map();
        let with_log = |name: &'a FolderName| {
            (name, by_name.get(&(&*name.parsed.topic, name.parsed.partition)).copied())
        };
        let named = self.survey.names.iter().map(with_log);
        named.filter(|(_, log)| log.is_none_or(|log| !log.has_folder)).collect()
    }

    /// The repairs of the second round: removes, imports or sets aside the folders that no log uses.
    ///
    /// # Errors
    /// If the metadata log lacks records.
    pub fn folder_repairs(&self, found: &FolderSurvey) -> Result<Vec<StartRepair>, PlanFailure> {
        let mut unknown = Vec::new();
        let mut empty = Vec::new();
        let mut ids = None;
        for (name, log) in self.unclaimed(&found.logs) {
            let listing = found.folders.get(&name.text).unwrap_or(FolderListing::EMPTY);
            let folder = name.parsed.clone();
            match decide(FOLDERS, &self.folder_case(name, listing, log, found)).verdict {
                FolderVerdict::Empty if !name.is_link => {
                    empty.push(StartRepair::RemoveEmptyFolder { folder })
                }
                FolderVerdict::Leftover | FolderVerdict::Empty => {}
                FolderVerdict::Unknown => {
                    let ids: &BTreeSet<_> = ids.get_or_insert_with(|| {
                        found
                            .logs
                            .values()
                            .map(|log| (log.id.topic_id, log.id.partition))
                            .collect_set()
                    });
                    let is_id_taken = listing
                        .owner
                        .is_some_and(|one| ids.contains(&(one.topic_id, folder.partition)));
                    let row =
                        decide(UNKNOWN_FOLDERS, &self.unknown_case(listing, log, is_id_taken));
                    let why = row.label;
                    unknown.push(match row.verdict {
                        true => StartRepair::ImportFolder {
                            folder,
                            replaces: log.map(|log| log.number),
                            why,
                        },
                        false => StartRepair::SetFolderAside { folder, why },
                    });
                }
            }
        }
        let unclean_reason = self.unclean_reason(&found.logs, !unknown.is_empty())?;
        Ok(unclean_reason
            .map(|why| StartRepair::ReportUncleanShutdown { why })
            .into_iter()
            .chain(unknown)
            .chain(empty)
            .collect())
    }

    fn folder_case(
        &self,
        name: &FolderName,
        listing: &FolderListing,
        log: Option<&SurveyedLog>,
        found: &FolderSurvey,
    ) -> FolderCase {
        let own = log.map(|log| FolderOwner::of(log.id.topic_id, self.directory, log.number));
        let has_first_batch = log.is_some_and(|log| found.with_first_batch.contains(&log.number));
        let of = (&*name.parsed.topic, name.parsed.partition);
        let was_deleted = |one: &DeletedFolder| one.may_be(self.directory, of, listing.owner);
        let case = FolderCase::of(listing, own, has_first_batch);
        FolderCase {
            is_metadata: case.is_metadata || log.is_none() && name.text == METADATA_FOLDER,
            is_deleted: !listing.is_put_back && found.deleted.iter().any(was_deleted),
            follows_crash: self.follows_crash(),
            ..case
        }
    }

    fn unknown_case(
        &self,
        listing: &FolderListing,
        log: Option<&SurveyedLog>,
        is_id_taken: bool,
    ) -> UnknownCase {
        let owner = listing.owner;
        UnknownCase {
            has_owner: owner.is_some(),
            is_of_directory: owner
                .and_then(|one| one.log)
                .is_some_and(|one| one.directory == self.directory),
            has_log: log.is_some(),
            has_same_topic: log.map(|log| log.id.topic_id) == owner.map(|owner| owner.topic_id),
            has_records: log.is_some_and(|log| log.bytes > 0),
            is_copy: log.is_some_and(|log| log.copying.is_copy),
            is_id_taken,
        }
    }

    /// Why the node must report an unclean shutdown, which tells the controller that it may have lost records. `None` if it need
    /// not.
    fn unclean_reason(
        &self,
        logs: &SurveyedLogs,
        has_unknown: bool,
    ) -> Result<Option<&'static str>, PlanFailure> {
        let losses = self.losses(logs)?;
        let known = self.survey.manifest.losses.iter().map(Loss::key).collect_set();
        let with_gaps = self.findings.gaps.keys().filter_map(|number| logs.get(number));
        let replicated = with_gaps.filter(|log| log.is_replicated).map(|log| &log.id).collect_set();
        let mut skipped = self.findings.skipped.iter().filter_map(|number| logs.get(number));
        let reasons = [
            (self.case == RecoveryCase::ReplayToHole, "the write-ahead log has a hole"),
            (self.case == RecoveryCase::GroupLost, "the write-ahead log is damaged"),
            (has_unknown, "a folder belongs to no log"),
            (losses.iter().any(|loss| !known.contains(&loss.key())), "a log has a new gap"),
            // A follower with a gap is about to be truncated to the gap's start, so it must not count as in sync.
            (
                losses.iter().any(|loss| loss.is_awaited() && replicated.contains(&loss.id)),
                "a replica has a gap",
            ),
            // As leader, a replica that lacks epochs would not recognize its tiered objects, and its followers would truncate.
            (skipped.any(|log| log.is_replicated), "a replica may lack leader epochs"),
        ];
        Ok(reasons.into_iter().find_map(|(holds, why)| holds.then_some(why)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::walk;

    #[test]
    fn records_are_left_over_only_with_a_proof() {
        let case = |facts: [bool; 8]| FolderCase {
            is_metadata: facts[0],
            is_deleted: facts[1],
            has_records: facts[2],
            has_log: facts[3],
            follows_crash: facts[4],
            lacks_owner: facts[5],
            repeats_replay: facts[6],
            names_log: facts[7],
        };
        walk(FOLDERS, case, |it, verdict| {
            let is_flushed = it.has_log
                && it.follows_crash
                && (it.lacks_owner || it.repeats_replay || it.names_log);
            let has_proof = it.is_metadata || it.is_deleted || is_flushed;
            assert_eq!(*verdict == FolderVerdict::Unknown, it.has_records && !has_proof, "{it:?}");
            assert!(*verdict != FolderVerdict::Empty || !it.has_log && !it.has_records, "{it:?}");
        });
    }

    #[test]
    fn a_folder_is_imported_only_if_that_hides_no_record_and_revives_none() {
        let case = |facts: [bool; 7]| UnknownCase {
            has_owner: facts[0],
            is_of_directory: facts[1],
            has_log: facts[2],
            has_same_topic: facts[3],
            has_records: facts[4],
            is_copy: facts[5],
            is_id_taken: facts[6],
        };
        walk(UNKNOWN_FOLDERS, case, |it, is_imported| {
            let hides =
                if it.has_log { it.has_records || !it.has_same_topic } else { it.is_id_taken };
            let revives = it.is_of_directory && (!it.has_log || it.is_copy);
            assert_eq!(*is_imported, it.has_owner && !hides && !revives, "{it:?}");
        });
    }
}
