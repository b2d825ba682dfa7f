//! Compares the directories that a start finds with those that the node had, before any of them is opened or formatted.
//!
//! | found | the start |
//! |--|--|
//! | the same directories, in another order or at other paths | goes on |
//! | a further directory | goes on |
//! | a directory that cannot be read | goes on without it, unless it has the metadata log |
//! | a directory is absent or empty, and had no log at the last stop, or only a broker's copy of the metadata | goes on |
//! | a directory without the metadata log is absent or empty, and the node is no broker | goes on |
//! | a directory is absent or empty, and `ottla.log.dirs.lost` names it | goes on |
//! | any other directory is absent or empty, even if it has kept its `meta.properties` | refuses |
//! | `metadata.log.dir` is not the directory with the metadata log | refuses |
//! | a directory twice, or with another `meta.properties` than it had | refuses |

use std::path::{Path, PathBuf};

use ottla_env::Disk;
use ottla_protocol::Uuid;

use super::last_run::{IntactRun, LastRun};
use super::roster::{Roster, RosterEntry};
use crate::checkpoint;
use crate::data_dir::{check_owner, read_identity};
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::handover;
use crate::kafka_dir::meta_properties::MetaProperties;
use crate::kafka_dir::{META_PROPERTIES, RECOVERY_POINT_CHECKPOINT, ROSTER};
use crate::options::DataDirOptions;

/// Every node has this file once it has taken part in a quorum, also with Apache Kafka.
const QUORUM_STATE: &str = "__cluster_metadata-0/quorum-state";

/// The configured directories as a start finds them. The first is to have the metadata log.
#[derive(Debug)]
pub(super) struct RollCall {
    pub(super) found: Vec<FoundDir>,
    /// Further directories, which cannot be read.
    pub(super) unreadable: Vec<PathBuf>,
}

/// Facts about one directory.
#[derive(Debug, Default)]
pub(super) struct FoundDir {
    pub(super) path: PathBuf,
    pub(super) identity: Option<MetaProperties>,
    pub(super) id: Option<Uuid>,
    pub(super) roster: Option<(Uuid, Roster)>,
    pub(super) run: Option<LastRun>,
    pub(super) has_checkpoint: bool,
    pub(super) has_quorum_state: bool,
    /// Apache Kafka has used the directory last.
    pub(super) has_kafka_run: bool,
    /// It has no file in which Ottla or Kafka keeps the state of logs.
    pub(super) is_emptied: bool,
}

impl FoundDir {
    pub(super) fn look<D: Disk>(disk: &D, path: &Path) -> Result<FoundDir, OpenError> {
        let has = |name: &str| {
            let path = path.join(name);
            disk.try_exists(&path).map_err(DiskError::at("look at", &path))
        };
        let identity = read_identity(disk, path)?;
        let (has_checkpoint, has_quorum_state) =
            (checkpoint::Checkpoint::exists(disk, path)?, has(QUORUM_STATE)?);
        Ok(FoundDir {
            path: path.to_path_buf(),
            has_kafka_run: handover::has_kafka_run(disk, path)?,
            roster: Roster::read(disk, path)?,
            run: if identity.is_some() { LastRun::read(disk, path)? } else { None },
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
}

/// The index of the directory that has the metadata log, if one does. Skips directories that cannot be read: the start
/// reports them.
pub fn metadata_home<D: Disk>(disk: &D, paths: &[&Path]) -> Option<usize> {
    let look = |path: &&Path| FoundDir::look(disk, path).unwrap_or_default();
    RollCall::new(paths.iter().map(look).collect(), Vec::new()).metadata_home()
}

impl RollCall {
    pub(super) fn new(mut found: Vec<FoundDir>, unreadable: Vec<PathBuf>) -> RollCall {
        // Kafka may have given the node other directories.
        if found.iter().any(|dir| dir.has_kafka_run) && !found.iter().any(|dir| dir.has_checkpoint)
        {
            found.iter_mut().for_each(|dir| dir.roster = None);
        }
        RollCall { found, unreadable }
    }

    /// The newest roster.
    pub(super) fn roster(&self) -> Option<&Roster> {
        let rosters = self.found.iter().rev().filter_map(|dir| dir.roster.as_ref());
        rosters.map(|(_, roster)| roster).max_by_key(|roster| roster.generation)
    }

    /// The directories that the node had, and that it lacks now.
    pub(super) fn missing(&self) -> impl Iterator<Item = &RosterEntry> {
        let members = self.roster().into_iter().flat_map(|roster| &roster.members);
        members.filter(|member| self.position(member.id).is_none_or(|at| self.found[at].is_emptied))
    }

    /// The missing directories that may have records.
    pub(super) fn missed(&self) -> impl Iterator<Item = &RosterEntry> {
        let runs = || self.found.iter().filter_map(|dir| dir.run.as_ref());
        let last = runs().max_by_key(|run| run.broker_epoch);
        self.missing().filter(move |member| last.is_none_or(|run| !run.empty.contains(&member.id)))
    }

    /// A directory that cannot be read, unless the operator has given it up.
    pub(super) fn awaited(&self, options: &DataDirOptions) -> Option<&Path> {
        let is_given_up = match self.roster() {
            Some(_) => self.missed().all(|member| options.is_lost(member.id)),
            None => options.lost_directories.iter().any(|lost| lost == "*"),
        };
        self.unreadable.first().map(PathBuf::as_path).filter(|_| !is_given_up)
    }

    /// A recovery that finds a loss removes the note of the last run.
    pub(super) fn read_runs_again<D: Disk>(&mut self, disk: &D) {
        for dir in self.found.iter_mut().filter(|dir| dir.run.is_some()) {
            dir.run = LastRun::read(disk, &dir.path).unwrap_or_default();
        }
    }

    /// The last run, unless the node may have lost records since.
    pub(super) fn intact_run(&self) -> Option<IntactRun> {
        if !self.unreadable.is_empty() || self.missed().next().is_some() {
            return None;
        }
        let used = self.found.iter().filter(|dir| dir.has_checkpoint || dir.run.is_some());
        LastRun::intact(used.map(|dir| dir.run.as_ref()))
    }

    /// # Errors
    /// The first reason to refuse the start.
    pub(super) fn judge(&self, options: &DataDirOptions) -> Result<(), OpenError> {
        self.found.iter().try_for_each(|dir| self.check_identity(dir))?;
        if let Some(home) = self.metadata_home().filter(|home| *home > 0) {
            let home = self.found[home].path.display();
            let what = format!(
                "it is to have the metadata log, but this node's metadata log is in {home}. Nothing was changed. Set \
                 metadata.log.dir={home}; to give the log another disk, move that whole directory there"
            );
            return Err(refusal(&self.found[0].path, what));
        }
        let Some(roster) = self.roster() else { return self.check_first_of_old(options) };
        let first = &roster.members[0];
        let is_copy_only = roster.is_first_apart && !options.is_controller;
        let is_needed = |member| if member == first { !is_copy_only } else { options.is_broker };
        let needed = self.missed().filter(|member| !options.is_lost(member.id));
        let needed: Vec<_> = needed.filter(|member| is_needed(*member)).collect();
        // A directory that cannot be read is taken for one of the missing ones.
        let is_explained = needed.len() <= self.unreadable.len() && !needed.contains(&first);
        match needed.first() {
            Some(member) if !is_explained => Err(self.lacks(member, *member == first)),
            _ => Ok(()),
        }
    }

    /// Makes sure that an empty directory is formatted for the node and the cluster that the others belong to.
    ///
    /// # Errors
    /// If one of them belongs to another node or cluster than `first` names.
    pub(super) fn settle_owner(&self, first: &mut DataDirOptions) -> Result<(), OpenError> {
        for dir in &self.found {
            let Some(known) = &dir.identity else { continue };
            check_owner(&dir.path, known, first)?;
            first.cluster_id = Some(known.cluster_id.clone());
        }
        Ok(())
    }

    fn metadata_home(&self) -> Option<usize> {
        match self.roster() {
            Some(roster) => self.position(roster.members[0].id),
            None => self.found.iter().position(|dir| dir.has_quorum_state),
        }
    }

    fn position(&self, id: Uuid) -> Option<usize> {
        self.found.iter().position(|dir| dir.id == Some(id))
    }

    fn check_identity(&self, dir: &FoundDir) -> Result<(), OpenError> {
        if let Some((id, roster)) = dir.roster.as_ref().filter(|(id, _)| dir.id != Some(*id)) {
            let Roster { cluster_id, node_id, .. } = roster;
            let what = format!(
                "its {META_PROPERTIES} was removed or replaced, but it has the data of node {node_id} of cluster \
                 {cluster_id}, as {ROSTER} says. Nothing was changed. Write these lines to {META_PROPERTIES}: \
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

    /// Directories of earlier releases have no roster. Their first one was always formatted before the others.
    fn check_first_of_old(&self, options: &DataDirOptions) -> Result<(), OpenError> {
        let used = self.found.iter().find(|dir| dir.has_checkpoint);
        let is_given_up = options.lost_directories.iter().any(|lost| lost == "*");
        let is_empty = self.found[0].identity.is_none();
        match used.filter(|_| is_empty && options.is_controller && !is_given_up) {
            Some(used) => {
                let what = format!(
                    "it is to have the metadata log and is empty, but {} has data of this node. Nothing was changed. \
                     Mount the disk, or correct log.dirs and metadata.log.dir. If the metadata log is lost for good, \
                     start once with ottla.log.dirs.lost=*",
                    used.path.display()
                );
                Err(refusal(&self.found[0].path, what))
            }
            None => Ok(()),
        }
    }

    fn lacks(&self, member: &RosterEntry, has_metadata: bool) -> OpenError {
        let id = member.id;
        let (found, cure) = match self.found.iter().any(|dir| dir.path == member.path) {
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
            "this node had {content} in this directory (id {id}), which {found}. Nothing was changed. {cure}. If its \
             data is lost for good, start once with ottla.log.dirs.lost={id}: the node then fetches what other nodes \
             have, and partitions without another replica begin empty{alone}"
        );
        refusal(&member.path, what)
    }
}

fn refusal(path: &Path, what: String) -> OpenError {
    OpenError::Foreign { path: path.to_path_buf(), what }
}
