//! Checks at startup that the node still has the data directories of its last run, before any of them is opened or formatted.
//!
//! | found | startup |
//! |--|--|
//! | the same directories, in another order or at other paths | continues |
//! | a further directory | continues |
//! | a directory that cannot be read | continues without it, unless it has the metadata log |
//! | a directory is absent or empty, and had no log at the last stop, or only a broker's copy of the metadata | continues |
//! | a directory without the metadata log is absent or empty, and the node is no broker | continues |
//! | a directory is absent or empty, and `ottla.log.dirs.lost` names it | continues |
//! | any other directory is absent or empty, even if it has kept its `meta.properties` | refuses |
//! | `metadata.log.dir` is not the directory with the metadata log | refuses |
//! | a directory twice, or with another `meta.properties` than it had | refuses |

use std::path::{Path, PathBuf};

use ottla_format::kafka_dir::meta_properties::MetaProperties;
use ottla_format::kafka_dir::{MANIFEST, META_PROPERTIES};
use ottla_protocol::Uuid;

use crate::dir_list::{LogDirEntry, LogDirList};
use crate::failure::{PlanFailure, refusal};
use crate::last_run::{IntactRun, LastRun};

/// The settings that decide whether a node may start although a data directory is missing.
#[derive(Debug, Clone, Copy)]
pub struct LogDirSettings<'a> {
    pub is_controller: bool,
    pub is_broker: bool,
    /// `ottla.log.dirs.lost`.
    pub lost_directories: &'a [String],
}

impl LogDirSettings<'_> {
    /// Whether the operator has declared the directory lost.
    pub fn is_lost(self, directory: Uuid) -> bool {
        let id = directory.to_string();
        self.lost_directories.iter().any(|lost| lost == "*" || *lost == id)
    }
}

/// The configured data directories as startup finds them. The first one must hold the metadata log.
#[derive(Debug)]
pub struct LogDirCheck {
    pub found: Vec<FoundDir>,
    /// The paths of the configured directories that cannot be read. They are not in `found`.
    pub unreadable: Vec<PathBuf>,
}

/// Facts about one directory.
#[derive(Debug, Default)]
pub struct FoundDir {
    pub path: PathBuf,
    pub identity: Option<MetaProperties>,
    pub id: Option<Uuid>,
    pub dir_list: Option<(Uuid, LogDirList)>,
    pub run: Option<LastRun>,
    pub has_checkpoint: bool,
    pub has_quorum_state: bool,
    /// Apache Kafka has used the directory last.
    pub has_kafka_run: bool,
    /// The directory has none of the files in which Ottla or Kafka keep the state of logs.
    pub is_emptied: bool,
}

impl LogDirCheck {
    pub fn new(mut found: Vec<FoundDir>, unreadable: Vec<PathBuf>) -> LogDirCheck {
        // If Kafka ran last, the operator may have changed the directories meanwhile, so the stored lists do not count.
        if found.iter().any(|dir| dir.has_kafka_run) && !found.iter().any(|dir| dir.has_checkpoint)
        {
            found.iter_mut().for_each(|dir| dir.dir_list = None);
        }
        LogDirCheck { found, unreadable }
    }

    /// The newest of the stored directory lists.
    pub fn dir_list(&self) -> Option<&LogDirList> {
        let rosters = self.found.iter().rev().filter_map(|dir| dir.dir_list.as_ref());
        rosters.map(|(_, dir_list)| dir_list).max_by_key(|dir_list| dir_list.generation)
    }

    /// The directories that the node had, and that it lacks now.
    pub fn missing(&self) -> impl Iterator<Item = &LogDirEntry> {
        let members = self.dir_list().into_iter().flat_map(|dir_list| &dir_list.members);
        members.filter(|member| self.position(member.id).is_none_or(|at| self.found[at].is_emptied))
    }

    /// The missing directories that may have records.
    pub fn missing_with_data(&self) -> impl Iterator<Item = &LogDirEntry> {
        let runs = || self.found.iter().filter_map(|dir| dir.run.as_ref());
        let last = runs().max_by_key(|run| run.broker_epoch);
        self.missing().filter(move |member| last.is_none_or(|run| !run.empty.contains(&member.id)))
    }

    /// The path of an unreadable directory that may still come back with records. `None` if all directories are readable, or if the
    /// operator has declared all missing ones lost.
    pub fn awaited(&self, terms: LogDirSettings<'_>) -> Option<&Path> {
        let is_given_up = match self.dir_list() {
            Some(_) => self.missing_with_data().all(|member| terms.is_lost(member.id)),
            None => terms.lost_directories.iter().any(|lost| lost == "*"),
        };
        if is_given_up { None } else { self.unreadable.first().map(PathBuf::as_path) }
    }

    /// The last run, unless the node may have lost records since.
    pub fn intact_run(&self) -> Option<IntactRun> {
        if !self.unreadable.is_empty() || self.missing_with_data().next().is_some() {
            return None;
        }
        // Skip empty directories that have no `ottla.run`. A directory that was migrated to Kafka is not empty although it has no
        // checkpoint, so a missing `ottla.run` there makes the last run count as unclean.
        let used = self.found.iter().filter(|dir| !dir.is_emptied || dir.run.is_some());
        LastRun::intact(used.map(|dir| dir.run.as_ref()))
    }

    /// Decides whether the node may start with these directories; see the module's table.
    ///
    /// # Errors
    /// The first reason to refuse.
    pub fn judge(&self, terms: LogDirSettings<'_>) -> Result<(), PlanFailure> {
        self.found.iter().try_for_each(|dir| self.check_identity(dir))?;
        if let Some(home) = self.metadata_home().filter(|home| *home > 0) {
            let home = self.found[home].path.display();
            let what = format!(
                "it is to have the metadata log, but this node's metadata log is in {home}. Nothing was changed. Set \
                 metadata.log.dir={home}; to give the log another disk, move that whole directory there"
            );
            return Err(refusal(&self.found[0].path, what));
        }
        let Some(dir_list) = self.dir_list() else { return self.check_first_of_old(terms) };
        let first = &dir_list.members[0];
        let is_copy_only = dir_list.is_first_apart && !terms.is_controller;
        let is_needed = |member| if member == first { !is_copy_only } else { terms.is_broker };
        let needed = self.missing_with_data().filter(|member| !terms.is_lost(member.id));
        let needed: Vec<_> = needed.filter(|member| is_needed(*member)).collect();
        // The id of an unreadable directory is unknown, so assume that each of them is one of the missing directories.
        let is_explained = needed.len() <= self.unreadable.len() && !needed.contains(&first);
        match needed.first() {
            Some(member) if !is_explained => Err(self.lacks(member, *member == first)),
            _ => Ok(()),
        }
    }

    /// Returns the directory list to store after startup: the directories that were `opened`, plus those that are only offline. It
    /// also sets the list's generation.
    pub fn next_dir_list(
        &self,
        mut opened: LogDirList,
        has_offline_dirs: bool,
        terms: LogDirSettings<'_>,
    ) -> LogDirList {
        let before = self.dir_list();
        // A directory that is offline still belongs to the node.
        let known = before.iter().flat_map(|dir_list| &dir_list.members);
        let offline =
            known.filter(|one| has_offline_dirs && !terms.is_lost(one.id) && !opened.has(one.id));
        let offline: Vec<LogDirEntry> = offline.cloned().collect();
        opened.members.extend(offline);
        opened.generation = before.map_or(0, |before| before.generation);
        opened.generation += u64::from(before != Some(&opened));
        opened
    }

    /// The index of the directory that has the metadata log, if one does.
    pub fn metadata_home(&self) -> Option<usize> {
        match self.dir_list() {
            Some(dir_list) => self.position(dir_list.members[0].id),
            None => self.found.iter().position(|dir| dir.has_quorum_state),
        }
    }

    fn position(&self, id: Uuid) -> Option<usize> {
        self.found.iter().position(|dir| dir.id == Some(id))
    }

    fn check_identity(&self, dir: &FoundDir) -> Result<(), PlanFailure> {
        if let Some((id, dir_list)) = dir.dir_list.as_ref().filter(|(id, _)| dir.id != Some(*id)) {
            let LogDirList { cluster_id, node_id, .. } = dir_list;
            let what = format!(
                "its {META_PROPERTIES} was removed or replaced, but it has the data of node {node_id} of cluster \
                 {cluster_id}, as its {MANIFEST} says. Nothing was changed. Write these lines to {META_PROPERTIES}: \
                 version=1, cluster.id={cluster_id}, node.id={node_id}, directory.id={id}. To begin without the data, \
                 choose an empty directory"
            );
            return Err(refusal(&dir.path, what));
        }
        let first = dir.id.and_then(|id| self.position(id)).map(|at| &self.found[at].path);
        match first.filter(|first| **first != dir.path) {
            Some(first) => {
                let first = first.display();
                let what = format!(
                    "it is the same directory as {first}, or a copy of it; list only one of them in log.dirs"
                );
                Err(refusal(&dir.path, what))
            }
            None => Ok(()),
        }
    }

    /// Checks the first directory of a node that has no stored directory list, because an earlier release ran it. Those releases
    /// formatted the first directory before the others. So if it is empty while another has data, a controller refuses to start.
    fn check_first_of_old(&self, terms: LogDirSettings<'_>) -> Result<(), PlanFailure> {
        let used = self.found.iter().find(|dir| dir.has_checkpoint);
        let is_given_up = terms.lost_directories.iter().any(|lost| lost == "*");
        let is_empty = self.found[0].identity.is_none();
        match used {
            Some(used) if is_empty && terms.is_controller && !is_given_up => {
                let what = format!(
                    "it is to have the metadata log and is empty, but {} has data of this node. Nothing was changed. \
                     Mount the disk, or correct log.dirs and metadata.log.dir. If the metadata log is lost for good, \
                     start once with ottla.log.dirs.lost=*",
                    used.path.display()
                );
                Err(refusal(&self.found[0].path, what))
            }
            _ => Ok(()),
        }
    }

    fn lacks(&self, member: &LogDirEntry, has_metadata: bool) -> PlanFailure {
        let id = member.id;
        let (found, fix) = match self.found.iter().any(|dir| dir.path == member.path) {
            true => {
                ("is empty, has lost its ottla.checkpoint, or is another one", "Mount its disk")
            }
            false if self.unreadable.contains(&member.path) => {
                ("cannot be read", "Repair its disk")
            }
            false => ("is not in log.dirs or metadata.log.dir", "List it again"),
        };
        let (content, alone) = match has_metadata {
            true => (
                "the metadata log",
                ". The only controller forgets all topics, and sets their logs aside",
            ),
            false => ("partitions", ""),
        };
        let what = format!(
            "this node had {content} in this directory (id {id}), which {found}. Nothing was changed. {fix}. If its \
             data is lost for good, start once with ottla.log.dirs.lost={id}: the node then fetches what other nodes \
             have, and partitions without another replica begin empty{alone}"
        );
        refusal(&member.path, what)
    }
}
