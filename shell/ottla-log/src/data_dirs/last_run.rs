//! `ottla.run`: the broker epoch at which the node last ran, and how far it got with its stop. Each directory has the
//! file. The node claims to have all of its records only if all of them agree (KIP-966).

use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::Uuid;

use crate::checkpoint::Checkpoint;
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::kafka_dir::META_PROPERTIES;
use crate::loss::{RUN_FILE, confess};
use crate::note::NoteFile;

/// The progress of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunStage {
    Running,
    /// The node is about to tell the controller that it stops.
    Stopping,
    /// All directories were closed in order.
    Stopped,
}

/// The last run of a node that has lost nothing since, as far as its disks can tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IntactRun {
    pub broker_epoch: i64,
    pub stage: RunStage,
}

/// The content of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LastRun {
    pub(super) broker_epoch: i64,
    pub(super) stage: RunStage,
    /// The run acknowledged only records on stable storage.
    pub(super) is_durable: bool,
    /// Directories without any log at an orderly stop. The next start does not miss them.
    pub(super) empty: Vec<Uuid>,
}

const STAGES: [(RunStage, &str); 3] = [
    (RunStage::Running, "running"),
    (RunStage::Stopping, "stopping"),
    (RunStage::Stopped, "stopped"),
];

impl LastRun {
    /// `None` without the file, and in a copy of a directory that was in use: the node may have gone on after the copy.
    pub(super) fn read<D: Disk>(disk: &D, root: &Path) -> Result<Option<LastRun>, DiskError> {
        let Some(note) = NoteFile::read(disk, &root.join(RUN_FILE))? else { return Ok(None) };
        let Some(run) = LastRun::of(&note) else { return Ok(None) };
        if run.stage != RunStage::Stopped && note.one("born") != birth(disk, root)? {
            tracing::warn!(
                path = %root.display(),
                "the directory is a copy that was made while its node ran, so it may lack records"
            );
            return Ok(None);
        }
        Ok(Some(run))
    }

    pub(super) fn write<D: Disk>(&self, disk: &D, root: &Path) -> Result<(), DiskError> {
        let mut note = NoteFile::default();
        note.add("broker.epoch", self.broker_epoch);
        let named = STAGES.iter().filter(|(stage, _)| *stage == self.stage);
        named.for_each(|(_, name)| note.add("stage", name));
        note.add("durable", self.is_durable);
        birth(disk, root)?.into_iter().for_each(|born| note.add("born", born));
        self.empty.iter().for_each(|id| note.add("empty", id));
        note.write(disk, &root.join(RUN_FILE))
    }

    fn of(note: &NoteFile) -> Option<LastRun> {
        let name = note.all("stage").next()?;
        Some(LastRun {
            broker_epoch: note.one("broker.epoch")?,
            stage: STAGES.iter().find(|(_, own)| *own == name)?.0,
            is_durable: note.one("durable")?,
            empty: note.all("empty").map(|id| id.parse().ok()).collect::<Option<_>>()?,
        })
    }

    /// The run that all directories remember, unless its end may have lost records. A crash may come between the writes
    /// of two files, so the earliest stage counts.
    pub(super) fn intact<'a>(all: impl Iterator<Item = Option<&'a LastRun>>) -> Option<IntactRun> {
        let all: Vec<&LastRun> = all.collect::<Option<_>>()?;
        let first = all.iter().min_by_key(|run| run.stage as u8)?;
        let is_whole = |run: &&LastRun| {
            run.broker_epoch == first.broker_epoch
                && (run.is_durable || run.stage == RunStage::Stopped)
        };
        let LastRun { broker_epoch, stage, .. } = **first;
        all.iter().all(is_whole).then_some(IntactRun { broker_epoch, stage })
    }
}

/// Refuses a directory whose node was killed and whose `wal` is gone, as when it is a link to a disk that is not mounted. The
/// checkpoint of the stop before that run would pass for the last one.
pub(crate) fn refuse_lost_session<D: Disk>(disk: &D, root: &Path) -> Result<(), OpenError> {
    let has = |name: &str| {
        disk.try_exists(&root.join(name)).map_err(DiskError::at("look at", &root.join(name)))
    };
    // An export removes `wal` first.
    if crate::wal::EpochFile::exists(disk, root)?
        || has(crate::handover::UNDER_WAY)?
        || LastRun::read(disk, root)?.is_none_or(|run| run.stage == RunStage::Stopped)
        || !Checkpoint::read(disk, root)?.is_some_and(|found| found.header.clean)
    {
        return Ok(());
    }
    let what = "the node did not stop in order, and wal/epoch is missing. Mount the disk or put the folder back. If it is \
                lost, remove ottla.run: the node then goes back to its last checkpoint";
    Err(OpenError::Foreign { path: root.to_path_buf(), what: what.to_owned() })
}

/// For an export, which removes `wal`. The note of a killed run would make a later start miss that folder.
pub(super) fn forget_unfinished_run<D: Disk>(disk: &D, root: &Path) -> Result<(), DiskError> {
    let is_unfinished =
        LastRun::read(disk, root)?.is_some_and(|run| run.stage != RunStage::Stopped);
    if is_unfinished { confess(disk, root) } else { Ok(()) }
}

/// No tool that copies files keeps the time at which a file was made.
fn birth<D: Disk>(disk: &D, root: &Path) -> Result<Option<u128>, DiskError> {
    let path = root.join(META_PROPERTIES);
    disk.created_ns(&path).map_err(DiskError::at("look at", &path))
}
