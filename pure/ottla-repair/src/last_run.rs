//! `ottla.run`: the broker epoch at which the node last ran, and how far its shutdown got. Each data directory has the file. The
//! node reports a clean shutdown to the controller only if all these files agree (KIP-966).
//!
//! The file is not part of the manifest, because its absence means that records may be lost. An operator can signal that by
//! removing it, and the node can do so even on a full disk.

use ottla_protocol::Uuid;

use crate::note::NoteFile;

pub const RUN_FILE: &str = "ottla.run";

/// How far the last run got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunStage {
    Running,
    /// The node is about to tell the controller that it stops.
    Stopping,
    /// All directories were closed cleanly.
    Stopped,
}

/// The node's last run, if the disks show that no acknowledged record has been lost since.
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
    /// The ids of the directories that had no log at the clean shutdown. The next startup continues even if they are missing.
    pub empty: Vec<Uuid>,
}

const STAGES: [(RunStage, &str); 3] = [
    (RunStage::Running, "running"),
    (RunStage::Stopping, "stopping"),
    (RunStage::Stopped, "stopped"),
];

impl LastRun {
    /// The text of the file. `born` is the creation time of the directory's `meta.properties`.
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

    /// The run, and the `born` that was passed to [`LastRun::text`]. `None` if the text is damaged.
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

    /// Returns the node's last run, if all directories agree on it and the way it ended cannot have lost records. The directories
    /// may record different stages, because a crash can come between two writes. The earliest stage then counts.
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
