//! The log that a folder belongs to. A partition can have several logs in one place over time, so the topic's id is not
//! enough. A log is named by its directory and its number there.
//!
//! The name is a third line in `partition.metadata`. Apache Kafka and earlier releases read only two lines.

use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::Uuid;
use ottla_protocol::records::crc32c;

use crate::error::DiskError;
use crate::kafka_dir::{PARTITION_METADATA, partition_metadata};

/// Identifies a log among all logs of all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogIdentity {
    pub(crate) directory: Uuid,
    pub(crate) number: u64,
}

/// The content of a folder's `partition.metadata`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FolderOwner {
    pub(crate) topic_id: Uuid,
    /// `None` if Kafka, an export or an earlier release wrote the file.
    pub(crate) log: Option<LogIdentity>,
}

/// Whether further reads fail too, on a disk that still opens the file. One bad sector must not stop a node's start.
fn is_only_bad_file<D: Disk>(disk: &D, path: &Path) -> bool {
    let opened = disk.open(path, &ottla_env::OpenOptions::read_only());
    opened.is_ok_and(|file| (0..3).all(|_| ottla_env::File::read_at(&file, &mut [0], 0).is_err()))
}

impl FolderOwner {
    pub(crate) fn of(topic_id: Uuid, directory: Uuid, number: u64) -> FolderOwner {
        FolderOwner { topic_id, log: Some(LogIdentity { directory, number }) }
    }

    /// `None` if the file is missing or damaged. A crash leaves it so in a new folder.
    pub(crate) fn read<D: Disk>(disk: &D, folder: &Path) -> Result<Option<FolderOwner>, DiskError> {
        let path = folder.join(PARTITION_METADATA);
        let bytes =
            match disk.read_file_if_any(&path, BYTES_MAX).map_err(DiskError::at("read", &path)) {
                Err(error) if error.is_bad_sector() && is_only_bad_file(disk, &path) => Vec::new(),
                read => read?.unwrap_or_default(),
            };
        let text = String::from_utf8_lossy(&bytes);
        let line = text.split_once(KEY).map(|(_, line)| line);
        let log = line.and_then(|line| LogIdentity::parse(line.split_once(' ')?.0));
        let found =
            partition_metadata::parse(&text).ok().map(|topic_id| FolderOwner { topic_id, log });
        // Damage must not make a log's own folder look like that of another.
        Ok(found.filter(|found| line.is_none() || found.text() == text))
    }

    /// Replaces the file durably.
    pub(crate) fn write<D: Disk>(self, disk: &D, folder: &Path) -> Result<(), DiskError> {
        let path = folder.join(PARTITION_METADATA);
        disk.replace_file(&path, self.text().as_bytes()).map_err(DiskError::at("replace", &path))
    }

    pub(crate) fn text(self) -> String {
        let kafkas = partition_metadata::format(self.topic_id);
        let Some(log) = self.log else { return kafkas };
        let text = format!("{kafkas}{KEY}{log}");
        format!("{text} {:08x}\n", crc32c(text.as_bytes()))
    }

    /// Whether the folder may be that of `other`.
    pub(crate) fn admits(self, other: FolderOwner) -> bool {
        self.topic_id == other.topic_id && self.log.is_none_or(|log| Some(log) == other.log)
    }
}

impl LogIdentity {
    pub(crate) fn parse(text: &str) -> Option<LogIdentity> {
        let (directory, number) = text.split_once('/')?;
        Some(LogIdentity { directory: directory.parse().ok()?, number: number.parse().ok()? })
    }
}

impl std::fmt::Display for LogIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.directory, self.number)
    }
}

const KEY: &str = "\nottla_log: ";
const BYTES_MAX: u64 = 1 << 12;
