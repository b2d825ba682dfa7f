//! Builds one group for runs whose records lie in segments, partly or all of them. The group has all other entries as
//! they were staged, and [`EntryKind::Stored`] entries in place of the records.
//!
//! Positions do not change: the group covers the same range of the stream as its runs.

use ottla_env::buffer::AlignedBuffer;
use ottla_protocol::records::BatchHeader;

use super::checksum::Checksum;
use super::entry::{EntryHead, EntryKind, EntryWalk, HEAD_BYTES, OPEN_END};
use super::group::{GroupHeader, HEADER_BYTES, WalSession};
use super::staging::StagedRun;

/// Size of a stored entry.
const STORED_BYTES: usize = HEAD_BYTES + 8;
/// In `flush=none`, a group is written at least once in so many bytes of the stream.
const UNWRITTEN_BYTES_MAX: u64 = 1 << 30;
/// Larger buffers are freed after use.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// How the log refers to the records of a partition that lie in segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reference {
    /// An entry names the offset after the last of them.
    Exact,
    /// An entry says that these and all later ones are there (`flush=none`).
    OpenEnd,
    /// An earlier entry has said so.
    Known,
    /// The same in a group that is retried. A checkpoint may have passed that entry since, so later groups cannot rely on it.
    KnownOnce,
}

/// A partition whose records lie in segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StoredPartition {
    pub(super) number: u64,
    pub(super) reference: Reference,
}

/// An entry that takes the place of appends which follow each other.
struct Pending {
    head: EntryHead,
    bytes: u64,
}

/// Builds groups in a buffer of its own.
pub(super) struct Assembler {
    session: WalSession,
    boundary: usize,
    payload: Vec<u8>,
    group: AlignedBuffer,
    /// The position after the last written group, if later runs were skipped.
    unwritten_from: Option<u64>,
}

impl Assembler {
    pub(super) fn new(session: WalSession, boundary: usize) -> Assembler {
        let group = AlignedBuffer::zeroed(boundary);
        Assembler { session, boundary, payload: Vec::new(), group, unwritten_from: None }
    }

    /// Whether the next group must be built here, because earlier runs were skipped.
    pub(super) fn has_skipped(&self) -> bool {
        self.unwritten_from.is_some()
    }

    /// Skips runs that need no group: the log already refers to all of their records. Returns whether it did.
    pub(super) fn skip(&mut self, runs: &[StagedRun], stored: &[StoredPartition]) -> bool {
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

    /// Builds the group for `runs`. `stored` is sorted by number. Returns the group and its start position.
    pub(super) fn assemble(
        &mut self,
        runs: &[StagedRun],
        stored: &[StoredPartition],
        durable_lsn: u64,
    ) -> (&[u8], u64) {
        let (first, last) = (&runs[0], &runs[runs.len() - 1]);
        let start_lsn = self.unwritten_from.unwrap_or(first.start_lsn);
        self.payload.clear();
        let mut pending = None;
        if start_lsn < first.start_lsn {
            pending = Some(Pending { head: anonymous(), bytes: first.start_lsn - start_lsn });
        }
        for run in runs {
            let payload = run.payload();
            for entry in EntryWalk::new(payload) {
                let entry = entry.expect("staged entries are whole");
                let bytes = &payload[entry.start..entry.end];
                let reference = (entry.head.kind == EntryKind::Append)
                    .then(|| find(stored, entry.head.number))
                    .flatten();
                let Some(reference) = reference else {
                    self.close(&mut pending);
                    self.payload.extend_from_slice(bytes);
                    continue;
                };
                let head = stored_head(&entry.head, reference, &bytes[HEAD_BYTES..]);
                match &mut pending {
                    Some(open) if open.head.number == head.number => {
                        open.head.extra = head.extra;
                        open.bytes += bytes.len() as u64;
                    }
                    _ => {
                        self.close(&mut pending);
                        pending = Some(Pending { head, bytes: bytes.len() as u64 });
                    }
                }
            }
        }
        self.close(&mut pending);
        let elsewhere = last.end_lsn - start_lsn - self.payload.len() as u64;
        let length = (HEADER_BYTES + self.payload.len()).next_multiple_of(self.boundary);
        let header = GroupHeader {
            start_lsn,
            durable_lsn: durable_lsn.min(start_lsn),
            payload_bytes: u32::try_from(self.payload.len()).expect("a group fits a file"),
            padded_bytes: u32::try_from(length).expect("a group fits a file"),
            elsewhere_bytes: u32::try_from(elsewhere).expect("a group is written often enough"),
        };
        (self.finish(&header, length), start_lsn)
    }

    /// The built group was written.
    pub(super) fn written(&mut self) {
        self.unwritten_from = None;
        if self.group.len() > KEPT_BYTES_MAX {
            self.group = AlignedBuffer::zeroed(self.boundary);
            self.payload = Vec::new();
        }
    }

    fn close(&mut self, pending: &mut Option<Pending>) {
        let Some(Pending { head, bytes }) = pending.take() else { return };
        let elsewhere = bytes - STORED_BYTES as u64;
        let mut encoded = [0; STORED_BYTES];
        head.encode(STORED_BYTES - HEAD_BYTES, &mut encoded);
        encoded[HEAD_BYTES..].copy_from_slice(&elsewhere.to_be_bytes());
        self.payload.extend_from_slice(&encoded);
    }

    fn finish(&mut self, header: &GroupHeader, length: usize) -> &[u8] {
        if self.group.len() < length {
            self.group = AlignedBuffer::zeroed(length);
        }
        let mut checksum = Checksum::default();
        checksum.update(&self.payload);
        let end = HEADER_BYTES + self.payload.len();
        self.group[..HEADER_BYTES].copy_from_slice(&header.encode(&self.session, checksum));
        self.group[HEADER_BYTES..end].copy_from_slice(&self.payload);
        self.group[end..length].fill(0);
        &self.group[..length]
    }
}

fn find(stored: &[StoredPartition], number: u64) -> Option<Reference> {
    let at = stored.binary_search_by_key(&number, |partition| partition.number).ok()?;
    Some(stored[at].reference)
}

/// The head of an entry for partitions to which the log already refers.
fn anonymous() -> EntryHead {
    EntryHead { kind: EntryKind::Stored, number: 0, offset: 0, extra: 0 }
}

fn stored_head(append: &EntryHead, reference: Reference, records: &[u8]) -> EntryHead {
    let extra = match reference {
        Reference::Exact => end_offset(records).expect("staged batches are whole"),
        Reference::OpenEnd => OPEN_END,
        Reference::Known | Reference::KnownOnce => return anonymous(),
    };
    EntryHead { kind: EntryKind::Stored, extra, ..*append }
}

/// The offset after the last of these batches. `None` if they are malformed.
pub(crate) fn end_offset(records: &[u8]) -> Option<i64> {
    let (mut at, mut end) = (0, None);
    while at < records.len() {
        let header = BatchHeader::parse(&records[at..]).ok()?;
        at += header.size_in_bytes();
        end = Some(header.next_offset());
    }
    end
}
