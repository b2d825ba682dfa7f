//! The table's state in one partition, and its reaction to the batches that the cursor hands out. It does no I/O.

use std::ops::Range;

use ottla_client::TopicPartition;
use ottla_client::cursor::{
    CursorOptions, FetchedBatch, FetchedBatches, Fingerprint, LogPosition, PartitionCursor,
    UNPACKED_BYTES_MAX,
};
use ottla_client::partition_reader::{LogEnds, PartitionReader};
use ottla_iceberg::pending::PendingRecords;
use ottla_iceberg::position::{PartitionPosition, TopicPosition};
use ottla_protocol::Uuid;
use ottla_protocol::records::{BatchError, RecordFingerprint, RecordRef, legacy, records};

pub(crate) struct TablePartition {
    pub(crate) reader: PartitionReader,
    pub(crate) leader: i32,
    /// The leader has answered the last poll, and no fetch has failed since.
    pub(crate) is_available: bool,
    pub(crate) last_stable_offset: i64,
    pub(crate) high_watermark: i64,
    /// The first high watermark that was seen.
    pub(crate) target: Option<i64>,
    /// Since when an open transaction has kept the last stable offset where it is.
    pub(crate) held_since_ms: Option<i64>,
    pub(crate) was_ever_verified: bool,
    /// The timestamp of the last record that was read.
    pub(crate) timestamp: i64,
    /// Whether it has had a gap of the kind [`GapKind::BarelyLate`].
    pub(crate) was_barely_late: bool,
}

/// Decides whether offsets without a record are a loss.
#[derive(Clone, Copy)]
pub(crate) struct GapRule {
    /// `delete.retention.ms`, if the topic is compacted.
    pub(crate) tombstone_life_ms: Option<i64>,
    /// The time since the reader was last caught up.
    pub(crate) behind_ms: i64,
}

enum GapKind {
    Harmless,
    Loss,
    /// Compaction has removed the records, and the pause was long enough for a tombstone to expire.
    PossibleLoss,
    /// The pause was only a little too long, as that of a nightly run is with the default `delete.retention.ms` of a day. A tombstone
    /// expires that long after the cleaner has first seen it, so it must have been cleaned right at the start of the pause.
    BarelyLate,
}

/// Takes one partition's part of a response.
pub(crate) struct BatchReader<'a> {
    pub(crate) index: usize,
    pub(crate) partition: &'a mut TablePartition,
    pub(crate) topic: &'a mut TopicPosition,
    pub(crate) pending: &'a mut PendingRecords,
    pub(crate) gaps: GapRule,
}

impl TablePartition {
    pub(crate) fn new(
        partition: TopicPartition,
        topic_id: Uuid,
        stored: &PartitionPosition,
    ) -> TablePartition {
        let mut position = LogPosition::with_epoch(stored.offset, stored.epoch);
        position.last_record = stored
            .last_record
            .map(|(offset, print)| (offset, Fingerprint::Record(RecordFingerprint(print))));
        let cursor = PartitionCursor::new(position, CURSOR_OPTIONS);
        TablePartition {
            reader: PartitionReader::new(partition, topic_id, -1, cursor),
            leader: -1,
            is_available: false,
            last_stable_offset: 0,
            high_watermark: 0,
            target: None,
            held_since_ms: None,
            was_ever_verified: false,
            timestamp: 0,
            was_barely_late: false,
        }
    }

    pub(crate) fn needs_fetch(&self) -> bool {
        self.is_available
            && (self.reader.cursor.position().offset < self.last_stable_offset
                || !self.reader.cursor.is_verified())
    }

    /// Takes the ends of the log from a leader that has accepted the position.
    pub(crate) fn note_ends(&mut self, ends: LogEnds, now_ms: i64) {
        if ends.last_stable_offset != self.last_stable_offset {
            self.held_since_ms = None;
        }
        if ends.last_stable_offset < ends.high_watermark {
            self.held_since_ms.get_or_insert(now_ms);
        }
        self.last_stable_offset = ends.last_stable_offset;
        self.high_watermark = ends.high_watermark;
        self.target.get_or_insert(ends.high_watermark);
    }

    /// Whether the comparison with the leader's log is still open, or has failed.
    pub(crate) fn is_in_doubt(&self) -> bool {
        !self.reader.cursor.is_verified() && (self.is_available || self.reader.cursor.is_doubted())
    }
}

impl GapRule {
    /// Compaction may remove a replaced value at any time, and the current state stays right. But a removed tombstone would leave
    /// its key alive in the table. Without compaction, a gap is a loss unless the topic may have had it before the table began.
    fn kind_of(self, gap: &Range<i64>, first_end: i64) -> GapKind {
        /// With a tiny `delete.retention.ms`, the first copy would otherwise report each old gap.
        const FIRST_COPY_MS: i64 = 60_000;
        let is_new = gap.end > first_end;
        let Some(life_ms) = self.tombstone_life_ms else {
            return if is_new { GapKind::Loss } else { GapKind::Harmless };
        };
        if self.behind_ms <= life_ms || !is_new && self.behind_ms <= FIRST_COPY_MS {
            GapKind::Harmless
        } else if self.behind_ms - life_ms <= life_ms / 10 {
            GapKind::BarelyLate
        } else {
            GapKind::PossibleLoss
        }
    }
}

impl BatchReader<'_> {
    /// Takes whole batches, until the pending records have `bytes_max`.
    pub(crate) fn take(
        &mut self,
        mut batches: FetchedBatches,
        bytes_max: usize,
    ) -> Result<(), BatchError> {
        let mut position = *self.partition.reader.cursor.position();
        let mut taken = Ok(());
        while taken.is_ok()
            && self.pending.memory_bytes() < bytes_max
            && let Some(batch) = batches.next()
        {
            taken = batch.and_then(|batch| self.take_batch(batch, &mut position));
            self.partition.reader.cursor.advance_to(position);
        }
        let stored = &mut self.topic.partitions[self.index];
        assert_eq!(
            stored.offset, position.offset,
            "the rows and the position of a table are committed together"
        );
        stored.epoch = position.epoch;
        stored.last_record = match position.last_record {
            Some((offset, Fingerprint::Record(print))) => Some((offset, print.0)),
            _ => None,
        };
        taken
    }

    fn take_batch(
        &mut self,
        batch: FetchedBatch,
        position: &mut LogPosition,
    ) -> Result<(), BatchError> {
        match batch {
            FetchedBatch::Legacy(bytes) => {
                for message in legacy::messages(&bytes, UNPACKED_BYTES_MAX)? {
                    let legacy::LegacyMessage { offset, timestamp, key, value, .. } = &message;
                    let record =
                        RecordRef::of_legacy(*offset, *timestamp, key.as_deref(), value.as_deref());
                    self.take_record(&record, true, true, position);
                    position.advance_past_legacy(*offset);
                }
            }
            FetchedBatch::Batch { header, bytes, is_committed } => {
                let mut all = records(&header, &bytes, UNPACKED_BYTES_MAX)?;
                let mut left = header.records_count;
                while let Some(record) = all.next_ref().transpose()? {
                    left -= 1;
                    self.take_record(&record, is_committed, left == 0, position);
                    position.advance(&header, record.offset.saturating_add(1));
                }
                self.skip_to(header.next_offset());
                position.advance(&header, header.next_offset());
            }
        }
        Ok(())
    }

    fn take_record(
        &mut self,
        record: &RecordRef<'_>,
        is_committed: bool,
        ends_batch: bool,
        position: &mut LogPosition,
    ) {
        if record.offset < position.offset {
            return;
        }
        self.skip_to(record.offset);
        if is_committed {
            self.pending.push(self.index as i32, record);
        }
        self.topic.partitions[self.index].offset = record.offset.saturating_add(1);
        if ends_batch {
            position.last_record = Some((record.offset, Fingerprint::Record(record.fingerprint())));
            self.partition.timestamp = record.timestamp;
        }
    }

    /// Moves past offsets that have no record.
    fn skip_to(&mut self, end: i64) {
        let position = &mut self.topic.partitions[self.index];
        if end > position.offset {
            let gap = std::mem::replace(&mut position.offset, end)..end;
            match self.gaps.kind_of(&gap, position.first_end) {
                GapKind::Harmless => {}
                GapKind::Loss => self.topic.add_loss(self.index as i32, gap),
                GapKind::PossibleLoss => self.topic.possibly_lost_offsets += gap.end - gap.start,
                GapKind::BarelyLate => self.partition.was_barely_late = true,
            }
        }
    }
}

/// A table stops only if the cluster contradicts it for a while.
const CURSOR_OPTIONS: CursorOptions =
    CursorOptions { compares_time: false, doubt_ms: 3_000, old_leader_doubt_ms: 30_000 };
