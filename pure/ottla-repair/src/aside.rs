//! Logs that are set aside: they are no longer served, but kept on disk because nothing proves that they may be deleted (ADR 25).
//!
//! Each is a folder `<topic>-<partition>.<32 hexadecimal digits>-stray` with segments and a note file that gives the reason. Apache
//! Kafka skips such folders. Renaming the folder is the atomic step that sets a log aside.

mod note;

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;

use ottla_protocol::Uuid;

pub use note::{AsideNote, KeptSegment, NOTE};

/// A log that was moved to a `-stray` folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AsideLog {
    pub topic: String,
    pub partition: i32,
    /// The topic id, or zero if the folder's files do not name it.
    pub topic_id: Uuid,
    /// Its folder.
    pub path: PathBuf,
    pub reason: AsideReason,
    /// Wall clock time at which it was set aside.
    pub since_ms: i64,
    /// Size of its segments.
    pub bytes: u64,
    /// The log's offset range. If the node did not set the folder aside itself, the range only ends at the last segment's base
    /// offset.
    pub offsets: Range<i64>,
}

/// Why a log is set aside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AsideReason {
    /// The current metadata does not know the topic's id.
    NotInMetadata,
    /// The metadata has no replica of the partition on this node.
    NotAssigned,
    /// A topic with another id has this name.
    NameTaken,
    /// The partition exists in two directories.
    Duplicate,
    /// A follower has truncated these committed records.
    Truncated,
    /// The folder belongs to no log of the data directory, and importing it is not safe.
    UnknownFolder,
    /// The log's folder had these records after the log end offset, or in a file that does not fit between the log's segments.
    UnknownSegments,
    /// A copy of a damaged segment or metadata log. The node continues with the intact parts, or with other replicas.
    Damaged,
    /// The files of a damaged write-ahead log. Its lost writes may have had the only copy of records.
    LostWrites,
    /// Apache Kafka or a person gave the folder its name. The node never removes it.
    Unexplained,
}

impl AsideReason {
    const ALL: [AsideReason; 10] = [
        Self::NotInMetadata,
        Self::NotAssigned,
        Self::NameTaken,
        Self::Duplicate,
        Self::Truncated,
        Self::UnknownFolder,
        Self::UnknownSegments,
        Self::Damaged,
        Self::LostWrites,
        Self::Unexplained,
    ];

    /// The name in the folder's note.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NotInMetadata => "not_in_metadata",
            Self::NotAssigned => "not_assigned",
            Self::NameTaken => "name_taken",
            Self::Duplicate => "duplicate",
            Self::Truncated => "truncated",
            Self::UnknownFolder => "unknown_folder",
            Self::UnknownSegments => "unknown_segments",
            Self::Damaged => "damaged",
            Self::LostWrites => "lost_writes",
            Self::Unexplained => "unexplained",
        }
    }
}

impl fmt::Display for AsideReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotInMetadata => "the cluster's metadata does not know its topic",
            Self::NotAssigned => "the cluster's metadata has no such replica on this node",
            Self::NameTaken => "another topic has its name",
            Self::Duplicate => "the partition also exists in another directory",
            Self::Truncated => "the replica cut off these committed records to follow its leader",
            Self::UnknownFolder => "its folder belongs to no log of the directory",
            Self::UnknownSegments => "the log's folder had segments that do not fit into the log",
            Self::Damaged => "the file is damaged, and the node goes on with the whole parts and other copies",
            Self::LostWrites => {
                "the write-ahead log has lost writes, so logs without another replica may lack their last records"
            }
            Self::Unexplained => "Apache Kafka or a person marked it as stray",
        })
    }
}

impl fmt::Display for AsideLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AsideLog { topic, partition, bytes, reason, .. } = self;
        let path = self.path.display();
        write!(f, "{bytes} bytes of {topic}-{partition} are set aside in {path}: {reason}")
    }
}
