//! A *run* is a set of entries that were staged together, and that become one WAL group (one write of the write-ahead log). This
//! file also has the interface through which the writer calls the partitions of a run.
//!
//! An entry is *staged* once it is in the buffers of the write-ahead log, which is before it is written. A *direct append* writes
//! records straight to their segment, and the write-ahead log only gets a reference to them.

use std::ops::Range;
use std::sync::Arc;

use ottla_env::buffer::SharedBuffer;
use ottla_protocol::records::BatchHeader;
use smallvec::SmallVec;

use super::entry::{EntryHead, EntryWalk};
use super::group::HEADER_BYTES;
use crate::error::DiskError;
use crate::write::retained::RetainedRecords;

/// A run that takes no more entries. If all its records were copied to the staging buffer, it is a complete WAL group, ready to be
/// written.
pub(crate) struct StagedRun {
    pub(super) buffer: SharedBuffer,
    /// Place of the header, the copied entries and the padding in the buffer.
    pub(super) range: Range<usize>,
    /// Size of the copied entries.
    pub(super) copied_bytes: usize,
    pub(super) retained: Vec<RetainedEntry>,
    pub(crate) start_lsn: u64,
    pub(crate) end_lsn: u64,
    /// The partitions with entries in this run, each once.
    pub(crate) partitions: Vec<RunPartition>,
    /// Whether all its entries are appends.
    pub(crate) is_records_only: bool,
}

/// An append whose records are not in the staging buffer. It takes the same positions in the log as if they were.
pub(crate) struct RetainedEntry {
    /// The total size of the entries before this one in its run that were copied to the staging buffer.
    pub(super) copied_before: usize,
    pub(super) head: EntryHead,
    pub(super) records: Arc<RetainedRecords>,
    /// See [`super::EntryPayload::checked`].
    pub(super) checked: SmallVec<BatchHeader, 1>,
    /// The offset after the last record.
    pub(super) end_offset: i64,
}

/// An entry of a run.
pub(super) enum RunEntry<'a> {
    /// The head, and the whole entry as it was encoded.
    Copied(EntryHead, &'a [u8]),
    Retained(&'a RetainedEntry),
}

impl StagedRun {
    /// The run as a WAL group. `None` if some records are still in their request buffers, so that the group must be assembled
    /// first.
    pub(super) fn group(&self) -> Option<&[u8]> {
        self.retained.is_empty().then(|| self.buffer.as_written(self.range.clone()))
    }

    /// The entries in the order of the log.
    pub(super) fn entries(&self) -> impl Iterator<Item = RunEntry<'_>> {
        let start = self.range.start + HEADER_BYTES;
        let payload = self.buffer.as_written(start..start + self.copied_bytes);
        let mut copied = EntryWalk::new(payload)
            .map(|entry| entry.expect("staged entries are whole"))
            .peekable();
        let mut retained = self.retained.iter().peekable();
        std::iter::from_fn(move || {
            let position = copied.peek().map_or(payload.len(), |entry| entry.start);
            if let Some(entry) = retained.next_if(|entry| entry.copied_before <= position) {
                return Some(RunEntry::Retained(entry));
            }
            copied
                .next()
                .map(|entry| RunEntry::Copied(entry.head, &payload[entry.start..entry.end]))
        })
    }

    /// Size of all entries.
    #[inline]
    pub(crate) fn payload_bytes(&self) -> usize {
        usize::try_from(self.end_lsn - self.start_lsn).expect("a run fits the memory")
    }

    /// Size of all entries, with the header and the padding.
    pub(super) fn size_in_bytes(&self) -> usize {
        self.range.len() + self.payload_bytes() - self.copied_bytes
    }
}

/// The runs for one step of the writer, oldest first. Usually there is only one.
pub(crate) type TakenRuns = SmallVec<StagedRun, 1>;

/// The partitions with enough bytes for a direct append, sorted by log number.
pub(crate) type LargePartitions = SmallVec<(u64, Arc<dyn Staged>), 1>;

/// A partition with staged entries.
pub(crate) trait Staged: Send + Sync {
    /// Makes a direct append: writes all records to segments, so that the write-ahead log need not hold them.
    ///
    /// # Errors
    /// If a disk operation fails. The records are still in memory then.
    fn append_directly(&self) -> Result<DirectAppendResult, DiskError>;

    /// Makes everything that `append_directly` and earlier flushes have written survive a power cut.
    ///
    /// # Errors
    /// If a disk operation fails.
    fn sync(&self) -> Result<(), DiskError>;

    /// Tells the partition that all entries below `lsn` are durable (`flush=wal`) or written (`flush=none`). `is_direct` means that
    /// its records were appended directly to segments.
    fn became_durable(&self, lsn: u64, is_direct: bool);
}

/// The result of [`Staged::append_directly`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DirectAppendResult {
    /// The records are in segments. `direct_append_lsn` is the position after the partition's previous reference to a direct
    /// append.
    Written { direct_append_lsn: u64 },
    /// A direct append is not possible now, so the write-ahead log must hold the records.
    Refused,
}

/// A partition with entries in a run.
pub(crate) struct RunPartition {
    pub(crate) number: u64,
    pub(crate) partition: Arc<dyn Staged>,
    /// Size of its entries in the run.
    pub(crate) bytes: usize,
}

/// Remembers which run a partition last joined, so that staging its next entry needs no search.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RunMark {
    /// The last run that the partition has joined.
    pub(super) run: u64,
    /// Index of the partition in [`StagedRun::partitions`].
    pub(super) index: u32,
    /// Bytes that the partition has staged since the writer last took runs, or since a worker was asked to write them to the
    /// segment.
    pub(super) unwritten_bytes: usize,
}
