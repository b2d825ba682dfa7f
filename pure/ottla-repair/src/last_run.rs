//! `ottla.run`: the broker epoch at which the node last ran, and how far it got with its stop. Each directory has the
//! file. The node claims to have all of its records only if all of them agree (KIP-966).
//!
//! The file is no part of the manifest, because its absence says that records may be lost. An operator says that by removing it,
//! and a node can say it on a full disk.

use ottla_protocol::Uuid;

use crate::note::NoteFile;

pub const RUN_FILE: &str = "ottla.run";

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
pub struct LastRun {
    pub broker_epoch: i64,
    pub stage: RunStage,
    /// The run acknowledged only records on stable storage.
    pub is_durable: bool,
    /// Directories without any log at an orderly stop. The next start does not miss them.
    pub empty: Vec<Uuid>,
}

const STAGES: [(RunStage, &str); 3] = [
    (RunStage::Running, "running"),
    (RunStage::Stopping, "stopping"),
    (RunStage::Stopped, "stopped"),
];

impl LastRun {
    /// The text of the file. `born` is the time at which the directory's `meta.properties` was made.
    pub fn text(&self, born: Option<u128>) -> String {
        let mut note = NoteFile::default();
        note.add("broker.epoch", self.broker_epoch);
        let named = STAGES.iter().filter(|(stage, _)| *stage == self.stage);
        named.for_each(|(_, name)| note.add("stage", name));
        note.add("durable", self.is_durable);
        born.into_iter().for_each(|born| note.add("born", born));
        self.empty.iter().for_each(|id| note.add("empty", id));
        note.text()
    }

    /// The run, and its `born`. `None` if the text is damaged.
    pub fn parse(text: &str) -> Option<(LastRun, Option<u128>)> {
        let note = NoteFile::parse(text)?;
        let name = note.all("stage").next()?;
        let run = LastRun {
            broker_epoch: note.one("broker.epoch")?,
            stage: STAGES.iter().find(|(_, own)| *own == name)?.0,
            is_durable: note.one("durable")?,
            empty: note.all("empty").map(|id| id.parse().ok()).collect::<Option<_>>()?,
        };
        Some((run, note.one("born")))
    }

    /// The run that all directories remember, unless its end may have lost records. A crash may come between the writes
    /// of two files, so the earliest stage counts.
    pub fn intact<'a>(all: impl Iterator<Item = Option<&'a LastRun>>) -> Option<IntactRun> {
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
