//! Builds a WAL group (one write of the write-ahead log) when the staged bytes cannot be written as they are. That is the case if
//! some records were appended directly to segments, or are still in the buffers of their requests. The group gets
//! [`EntryKind::Stored`] references for the records in segments, and a copy of all other entries.
//!
//! A *run* is a set of entries that were staged together. Positions do not change: the group covers the same range of the stream as
//! its runs.

use ottla_env::buffer::AlignedBuffer;
use ottla_protocol::records::BatchHeader;

use super::checksum::Checksum;
use super::entry::{EntryHead, EntryKind, HEAD_BYTES, OPEN_END};
use super::group::{GroupHeader, HEADER_BYTES, WalEpochId};
use super::run::{RunEntry, StagedRun};

/// Size of a `Stored` entry, which refers to directly appended records.
const STORED_BYTES: usize = HEAD_BYTES + 8;
/// With `flush=none`, a WAL group need not be written if all its records went to segments. One is still written whenever the log's
/// position has advanced by this many bytes.
const UNWRITTEN_BYTES_MAX: u64 = 1 << 30;
/// A WAL group takes further runs while it has at most this many bytes. Its buffer is reused, because new memory costs more than
/// the copy.
const GROUP_BYTES_MAX: usize = 2 << 20;

/// How the write-ahead log refers to a partition's directly appended records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reference {
    /// An entry has the offset after the last of these records.
    Exact,
    /// An entry says that these records and all later ones are in the segments (`flush=none`).
    OpenEnd,
    /// An earlier open-ended entry already covers these records.
    Known,
    /// Like `Known`, but for a WAL group whose write is being retried. A checkpoint may have covered the earlier entry meanwhile,
    /// so that recovery would not replay it. Later groups must therefore write a new reference.
    KnownOnce,
}

/// A partition whose records were appended directly to its segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DirectPartition {
    pub(super) number: u64,
    pub(super) reference: Reference,
}

/// A `Stored` entry that is being built. It replaces consecutive appends of one partition.
struct Pending {
    head: EntryHead,
    bytes: u64,
}

/// Builds WAL groups in a buffer of its own.
pub(super) struct Assembler {
    epoch_id: WalEpochId,
    boundary: usize,
    group: AlignedBuffer,
    /// The end of the entries in `group`, and their checksum.
    end: usize,
    checksum: Checksum,
    /// Set if runs were skipped without a write: the position after the last WAL group that was written.
    unwritten_from: Option<u64>,
}

impl Assembler {
    pub(super) fn new(epoch_id: WalEpochId, boundary: usize) -> Assembler {
        Assembler {
            epoch_id,
            boundary,
            group: AlignedBuffer::zeroed(boundary),
            end: HEADER_BYTES,
            checksum: Checksum::default(),
            unwritten_from: None,
        }
    }

    /// The bytes of a run as a WAL group, if they can be written straight from the staging buffer.
    #[inline]
    pub(super) fn staged_group<'a>(
        &self,
        run: &'a StagedRun,
        stored: &[DirectPartition],
    ) -> Option<&'a [u8]> {
        let has_direct_appends = !stored.is_empty()
            && run.partitions.iter().any(|joined| find(stored, joined.number).is_some());
        if has_direct_appends || self.unwritten_from.is_some() {
            return None;
        }
        run.group()
    }

    /// Skips runs that need no write, because earlier references already cover all their records. Returns whether it did.
    pub(super) fn skip(&mut self, runs: &[StagedRun], stored: &[DirectPartition]) -> bool {
        let (Some(first), Some(last)) = (runs.first(), runs.last()) else { return true };
        let from = self.unwritten_from.unwrap_or(first.start_lsn);
        let is_known = runs.iter().all(|run| run.is_records_only)
            && stored.iter().all(|partition| partition.reference == Reference::Known)
            && runs
                .iter()
                .flat_map(|run| &run.partitions)
                .all(|joined| find(stored, joined.number).is_some());
        if !is_known || last.end_lsn - from > UNWRITTEN_BYTES_MAX {
            return false;
        }
        self.unwritten_from = Some(from);
        true
    }

    /// Builds the WAL group for `runs`. `stored` has the partitions with direct appends, sorted by log number. Returns the group
    /// and its start position.
    pub(super) fn assemble(
        &mut self,
        runs: &[StagedRun],
        stored: &[DirectPartition],
        durable_lsn: u64,
    ) -> (&[u8], u64) {
        let first = &runs[0];
        let last = &runs[runs.len() - 1];
        let start_lsn = self.unwritten_from.unwrap_or(first.start_lsn);
        self.end = HEADER_BYTES;
        self.checksum = Checksum::default();
        let mut pending = None;
        if start_lsn < first.start_lsn {
            pending = Some(Pending { head: anonymous(), bytes: first.start_lsn - start_lsn });
        }
        for entry in runs.iter().flat_map(StagedRun::entries) {
            let Some(next) = stored_entry(&entry, stored) else {
                self.close(&mut pending);
                self.copy(&entry);
                continue;
            };
            match &mut pending {
                Some(open) if open.head.number == next.head.number => {
                    open.head.extra = next.head.extra;
                    open.bytes += next.bytes;
                }
                _ => {
                    self.close(&mut pending);
                    pending = Some(next);
                }
            }
        }
        self.close(&mut pending);
        let payload_bytes = self.end - HEADER_BYTES;
        let elsewhere = last.end_lsn - start_lsn - payload_bytes as u64;
        let length = self.end.next_multiple_of(self.boundary);
        let header = GroupHeader {
            start_lsn,
            durable_lsn: durable_lsn.min(start_lsn),
            payload_bytes: u32::try_from(payload_bytes).expect("a group fits a file"),
            padded_bytes: u32::try_from(length).expect("a group fits a file"),
            elsewhere_bytes: u32::try_from(elsewhere).expect("a group is written often enough"),
        };
        self.group[..HEADER_BYTES].copy_from_slice(&header.encode(&self.epoch_id, self.checksum));
        self.group[self.end..length].fill(0);
        (&self.group[..length], start_lsn)
    }

    /// Call this after the built WAL group was written.
    pub(super) fn written(&mut self) {
        self.unwritten_from = None;
        if self.group.len() > 2 * GROUP_BYTES_MAX {
            self.group = AlignedBuffer::zeroed(self.boundary);
        }
    }

    fn close(&mut self, pending: &mut Option<Pending>) {
        let Some(Pending { head, bytes }) = pending.take() else { return };
        let elsewhere = bytes - STORED_BYTES as u64;
        let mut encoded = [0; STORED_BYTES];
        head.encode(STORED_BYTES - HEAD_BYTES, &mut encoded);
        encoded[HEAD_BYTES..].copy_from_slice(&elsewhere.to_be_bytes());
        self.push(&[&encoded], &[]);
    }

    fn copy(&mut self, entry: &RunEntry<'_>) {
        match entry {
            RunEntry::Copied(_, bytes) => self.push(&[bytes], &[]),
            RunEntry::Retained(retained) => {
                let mut head = [0; HEAD_BYTES];
                retained.head.encode(retained.records.len(), &mut head);
                let [first, second] = retained.records.slices(0..retained.records.len());
                self.push(&[&head, first, second], &retained.checked);
            }
        }
    }

    /// Adds one entry, given as slices. It ends with the `checked` batches, whose verified CRCs are reused for the group's
    /// checksum.
    fn push(&mut self, slices: &[&[u8]], checked: &[BatchHeader]) {
        let start = self.end;
        let needed = start + slices.iter().map(|slice| slice.len()).sum::<usize>();
        if needed > self.group.len() {
            let mut larger = AlignedBuffer::zeroed(needed.next_power_of_two());
            larger.prefer_huge_pages();
            larger[..start].copy_from_slice(&self.group[..start]);
            self.group = larger;
        }
        for slice in slices {
            self.group[self.end..self.end + slice.len()].copy_from_slice(slice);
            self.end += slice.len();
        }
        self.checksum.update_with(&self.group[start..self.end], checked);
    }
}

/// How many of the first runs fit into one assembled WAL group; at least one.
pub(super) fn runs_of_group(runs: &[StagedRun], stored: &[DirectPartition]) -> usize {
    let mut bytes = 0;
    let fits = |run: &&StagedRun| {
        let copied = run.partitions.iter().filter(|joined| find(stored, joined.number).is_none());
        bytes += copied.map(|joined| joined.bytes).sum::<usize>();
        bytes <= GROUP_BYTES_MAX
    };
    runs.iter().take_while(fits).count().max(1)
}

fn find(stored: &[DirectPartition], number: u64) -> Option<Reference> {
    let at = stored.binary_search_by_key(&number, |partition| partition.number).ok()?;
    Some(stored[at].reference)
}

/// The head of a `Stored` entry that names no partition. It only advances the log's position past records that an earlier
/// open-ended entry already refers to.
fn anonymous() -> EntryHead {
    EntryHead { kind: EntryKind::Stored, number: 0, offset: 0, extra: 0 }
}

/// The `Stored` entry that replaces an append whose records went directly to a segment. `None` for all other entries.
fn stored_entry(entry: &RunEntry<'_>, stored: &[DirectPartition]) -> Option<Pending> {
    let (head, bytes) = match entry {
        RunEntry::Copied(head, bytes) => (head, bytes.len()),
        RunEntry::Retained(retained) => (&retained.head, HEAD_BYTES + retained.records.len()),
    };
    if head.kind != EntryKind::Append {
        return None;
    }
    let bytes = bytes as u64;
    let extra = match (find(stored, head.number)?, entry) {
        (Reference::Exact, RunEntry::Retained(retained)) => retained.end_offset,
        (Reference::Exact, RunEntry::Copied(_, encoded)) => {
            end_offset(&encoded[HEAD_BYTES..]).expect("staged batches are whole")
        }
        (Reference::OpenEnd, _) => OPEN_END,
        (Reference::Known | Reference::KnownOnce, _) => {
            return Some(Pending { head: anonymous(), bytes });
        }
    };
    Some(Pending { head: EntryHead { kind: EntryKind::Stored, extra, ..*head }, bytes })
}

/// The offset after the last of these batches. `None` if they are malformed.
pub(crate) fn end_offset(records: &[u8]) -> Option<i64> {
    let mut at = 0;
    let mut end = None;
    while at < records.len() {
        let header = BatchHeader::parse(&records[at..]).ok()?;
        at += header.size_in_bytes();
        end = Some(header.next_offset());
    }
    end
}
