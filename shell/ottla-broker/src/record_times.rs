//! Finds the next record that a consumer at some offset would get, and its timestamp, from which its lag in seconds follows. Skips
//! deleted records, aborted records and transaction markers. Reads from the disk.

use std::collections::BTreeMap;

use ottla_client::extensions::NextRecord;
use ottla_env::Env;
use ottla_protocol::records::{batches, records};
use ottla_replica_manager::{HostedPartition, PartitionKey, TierRead};
use ottla_trees::CollectTree;

use crate::log::ReadOptions;

/// Limit for the cached searches in each of the cache's two maps.
const REMEMBERED_MAX: usize = 128 << 10;
/// The first read is small, because it usually finds the record. Each further one is twice as large.
const READ_BYTES_MIN: usize = 1024;
const READ_BYTES_MAX: usize = 1 << 20;
/// Limit for a decompressed batch.
const UNPACKED_BYTES_MAX: usize = 8 << 20;

/// Caches the searches, so that a group whose offset does not move costs only one read.
#[derive(Default)]
pub(crate) struct RecordTimes {
    newer: RememberedSearches,
    older: RememberedSearches,
}

/// The key is partition, leader epoch and offset. It has the epoch because an unclean election may reuse an offset for another
/// record.
type RememberedSearches = BTreeMap<(PartitionKey, i32, i64), NextSearch>;

#[derive(Clone, Copy)]
struct NextSearch {
    /// The offset that the search has reached. A consumer would get none of the records that the search has passed.
    offset: i64,
    /// The timestamp of the record at `offset`, if the search has found one there.
    timestamp: Option<i64>,
    /// The result is valid while the high watermark is at most this. After that, the record's open transaction may have been
    /// aborted.
    holds_to: i64,
}

impl RecordTimes {
    /// `None` if the log cannot be read, or if `may_read` interrupts the search. The next call resumes the search.
    pub(crate) fn find<E: Env>(
        &mut self,
        partition: &HostedPartition<E>,
        offset: i64,
        may_read: impl Fn() -> bool,
    ) -> Option<NextRecord> {
        let offsets = partition.log.offsets();
        let from = offset.max(offsets.log_start_offset);
        let end = offsets.high_watermark;
        let key = ((partition.topic_id(), partition.index()), partition.leader_epoch(), from);
        let known = self.newer.get(&key).copied().or_else(|| self.older.remove(&key));
        let mut search = known.unwrap_or(NextSearch { offset: from, timestamp: None, holds_to: 0 });
        let mut max_bytes = READ_BYTES_MIN;
        while (search.timestamp.is_none() || search.holds_to < end)
            && search.offset < end
            && may_read()
        {
            let options = ReadOptions { max_bytes, min_one_batch: true, upper: end };
            let Some((offset, timestamp)) = read(partition, search.offset, &options) else { break };
            let holds_to = if offset < offsets.last_stable { i64::MAX } else { end };
            search = NextSearch { offset, timestamp, holds_to };
            max_bytes = (max_bytes * 2).min(READ_BYTES_MAX);
        }
        if self.newer.len() >= REMEMBERED_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key, search);
        match search.timestamp {
            Some(timestamp) => Some(NextRecord::At { offset: search.offset, timestamp }),
            None => (search.offset >= end).then_some(NextRecord::Nothing),
        }
    }
}

/// Reads once, and returns the offset and the timestamp of the first record that a consumer would get. If there is none, returns
/// the offset after the batches that were read.
fn read<E: Env>(
    partition: &HostedPartition<E>,
    from: i64,
    options: &ReadOptions,
) -> Option<(i64, Option<i64>)> {
    let (slices, aborted) = if from < partition.log.offsets().local_log_start_offset.get() {
        match partition.read_tiered(from, options).ok()? {
            TierRead::Records(slices, aborted) => (slices, Some(aborted)),
            TierRead::Local(offset) => return Some((offset, None)),
            TierRead::Deleted => return None,
        }
    } else {
        (partition.log.read_blocking(from, options).ok()?, None)
    };
    let next = if slices.next_offset > from { slices.next_offset } else { options.upper };
    let aborted = aborted.unwrap_or_else(|| partition.log.aborted_transactions(from, next));
    let aborted = aborted
        .iter()
        .map(|one| ((one.producer_id, one.first_offset), one.last_offset))
        .collect_map();
    for batch in batches(&slices.into_bytes()) {
        let (header, batch) = batch.ok()?;
        let producer = header.producer_id;
        let base = header.base_offset;
        let begun = aborted.range((producer, i64::MIN)..=(producer, base)).next_back();
        let is_aborted = header.is_transactional() && begun.is_some_and(|(_, last)| base < *last);
        if header.is_control() || is_aborted {
            continue;
        }
        let Ok(mut records) = records(&header, &batch, UNPACKED_BYTES_MAX) else {
            return Some((base.max(from), Some(header.max_timestamp)));
        };
        while let Some(Ok(record)) = records.next_ref() {
            if record.offset >= from {
                return Some((record.offset, Some(record.timestamp)));
            }
        }
    }
    Some((next, None))
}
