//! `ottla.node`: each data directory remembers its node, the node's other directories, and the one with the metadata log.

use std::path::{Path, PathBuf};

use ottla_env::Disk;
use ottla_protocol::Uuid;

use crate::error::DiskError;
use crate::kafka_dir::ROSTER;
use crate::note::NoteFile;

/// The directories with which a node last started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Roster {
    /// Rises with each change. The highest one among the directories counts, because some may be old copies.
    pub(super) generation: u64,
    pub(super) cluster_id: String,
    pub(super) node_id: i32,
    /// The first has the metadata log.
    pub(super) members: Vec<RosterEntry>,
    /// The first has no other log.
    pub(super) is_first_apart: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RosterEntry {
    pub(super) id: Uuid,
    /// Only for messages: a directory is known by its id, wherever it is.
    pub(super) path: PathBuf,
}

impl Roster {
    pub(super) fn has(&self, id: Uuid) -> bool {
        self.members.iter().any(|member| member.id == id)
    }

    /// The roster in a directory, and the id that the directory had when it was written.
    pub(super) fn read<D: Disk>(
        disk: &D,
        root: &Path,
    ) -> Result<Option<(Uuid, Roster)>, DiskError> {
        Ok(NoteFile::read(disk, &root.join(ROSTER))?.and_then(|note| Roster::of(&note)))
    }

    pub(super) fn write<D: Disk>(&self, disk: &D, root: &Path, own: Uuid) -> Result<(), DiskError> {
        let mut note = NoteFile::default();
        note.add("generation", self.generation);
        note.add("cluster.id", &self.cluster_id);
        note.add("node.id", self.node_id);
        note.add("directory.id", own);
        note.add("metadata.apart", self.is_first_apart);
        for RosterEntry { id, path } in &self.members {
            note.add("member", format!("{id} {}", path.display()));
        }
        note.write(disk, &root.join(ROSTER))
    }

    fn of(note: &NoteFile) -> Option<(Uuid, Roster)> {
        let member = |line: &str| {
            let (id, path) = line.split_once(' ')?;
            Some(RosterEntry { id: id.parse().ok()?, path: path.into() })
        };
        let members: Vec<RosterEntry> = note.all("member").map(member).collect::<Option<_>>()?;
        let roster = Roster {
            generation: note.one("generation")?,
            cluster_id: note.one("cluster.id")?,
            node_id: note.one("node.id")?,
            members: Some(members).filter(|members| !members.is_empty())?,
            is_first_apart: note.one("metadata.apart")?,
        };
        Some((note.one("directory.id")?, roster))
    }
}
