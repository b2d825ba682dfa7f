//! Reads one log that Kafka wrote. It trusts Kafka's indexes, snapshots and epoch file for the segments that Kafka had flushed, and
//! reads the others batch by batch, as Kafka's own recovery does.

use bytes::Bytes;
use ottla_env::Disk;
use ottla_protocol::records::BatchHeader;

use super::folder::DiskFolder;
use super::segments::{self, FoundSegment};
use crate::epochs::EpochCache;
use crate::error::{Corruption, DiskError};
use crate::fault::OpenError;
use crate::kafka_dir::{LEADER_EPOCH_CHECKPOINT, epoch_checkpoint};
use crate::producers::is_filler_batch;
use crate::producers::{Producers, end_marker};
use crate::read::index::TxnIndex;
use crate::segment::names::{FileStage, SegmentFileKind, name};
use crate::write::checkpoint::SegmentRecord;

/// The state of a log.
#[derive(Default)]
pub(super) struct KafkaLog {
    pub(super) segments: Vec<SegmentRecord>,
    pub(super) log_end: i64,
    pub(super) epochs: EpochCache,
    pub(super) producers: Producers,
    pub(super) aborted: TxnIndex,
    /// Below this offset, leader epochs and aborted transactions come from Kafka's files instead of from the batches.
    trusted_end: i64,
    /// Below this offset, the producer state comes from a snapshot. At most `trusted_end`.
    snapshot_end: i64,
    /// The offset after the last batch that was read.
    scanned_end: i64,
    /// An empty segment or skipped offsets within a segment have shown that the log is compacted. Until then, skipped offsets
    /// between two segments mean a missing file, which an operator may put back.
    is_compacted: bool,
}

/// How much of a log Kafka had flushed to the disk. `i64::MAX` stands for all of it.
#[derive(Debug, Clone, Copy)]
pub(super) struct FlushedPart {
    /// The indexes of segments that end at or below this offset are flushed.
    pub(super) indexes: i64,
    /// The records below this offset are flushed, so damage there cannot be a torn write.
    pub(super) records: i64,
    /// It is unknown how the node stopped, so the records after damage in the last segment may have been acknowledged.
    pub(super) is_guess: bool,
}

impl KafkaLog {
    /// Reads the segments with these base offsets. Afterwards all files are valid and durable.
    pub(super) fn read<D: Disk>(
        folder: &DiskFolder<'_, D>,
        bases: &[i64],
        flushed: FlushedPart,
    ) -> Result<KafkaLog, OpenError> {
        let mut log = KafkaLog::default();
        let trusted = log.read_small_files(folder, bases, flushed)?;
        for (index, base_offset) in bases.iter().copied().enumerate() {
            if base_offset < log.log_end {
                // The segments overlap. This one may only be a placeholder (gap filler) that recovery wrote for a missing file,
                // which is now back. If so, drop the placeholder and read the log again.
                if segments::is_gap_filler(folder, base_offset)? {
                    folder.remove_where(|file| file.base_offset == base_offset)?;
                    let others = [&bases[..index], &bases[index + 1..]].concat();
                    return KafkaLog::read(folder, &others, flushed);
                }
                let what = format!("the segment {base_offset} overlaps the one before it");
                return Err(OpenError::Corrupt { path: folder.path().to_path_buf(), what });
            }
            if let Some(found) =
                trusted.get(index).filter(|one| one.next_offset <= log.snapshot_end)
            {
                log.push(found);
                continue;
            }
            if !log.is_compacted {
                log.scanned_end = base_offset;
            }
            let mut unreadable = Ok(());
            let scanned = segments::scan(folder, base_offset, |header, batch| {
                if unreadable.is_ok() {
                    unreadable = log.apply(header, batch);
                }
            })?;
            log.is_compacted |= log.scanned_end == base_offset;
            let path = folder.path().join(name(base_offset, SegmentFileKind::Log));
            unreadable
                .map_err(|damage| OpenError::Corrupt { path: path.clone(), what: damage.what })?;
            log.push(&scanned.found);
            if log.log_end < flushed.records {
                scanned.check(folder)?;
            }
            if let Some(damage) = &scanned.damage {
                tracing::warn!(
                    path = %path.display(), %damage, log_end = log.log_end,
                    "cuts off the end of a log that Kafka had not flushed, as Kafka does after a crash"
                );
                // Move the later segments away before truncating. After the truncation, a retry would no longer see the damage, and
                // would keep them.
                folder.set_aside(base_offset, &bases[index + 1..], flushed.is_guess)?;
                folder.remove_where(|file| file.base_offset > base_offset)?;
            }
            scanned.save(folder)?;
            if scanned.damage.is_some() {
                break;
            }
        }
        let rebuilt = log.segments.get(trusted.len()..).unwrap_or_default();
        segments::save_aborted(folder, rebuilt, log.aborted.entries())?;
        folder.sync()?;
        Ok(log)
    }

    /// Reads the epochs, the indexes and the newest producer snapshot that can be trusted. Returns the segments that
    /// they describe.
    fn read_small_files<D: Disk>(
        &mut self,
        folder: &DiskFolder<'_, D>,
        bases: &[i64],
        flushed: FlushedPart,
    ) -> Result<Vec<FoundSegment>, OpenError> {
        let epochs = epoch_checkpoint::parse(&folder.text(LEADER_EPOCH_CHECKPOINT)?);
        // Do not trust the leader epoch file of a folder that an operator has moved or restored here. The file may come from a
        // backup, and lack the epochs of records that Ottla has written since.
        self.epochs =
            if flushed.is_guess { EpochCache::default() } else { epochs.unwrap_or_default() };
        let mut trusted = Vec::new();
        let ends = bases.iter().copied().skip(1).chain([i64::MAX]);
        for (base_offset, end) in bases.iter().copied().zip(ends) {
            self.trusted_end = base_offset;
            if end > flushed.indexes || self.epochs.latest().is_none() {
                break;
            }
            let bytes = folder.read(&name(base_offset, SegmentFileKind::TxnIndex))?;
            let aborted = TxnIndex::decode_checked(&bytes.unwrap_or_default(), base_offset);
            let (Ok(aborted), Some(found)) =
                (aborted, segments::read_summary(folder, base_offset)?)
            else {
                break;
            };
            aborted.entries().iter().for_each(|one| self.aborted.append(*one));
            self.trusted_end = found.next_offset;
            trusted.push(found);
        }
        self.epochs.truncate_from_end(self.trusted_end);
        self.aborted.truncate(self.trusted_end);
        self.read_snapshot(folder, bases.first().copied().unwrap_or(0))?;
        Ok(trusted)
    }

    fn read_snapshot<D: Disk>(
        &mut self,
        folder: &DiskFolder<'_, D>,
        first: i64,
    ) -> Result<(), DiskError> {
        let mut offsets = folder.offsets(SegmentFileKind::Snapshot, FileStage::Live)?;
        offsets.retain(|offset| (first..=self.trusted_end).contains(offset));
        for offset in offsets.into_iter().rev() {
            let bytes = folder.read(&name(offset, SegmentFileKind::Snapshot))?.unwrap_or_default();
            if let Ok(producers) = Producers::from_snapshot(bytes.into(), 0, -1) {
                (self.producers, self.snapshot_end) = (producers, offset);
                break;
            }
        }
        Ok(())
    }

    fn push(&mut self, found: &FoundSegment) {
        self.segments.push(found.record);
        self.log_end = found.next_offset;
    }

    fn apply(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<(), Corruption> {
        let before = std::mem::replace(&mut self.scanned_end, header.next_offset());
        if header.base_offset < self.snapshot_end {
            return Ok(());
        }
        let marker = end_marker(header, batch)?;
        let ended = self.producers.apply(header, marker);
        if header.base_offset < self.trusted_end {
            return Ok(());
        }
        let follows_hole = before < header.base_offset && !is_filler_batch(header, marker);
        self.is_compacted |= follows_hole;
        // If compaction has left a hole before this batch, its epoch begins where the hole begins, as it would on a follower.
        let start = if follows_hole { before.max(self.trusted_end) } else { header.base_offset };
        self.epochs.assign(header.partition_leader_epoch, start);
        if let Some(ended) = ended.filter(|ended| ended.aborted) {
            self.aborted.append(ended.into());
        }
        Ok(())
    }
}
