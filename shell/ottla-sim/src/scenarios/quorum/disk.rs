//! A replica's disk: the election state, the log and one snapshot. Unsynced entries may be lost in a crash.

use bytes::Bytes;
use ottla_judge::watch::LogEntry;
use ottla_raft::message::MetadataBatch;
use ottla_raft::{ElectionState, LogView, OffsetAndEpoch};

#[derive(Debug, Clone, Default)]
pub(super) struct VoterDisk {
    pub(super) election: ElectionState,
    /// Replaces the log below `start`.
    snapshot: Option<(OffsetAndEpoch, Vec<LogEntry>)>,
    /// A snapshot that is being downloaded.
    copy: Vec<u8>,
    pub(super) start: i64,
    entries: Vec<LogEntry>,
    /// All entries below this offset are on stable storage.
    pub(super) synced: i64,
}

/// Size of an entry in a batch.
const VALUE_BYTES: usize = 8;
/// Size of an entry in a snapshot.
const ENTRY_BYTES: usize = 16;

impl VoterDisk {
    pub(super) fn end(&self) -> i64 {
        self.start + self.entries.len() as i64
    }

    fn index(&self, offset: i64) -> usize {
        usize::try_from(offset - self.start).expect("within the log")
    }

    pub(super) fn epoch_before(&self, end: i64) -> i32 {
        if end > self.start {
            return self.entries[self.index(end) - 1].epoch;
        }
        self.snapshot.as_ref().map_or(0, |(at, _)| at.epoch)
    }

    pub(super) fn append(&mut self, base: i64, entries: &[LogEntry]) {
        assert_eq!(base, self.end(), "appends begin at the end of the log");
        self.entries.extend_from_slice(entries);
    }

    pub(super) fn truncate(&mut self, to: i64) {
        self.entries.truncate(self.index(to));
        self.synced = self.synced.min(to);
    }

    /// Cuts the power: `survives` unsynced entries remain.
    pub(super) fn crash(&mut self, survives: i64) {
        let kept = (self.synced + survives).clamp(self.synced, self.end());
        self.truncate(kept);
        self.synced = kept;
        self.copy.clear();
    }

    /// All entries from offset 0 to the end of the log.
    pub(super) fn history(&self) -> Vec<LogEntry> {
        let mut all = self.snapshot.as_ref().map_or(Vec::new(), |(_, entries)| entries.clone());
        all.truncate(usize::try_from(self.start).unwrap_or(0));
        all.extend_from_slice(&self.entries);
        all
    }

    /// The entries of `from..to`, also from the snapshot.
    pub(super) fn range(&self, from: i64, to: i64) -> Vec<LogEntry> {
        let at = |offset: i64| {
            if offset >= self.start {
                return self.entries.get(self.index(offset)).copied();
            }
            let (_, entries) = self.snapshot.as_ref()?;
            entries.get(usize::try_from(offset).ok()?).copied()
        };
        (from..to).map_while(at).collect()
    }

    pub(super) fn view(&self) -> LogView {
        let snapshot = self.snapshot.as_ref().map(|(at, _)| *at);
        let mut view = LogView {
            start: self.start,
            end: self.start,
            durable: self.start,
            epochs: Vec::new(),
            earliest_snapshot: snapshot,
            latest_snapshot: snapshot,
        };
        for entry in &self.entries {
            view.append(entry.epoch, 1);
        }
        view.durable = self.synced;
        view
    }

    /// Complete batches from `offset` on, one per epoch, with at most `limit` entries.
    pub(super) fn read(&self, offset: i64, limit: usize) -> Vec<MetadataBatch> {
        let entries = self.entries[self.index(offset)..].iter().take(limit);
        let mut batches: Vec<(i64, i32, Vec<u8>)> = Vec::new();
        for (at, entry) in (offset..).zip(entries) {
            let bytes = entry.value.to_be_bytes();
            match batches.last_mut().filter(|(_, epoch, _)| *epoch == entry.epoch) {
                Some((.., all)) => all.extend_from_slice(&bytes),
                None => batches.push((at, entry.epoch, bytes.to_vec())),
            }
        }
        let batch = |(base_offset, epoch, bytes): (i64, i32, Vec<u8>)| MetadataBatch {
            base_offset,
            last_offset: base_offset + (bytes.len() / VALUE_BYTES) as i64 - 1,
            epoch,
            voters: None,
            bytes: bytes.into(),
        };
        batches.into_iter().map(batch).collect()
    }

    /// Appends a batch that another replica sent.
    pub(super) fn take(&mut self, batch: &MetadataBatch) {
        let values =
            batch.bytes.as_chunks::<VALUE_BYTES>().0.iter().copied().map(u64::from_be_bytes);
        let entries: Vec<LogEntry> =
            values.map(|value| LogEntry { epoch: batch.epoch, value }).collect();
        self.append(batch.base_offset, &entries);
    }

    /// Takes a snapshot of everything below `end`, and deletes that part of the log.
    pub(super) fn take_snapshot(&mut self, end: i64) -> OffsetAndEpoch {
        let at = OffsetAndEpoch::new(end, self.epoch_before(end));
        let mut all = self.history();
        all.truncate(usize::try_from(end).unwrap_or(0));
        self.entries.drain(..self.index(end));
        self.start = end;
        self.synced = self.synced.max(end);
        self.snapshot = Some((at, all));
        at
    }

    /// A part of the snapshot, and the size of the whole snapshot.
    pub(super) fn snapshot_piece(&self, position: i64, most: usize) -> (i64, Bytes) {
        let entries = self.snapshot.as_ref().map_or(&[][..], |(_, entries)| entries);
        let bytes = |entry: &LogEntry| {
            [u64::from(entry.epoch.unsigned_abs()), entry.value].map(u64::to_be_bytes).concat()
        };
        let whole: Vec<u8> = entries.iter().flat_map(bytes).collect();
        let from = usize::try_from(position).unwrap_or(0).min(whole.len());
        let to = whole.len().min(from + most);
        (whole.len() as i64, Bytes::copy_from_slice(&whole[from..to]))
    }

    pub(super) fn write_copy(&mut self, position: i64, bytes: &[u8]) {
        self.copy.truncate(usize::try_from(position).unwrap_or(0));
        self.copy.extend_from_slice(bytes);
    }

    /// Replaces the log with the downloaded snapshot.
    pub(super) fn install(&mut self, at: OffsetAndEpoch) {
        let word = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().expect("eight bytes"));
        let entry = |bytes: &[u8; ENTRY_BYTES]| LogEntry {
            epoch: word(&bytes[..8]) as i32,
            value: word(&bytes[8..]),
        };
        let entries = std::mem::take(&mut self.copy).as_chunks().0.iter().map(entry).collect();
        self.snapshot = Some((at, entries));
        self.entries.clear();
        self.start = at.offset;
        self.synced = at.offset;
    }
}
