//! Identifies the log that a partition folder belongs to. A partition can have several logs in one directory over time, so the
//! topic id is not enough. A log is identified by the id of its data directory and its log number there.
//!
//! This identity is a third line in `partition.metadata`. Apache Kafka and earlier releases read only the first two lines.

use ottla_format::kafka_dir::partition_metadata;
use ottla_protocol::Uuid;
use ottla_protocol::records::crc32c;

/// Identifies a log among all logs of all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogIdentity {
    pub directory: Uuid,
    pub number: u64,
}

/// The content of a folder's `partition.metadata`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FolderOwner {
    pub topic_id: Uuid,
    /// `None` if Kafka, a migration to Kafka or an earlier release wrote the file.
    pub log: Option<LogIdentity>,
}

impl FolderOwner {
    pub fn of(topic_id: Uuid, directory: Uuid, number: u64) -> FolderOwner {
        FolderOwner { topic_id, log: Some(LogIdentity { directory, number }) }
    }

    /// `None` if the text is damaged, which a crash can cause in a new folder.
    pub fn parse(text: &str) -> Option<FolderOwner> {
        let line = text.split_once(KEY).map(|(_, line)| line);
        let log = line.and_then(|line| LogIdentity::parse(line.split_once(' ')?.0));
        let found = FolderOwner { topic_id: partition_metadata::parse(text).ok()?, log };
        // Verify the checksum, so that damage cannot make a log's own folder look like that of another log.
        (line.is_none() || found.text() == text).then_some(found)
    }

    pub fn text(self) -> String {
        let kafkas = partition_metadata::format(self.topic_id);
        let Some(log) = self.log else { return kafkas };
        let text = format!("{kafkas}{KEY}{log}");
        format!("{text} {:08x}\n", crc32c(text.as_bytes()))
    }

    /// Whether a folder with this owner may belong to the log `other`. An owner without a log identity matches any log of the
    /// topic.
    pub fn admits(self, other: FolderOwner) -> bool {
        self.topic_id == other.topic_id && self.log.is_none_or(|log| Some(log) == other.log)
    }
}

impl LogIdentity {
    pub fn parse(text: &str) -> Option<LogIdentity> {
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
