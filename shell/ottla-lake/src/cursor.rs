//! Takes the fetched batches of one partition. It does no I/O.
//!
//! After a restore or an unclean election, other records may have the offsets that the table has copied (ADR 63). So after each new
//! connection or leader epoch, the next fetch begins at the last record that was read, and compares its fingerprint.

use std::ops::Range;

use ottla_client::copying::committed::{AbortFilter, UNPACKED_BYTES_MAX, next_entry};
use ottla_env::MonoTime;
use ottla_iceberg::pending::PendingRecords;
use ottla_iceberg::position::{PartitionPosition, TopicPosition};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::records::{BatchError, BatchHeader, RecordRef, legacy, records};

use crate::fetcher::LeaderSession;

#[derive(Default)]
pub(crate) struct PartitionCursor {
    /// The leader has accepted the position in the last poll, and no fetch has failed since.
    pub(crate) is_available: bool,
    pub(crate) last_stable_offset: i64,
    pub(crate) high_watermark: i64,
    /// The first high watermark that was seen.
    pub(crate) target: Option<i64>,
    /// Since when an open transaction has kept the last stable offset where it is.
    pub(crate) held_since_ms: Option<i64>,
    pub(crate) session: Option<LeaderSession>,
    /// In this session, the log is known to have the last record that was read.
    pub(crate) is_verified: bool,
    pub(crate) was_ever_verified: bool,
    /// The timestamp of the last record that was read.
    pub(crate) timestamp: i64,
    /// Since when the leader has rejected the position.
    pub(crate) rejected_since: Option<MonoTime>,
    /// In a compacted topic, the offset from which the leader's epochs differ from the table's.
    ///
    /// A replica that was copied after a compaction knows only the epochs of the batches that were left. So this proves no truncation,
    /// unless the leader has a record between this offset and the position. Otherwise a move of replicas would stop a healthy table.
    pub(crate) diverges_at: Option<i64>,
}

/// Decides whether offsets without a record are a loss.
#[derive(Clone, Copy)]
pub(crate) struct GapRule {
    /// `delete.retention.ms`, if the topic is compacted.
    pub(crate) tombstone_life_ms: Option<i64>,
    /// The time since the reader was last caught up.
    pub(crate) behind_ms: i64,
}

pub(crate) enum ReadFault {
    Damaged(BatchError),
    /// The log has another record at this offset than the table has read.
    OtherRecord(i64),
}

/// Takes one partition's part of a response.
pub(crate) struct BatchReader<'a> {
    pub(crate) index: usize,
    pub(crate) cursor: &'a mut PartitionCursor,
    pub(crate) topic: &'a mut TopicPosition,
    pub(crate) pending: &'a mut PendingRecords,
    pub(crate) gaps: GapRule,
    /// It only compares the first batch, and takes no record.
    pub(crate) only_compares: bool,
}

impl PartitionCursor {
    pub(crate) fn needs_fetch(&self, position: &PartitionPosition) -> bool {
        self.is_available && (position.offset < self.last_stable_offset || !self.is_verified)
    }

    pub(crate) fn fetch_offset(&self, position: &PartitionPosition) -> i64 {
        match position.last_record {
            Some((offset, _)) if !self.is_verified => {
                offset.min(self.diverges_at.unwrap_or(offset))
            }
            _ => position.offset,
        }
    }

    pub(crate) fn accept_poll(
        &mut self,
        position: &PartitionPosition,
        answer: &PartitionData,
        session: LeaderSession,
        now_ms: i64,
    ) {
        if self.session.replace(session) != self.session {
            self.is_verified = false;
            self.diverges_at = None;
        }
        self.diverges_at = self.diverges_at.map(|offset| offset.max(answer.log_start_offset));
        if answer.last_stable_offset != self.last_stable_offset {
            self.held_since_ms = None;
        }
        if answer.last_stable_offset < answer.high_watermark {
            self.held_since_ms.get_or_insert(now_ms);
        }
        self.is_available = true;
        self.rejected_since = None;
        self.last_stable_offset = answer.last_stable_offset;
        self.high_watermark = answer.high_watermark;
        self.target.get_or_insert(answer.high_watermark);
        if position.last_record.is_none_or(|(offset, _)| offset < answer.log_start_offset) {
            self.set_verified();
        }
    }

    /// Whether the comparison with the leader's log is still open, or has failed.
    pub(crate) fn is_in_doubt(&self) -> bool {
        !self.is_verified
            && (self.is_available || self.rejected_since.is_some() || self.diverges_at.is_some())
    }

    pub(crate) fn set_unavailable(&mut self) {
        self.is_available = false;
        self.diverges_at = None;
        self.is_verified = false;
    }

    pub(crate) fn set_verified(&mut self) {
        self.is_verified = true;
        self.was_ever_verified = true;
    }
}

impl GapRule {
    /// Compaction may remove a replaced value at any time, and the current state stays right. But a removed tombstone would leave
    /// its key alive in the table. Without compaction, a gap is a loss unless the topic may have had it before the table began.
    fn is_loss(self, gap: &Range<i64>, first_end: i64) -> bool {
        /// With a tiny `delete.retention.ms`, the first copy would otherwise report each old gap.
        const FIRST_COPY_MS: i64 = 60_000;
        let is_new = gap.end > first_end;
        self.tombstone_life_ms.map_or(is_new, |life_ms| {
            self.behind_ms > life_ms && (is_new || self.behind_ms > FIRST_COPY_MS)
        })
    }
}

impl BatchReader<'_> {
    /// Takes whole batches, until the pending records have `bytes_max`.
    pub(crate) fn take(
        &mut self,
        answer: &PartitionData,
        bytes_max: usize,
    ) -> Result<(), ReadFault> {
        let mut aborts = AbortFilter::new(answer);
        let mut rest = answer.records.clone().unwrap_or_default();
        while self.pending.memory_bytes() < bytes_max
            && let Some(entry) = next_entry(&mut rest)?
        {
            if legacy::is_legacy(&entry) {
                for message in legacy::messages(&entry, UNPACKED_BYTES_MAX)? {
                    let record = RecordRef::of_legacy(
                        message.offset,
                        message.timestamp,
                        message.key.as_deref(),
                        message.value.as_deref(),
                    );
                    self.take_record(&record, true, true)?;
                }
            } else {
                let header = BatchHeader::parse(&entry)?;
                header.verify_crc(&entry)?;
                let is_committed = aborts.is_committed_data(&header, &entry)?;
                let mut all = records(&header, &entry, UNPACKED_BYTES_MAX)?;
                let mut left = header.records_count;
                while let Some(record) = all.next_ref() {
                    left -= 1;
                    self.take_record(&record?, is_committed, left == 0)?;
                }
                self.skip_to(header.next_offset());
                let position = &mut self.topic.partitions[self.index];
                if position.offset == header.next_offset() && !self.only_compares {
                    self.cursor.diverges_at = None;
                    position.epoch = header.partition_leader_epoch;
                }
            }
            self.cursor.set_verified();
            if self.only_compares {
                break;
            }
        }
        Ok(())
    }

    fn take_record(
        &mut self,
        record: &RecordRef<'_>,
        is_committed: bool,
        ends_batch: bool,
    ) -> Result<(), ReadFault> {
        let position = &self.topic.partitions[self.index];
        if record.offset < position.offset {
            let differs = self.cursor.diverges_at.is_some_and(|offset| record.offset >= offset)
                || position.last_record.is_some_and(|(offset, fingerprint)| {
                    offset == record.offset && fingerprint != record.fingerprint().0
                });
            return if differs { Err(ReadFault::OtherRecord(record.offset)) } else { Ok(()) };
        }
        if self.only_compares {
            return Ok(());
        }
        self.skip_to(record.offset);
        if is_committed {
            self.pending.push(self.index as i32, record);
        }
        let position = &mut self.topic.partitions[self.index];
        position.offset = record.offset.saturating_add(1);
        if ends_batch {
            position.last_record = Some((record.offset, record.fingerprint().0));
            self.cursor.timestamp = record.timestamp;
        }
        Ok(())
    }

    /// Moves past offsets that have no record.
    fn skip_to(&mut self, end: i64) {
        let position = &mut self.topic.partitions[self.index];
        if end > position.offset && !self.only_compares {
            let gap = std::mem::replace(&mut position.offset, end)..end;
            if self.gaps.is_loss(&gap, position.first_end) {
                self.topic.add_loss(self.index as i32, gap);
            }
        }
    }
}

impl From<BatchError> for ReadFault {
    fn from(error: BatchError) -> ReadFault {
        ReadFault::Damaged(error)
    }
}
