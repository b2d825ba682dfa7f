//! Segments of a log, and the changes to its files that the flusher still has to make.

use crate::lazy::Lazy;
use crate::segment::Segment;
use crate::write::checkpoint::SegmentRecord;

/// Segments of a log. The flusher appends to the last one.
pub(crate) struct SegmentList {
    /// Oldest first.
    pub(crate) list: Lazy<Vec<SegmentRecord>>,
    /// The last segment with its indexes. `None` after a restart, until a read needs them.
    pub(crate) active: Option<Box<Segment>>,
    /// The index files of the last segment match its log.
    pub(crate) index_saved: bool,
    /// Counts truncations, restarts and swaps of cleaned segments. After each, an offset may have other records and a file other
    /// bytes, so readers compare this number before and after a read.
    pub(crate) rewrites: u64,
}

impl SegmentList {
    pub(super) fn new() -> SegmentList {
        SegmentList { list: Lazy::new(), active: None, index_saved: false, rewrites: 0 }
    }

    /// Removes and returns the segments that lie wholly below `offset`. The last segment stays.
    pub(super) fn remove_below(&mut self, offset: i64) -> Vec<SegmentRecord> {
        let next_bases = self.list.iter().skip(1).map(|segment| segment.base_offset);
        let count = next_bases.take_while(|base| *base <= offset).count();
        if count == 0 {
            return Vec::new();
        }
        self.list.drain(..count).collect()
    }

    /// Removes and returns the segments that begin at or after `offset`.
    pub(super) fn truncate(&mut self, offset: i64) -> Vec<SegmentRecord> {
        self.active = None;
        self.index_saved = false;
        let keep = self.list.partition_point(|segment| segment.base_offset < offset);
        self.list.split_off(keep)
    }

    /// Removes and returns all segments below `end`, which is the end of the flushed records. An empty segment that begins at `end`
    /// stays: the next records go into a file of that name, and would be deleted with it.
    pub(crate) fn take_below(&mut self, end: i64) -> Vec<SegmentRecord> {
        let has_next = self.list.last().is_some_and(|last| last.base_offset >= end);
        if has_next { self.remove_below(end) } else { self.take() }
    }

    /// Removes and returns all segments.
    pub(crate) fn take(&mut self) -> Vec<SegmentRecord> {
        self.active = None;
        self.list.take()
    }
}

/// Changes to a partition's files that the flusher still has to make. They wait until the write-ahead log is durable up to
/// `barrier_lsn`, so that recovery always finds the entry that explains a missing or shorter file.
pub(crate) struct FileWork {
    pub(crate) barrier_lsn: u64,
    /// Whether the partition's folder exists. The first flush creates it.
    pub(crate) has_folder: bool,
    /// A flush has begun to create the folder, and has not finished. The folder has no records, and must be deleted with the log.
    pub(crate) has_partial_folder: bool,
    /// This partition is on the flusher's dirty list.
    pub(crate) is_dirty: bool,
    /// Base offsets of removed segments whose files still exist.
    pub(crate) removed: Lazy<Vec<i64>>,
    /// Base offsets of segments below the local log start offset. Their files stay until a checkpoint covers `expired_lsn`.
    pub(crate) expired: Lazy<Vec<i64>>,
    pub(crate) expired_lsn: u64,
    /// The file of the last segment may be longer than its record says.
    pub(crate) must_truncate: bool,
    /// The folder may have segment files that the log does not list. The first flush after a restart removes them.
    pub(crate) may_have_strays: bool,
}

impl FileWork {
    pub(super) fn new() -> FileWork {
        FileWork {
            barrier_lsn: 0,
            has_folder: false,
            has_partial_folder: false,
            is_dirty: false,
            removed: Lazy::new(),
            expired: Lazy::new(),
            expired_lsn: 0,
            must_truncate: false,
            may_have_strays: true,
        }
    }
}
