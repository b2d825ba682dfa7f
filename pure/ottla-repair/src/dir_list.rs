//! The list of a node's data directories. Each directory stores a copy, so that startup notices when one is missing.

use std::path::PathBuf;

use ottla_protocol::Uuid;

use crate::note::NoteFile;

/// The directories with which a node last started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirList {
    /// The version of the list, which rises with each change. Startup uses the list with the highest version, because some
    /// directories may have been restored from older backups.
    pub generation: u64,
    pub cluster_id: String,
    pub node_id: i32,
    /// The first directory has the metadata log.
    pub members: Vec<LogDirEntry>,
    /// The first directory holds only the metadata log, and no partitions.
    pub is_first_apart: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirEntry {
    pub id: Uuid,
    /// The path is only used in messages. A directory is identified by its id, wherever it is mounted.
    pub path: PathBuf,
}

impl LogDirList {
    pub fn has(&self, id: Uuid) -> bool {
        self.members.iter().any(|member| member.id == id)
    }

    pub(crate) fn add_to(&self, note: &mut NoteFile, own: Uuid) {
        note.add("generation", self.generation);
        note.add("cluster.id", &self.cluster_id);
        note.add("node.id", self.node_id);
        note.add("directory.id", own);
        note.add("metadata.apart", self.is_first_apart);
        for LogDirEntry { id, path } in &self.members {
            note.add("member", format!("{id} {}", path.display()));
        }
    }

    /// Parses the directory list in a file. Also returns the id that the file's directory had when the file was written.
    pub(crate) fn of(note: &NoteFile) -> Option<(Uuid, LogDirList)> {
        let member = |line: &str| {
            let (id, path) = line.split_once(' ')?;
            Some(LogDirEntry { id: id.parse().ok()?, path: path.into() })
        };
        let members: Vec<LogDirEntry> = note.all("member").map(member).collect::<Option<_>>()?;
        let dir_list = LogDirList {
            generation: note.one("generation")?,
            cluster_id: note.one("cluster.id")?,
            node_id: note.one("node.id")?,
            members: Some(members).filter(|members| !members.is_empty())?,
            is_first_apart: note.one("metadata.apart")?,
        };
        Some((note.one("directory.id")?, dir_list))
    }
}
