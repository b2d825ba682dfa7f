//! Writes a segment that will replace older ones, under the temporary names of the cleaner.

use std::sync::Arc;

use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_plant::{Plant, planted};
use ottla_protocol::records::BatchHeader;

use crate::config::LogConfig;
use crate::error::DiskError;
use crate::partition::{PartitionLog, Replacement, ReplacementStage};
use crate::read::index::{AbortedTransaction, TxnIndex};
use crate::segment::Segment;
use crate::segment::names::SegmentFileKind;
use crate::write::checkpoint::SegmentRecord;

pub(crate) struct SegmentWriter<E: Env> {
    log: Arc<PartitionLog<E>>,
    config: Arc<LogConfig>,
    old: Vec<SegmentRecord>,
    file: <E::Disk as Disk>::File,
    record: SegmentRecord,
    segment: Segment,
    /// The aborted transactions whose marker is in the segment.
    pub(crate) aborted: Vec<AbortedTransaction>,
    /// Batches that are not written to the file yet.
    pending: Vec<u8>,
}

/// Batches are written and synced in pieces of this size, so that no large sync delays the write-ahead log.
const PIECE_BYTES: usize = 1 << 20;
/// The operation name in errors of these syncs. It differs from `SYNC`, whose failure takes the directory offline, because a failed
/// sync of a new file loses no record.
const SYNC_NEW: &str = "complete";

impl<E: Env> SegmentWriter<E> {
    /// Begins the segment that replaces `old`, which follow each other in the log.
    pub(crate) fn create(
        log: &Arc<PartitionLog<E>>,
        old: Vec<SegmentRecord>,
        config: Arc<LogConfig>,
    ) -> Result<SegmentWriter<E>, DiskError> {
        let first = old[0];
        let last = old[old.len() - 1];
        let empty = SegmentRecord::empty(first.base_offset, first.created_ms);
        Ok(SegmentWriter {
            file: create(log, first.base_offset, SegmentFileKind::Log)?,
            log: Arc::clone(log),
            config,
            old,
            record: SegmentRecord { modified_ms: last.modified_ms, is_swap: true, ..empty },
            segment: Segment::new(first.base_offset, first.created_ms, 0),
            aborted: Vec::new(),
            pending: Vec::new(),
        })
    }

    pub(crate) fn base_offset(&self) -> i64 {
        self.record.base_offset
    }

    pub(crate) fn size(&self) -> u64 {
        self.record.size
    }

    /// The bytes that are not on the disk yet.
    pub(crate) fn pending_bytes(&self) -> u64 {
        self.pending.len() as u64
    }

    /// Adds a whole batch.
    pub(crate) fn push(&mut self, batch: &[u8]) -> Result<(), DiskError> {
        let header = BatchHeader::parse(batch).expect("the caller has checked the batch");
        self.segment.append(&header, &self.config);
        self.record.note(header.last_offset(), header.max_timestamp, batch.len());
        self.pending.extend_from_slice(batch);
        if self.pending.len() >= PIECE_BYTES { self.write_pending() } else { Ok(()) }
    }

    /// Writes and syncs the remaining batches and the indexes. Returns the size of the indexes.
    pub(crate) fn complete(&mut self) -> Result<u64, DiskError> {
        let base_offset = self.record.base_offset;
        self.write_pending()?;
        let (_, mut indexes) = self.segment.clone().seal(self.record.modified_ms);
        let mut aborted = TxnIndex::new();
        self.aborted.iter().for_each(|one| aborted.append(*one));
        indexes.txn = aborted.encode();
        // If the old segment has a transaction index, it must be replaced even if the new one is empty.
        let has_txn_index = !indexes.txn.is_empty() || self.log.has_txn_index(base_offset)?;
        let mut bytes = 0;
        let files = [
            (SegmentFileKind::Index, &indexes.offset, true),
            (SegmentFileKind::TimeIndex, &indexes.time, true),
            (SegmentFileKind::TxnIndex, &indexes.txn, has_txn_index),
        ];
        for (kind, content, _) in files.into_iter().filter(|(.., is_needed)| *is_needed) {
            let file = create(&self.log, base_offset, kind)?;
            let path = self.log.cleaned_path(base_offset, kind);
            file.write_all_at(content, 0).map_err(DiskError::at("write", &path))?;
            file.sync_data().map_err(DiskError::at(SYNC_NEW, &path))?;
            bytes += content.len() as u64;
        }
        Ok(bytes)
    }

    /// Turns the finished segment into a replacement for the old ones. `end` is the base offset of the segment after it.
    pub(crate) fn into_replacement(self, end: i64) -> Replacement {
        let SegmentWriter { old, record: new, aborted, .. } = self;
        Replacement { old, new, end, aborted, cleaned_end: None, stage: ReplacementStage::Written }
    }

    fn write_pending(&mut self) -> Result<(), DiskError> {
        let path = self.log.cleaned_path(self.record.base_offset, SegmentFileKind::Log);
        let mut position = self.record.size - self.pending_bytes();
        let scheduler = &self.log.volume().wal.scheduler;
        let now = self.log.env().now();
        // A sync takes several round trips, so these pieces are larger than those of a read.
        let piece_bytes = scheduler.piece_bytes(now).map_or(usize::MAX, |bytes| 2 * bytes as usize);
        let mut rest = &self.pending[..];
        // The file of an empty segment is synced too.
        for pieces_left in (1..=(rest.len() / piece_bytes).max(1)).rev() {
            let piece;
            (piece, rest) = rest.split_at(rest.len() / pieces_left);
            self.file.write_all_at(piece, position).map_err(DiskError::at("write", &path))?;
            position += piece.len() as u64;
            if !planted(Plant::CleanedNotSynced) {
                let synced = scheduler.run(now, piece.len() as u64, || self.file.sync_data());
                synced.map_err(DiskError::at(SYNC_NEW, &path))?;
            }
        }
        self.pending.clear();
        Ok(())
    }
}

fn create<E: Env>(
    log: &PartitionLog<E>,
    base_offset: i64,
    kind: SegmentFileKind,
) -> Result<<E::Disk as Disk>::File, DiskError> {
    let path = log.cleaned_path(base_offset, kind);
    let options = OpenOptions { truncate: true, ..OpenOptions::read_write_create() };
    log.env().disk().open(&path, &options).map_err(DiskError::at("create", &path))
}
