//! Logs that are set aside: nobody reads them, and nothing proves that they may be removed (ADR 25).
//!
//! Each is a folder `<topic>-<partition>.<32 hexadecimal digits>-stray` with segments and a note. Apache Kafka skips such
//! folders. The rename to this name is the one step that sets a log aside.

mod folder;
mod note;

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_protocol::Uuid;
use parking_lot::Mutex;

pub(crate) use folder::{
    AsideWriter, TAIL, copy_file, doomed_path, finish, forget_note, has_records, keep_damaged,
    last_batch, list, log_files, read_note, segments, shelve, unique_path,
};
pub(crate) use note::{AsideNote, KeptSegment, NOTE};

/// A log that is set aside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AsideLog {
    pub topic: String,
    pub partition: i32,
    /// Zero if the folder does not say.
    pub topic_id: Uuid,
    /// Its folder.
    pub path: PathBuf,
    pub reason: AsideReason,
    /// Wall clock time at which it was set aside.
    pub since_ms: i64,
    /// Size of its segments.
    pub bytes: u64,
    /// For a folder that the node did not write, the end is the base offset of the last segment.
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
    /// A follower has cut off these committed records.
    Truncated,
    /// The folder belongs to no log of the directory, and taking it in is not safe.
    UnknownFolder,
    /// The log's folder had these records behind the log's end, or where no segment fits.
    UnknownSegments,
    /// A copy of a damaged segment. The log has kept its whole batches.
    Damaged,
    /// Apache Kafka or a person gave the folder its name. The node never removes it.
    Unexplained,
}

impl AsideReason {
    const ALL: [AsideReason; 9] = [
        Self::NotInMetadata,
        Self::NotAssigned,
        Self::NameTaken,
        Self::Duplicate,
        Self::Truncated,
        Self::UnknownFolder,
        Self::UnknownSegments,
        Self::Damaged,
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
            Self::Damaged => "the segment is damaged, and the log goes on with its whole batches",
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

/// The set-aside logs of an open directory.
#[derive(Debug, Default)]
pub(crate) struct Shelf {
    /// Oldest first.
    logs: Mutex<Vec<ShelvedLog>>,
    reviews: AtomicUsize,
}

#[derive(Debug)]
struct ShelvedLog {
    log: AsideLog,
    /// Until the write-ahead log is stable up to here, only the folder tells a start that the log is gone.
    needed_lsn: u64,
    /// For a tail that its log has not cut off yet, the leader epoch of its last record.
    epoch: Option<i32>,
}

impl Shelf {
    /// Adds the logs that a start has found.
    pub(crate) fn fill(&self, found: impl Iterator<Item = AsideLog>) {
        let mut logs = self.logs.lock();
        logs.extend(found.map(|log| ShelvedLog { log, needed_lsn: 0, epoch: None }));
        logs.sort_by_key(|one| one.log.since_ms);
    }

    /// Adds a log that was set aside just now.
    pub(crate) fn add(&self, log: AsideLog, needed_lsn: u64, epoch: Option<i32>) {
        tracing::warn!(
            topic_id = %log.topic_id, from = log.offsets.start, to = log.offsets.end,
            "{log}; `ottla storage aside` lists, restores and drops such logs"
        );
        self.logs.lock().push(ShelvedLog { log, needed_lsn, epoch });
    }

    pub(crate) fn logs(&self) -> Vec<AsideLog> {
        self.logs.lock().iter().map(|one| one.log.clone()).collect()
    }

    /// Whether this process has saved the same tail before. A truncation that fails is repeated.
    pub(crate) fn has_tail(&self, of: (Uuid, i32), offsets: &Range<i64>, epoch: i32) -> bool {
        self.logs.lock().iter().any(|ShelvedLog { log, epoch: last, .. }| {
            (log.topic_id, log.partition) == of && log.offsets == *offsets && *last == Some(epoch)
        })
    }

    /// Notes that a log has been cut. Other records may take the offsets and the epoch of its tails.
    pub(crate) fn note_cut(&self, of: (Uuid, i32)) {
        let mut logs = self.logs.lock();
        let own = logs.iter_mut().filter(|one| (one.log.topic_id, one.log.partition) == of);
        own.for_each(|one| one.epoch = None);
    }

    /// The oldest log that the node may remove.
    pub(crate) fn oldest(&self, stable_lsn: u64) -> Option<AsideLog> {
        let logs = self.logs.lock();
        let mut own = logs.iter().filter(|one| one.log.reason != AsideReason::Unexplained);
        own.find(|one| one.needed_lsn <= stable_lsn).map(|one| one.log.clone())
    }

    /// Whether a start can do without this folder.
    pub(crate) fn may_remove(&self, path: &Path, stable_lsn: u64) -> bool {
        self.logs.lock().iter().any(|one| one.log.path == path && one.needed_lsn <= stable_lsn)
    }

    /// The folder of each log in turn.
    pub(crate) fn next_to_review(&self) -> Option<PathBuf> {
        let logs = self.logs.lock();
        let at = self.reviews.fetch_add(1, Ordering::Relaxed).checked_rem(logs.len())?;
        Some(logs[at].log.path.clone())
    }

    pub(crate) fn forget(&self, path: &Path) {
        self.logs.lock().retain(|one| one.log.path != path);
    }
}
