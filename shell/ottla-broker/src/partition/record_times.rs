//! Finds the timestamp of the next record that a consumer at some offset would get. Reads the disk.

use std::collections::BTreeMap;

use ottla_env::Env;
use ottla_protocol::records::{batches, records};

use super::hosted::HostedPartition;
use super::replica_context::PartitionKey;
use crate::log::ReadOptions;

/// Limit for the remembered timestamps of one generation.
const REMEMBERED_MAX: usize = 128 << 10;
/// Limit for the reads that find only transaction markers.
const READS_MAX: usize = 16;
const READ_BYTES: usize = 1024;
/// Limit for a decompressed batch.
const UNPACKED_BYTES_MAX: usize = 8 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordTime {
    /// Milliseconds since 1970. Negative if the record has no timestamp.
    At(i64),
    /// Only transaction markers follow, or nothing.
    NoRecord,
}

/// Remembers timestamps, so that a group that stands still costs one read.
#[derive(Default)]
pub(crate) struct RecordTimes {
    newer: RememberedTimes,
    older: RememberedTimes,
}

/// By partition, leader epoch and offset: an unclean election may give an offset to another record. The value has the
/// high watermark at the time of the read.
type RememberedTimes = BTreeMap<(PartitionKey, i32, i64), (RecordTime, i64)>;

impl RecordTimes {
    /// `None` if the log cannot be read, or the time is not remembered and `may_read` is false.
    pub(crate) fn find<E: Env>(
        &mut self,
        partition: &HostedPartition<E>,
        offset: i64,
        may_read: bool,
    ) -> Option<RecordTime> {
        let offsets = partition.log.offsets();
        let (from, end) = (offset.max(offsets.log_start), offsets.high_watermark);
        let key = ((partition.topic_id(), partition.index()), partition.leader_epoch(), from);
        let time = match self.newer.get(&key).copied().or_else(|| self.older.remove(&key)) {
            Some((time, then)) if time != RecordTime::NoRecord || then == end => time,
            _ if may_read => read(partition, from, end)?,
            _ => return None,
        };
        if self.newer.len() >= REMEMBERED_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key, (time, end));
        Some(time)
    }
}

fn read<E: Env>(partition: &HostedPartition<E>, mut from: i64, upper: i64) -> Option<RecordTime> {
    let options = ReadOptions { max_bytes: READ_BYTES, min_one_batch: true, upper };
    for _ in 0..READS_MAX {
        if from >= upper {
            return Some(RecordTime::NoRecord);
        }
        let slices = partition.log.read_blocking(from, &options).ok()?;
        let next = if slices.next_offset > from { slices.next_offset } else { upper };
        for batch in batches(&slices.into_bytes()) {
            let (header, batch) = batch.ok()?;
            if header.is_control() {
                continue;
            }
            let Ok(mut records) = records(&header, &batch, UNPACKED_BYTES_MAX) else {
                return Some(RecordTime::At(header.max_timestamp));
            };
            while let Some(Ok(record)) = records.next_ref() {
                if record.offset >= from {
                    return Some(RecordTime::At(record.timestamp));
                }
            }
        }
        from = next;
    }
    None
}
