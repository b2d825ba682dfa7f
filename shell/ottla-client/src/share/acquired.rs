//! Picks the acquired records out of a ShareFetch response. The response has whole batches, which may also contain records that
//! were not acquired for this member.

use ottla_cursor::{FetchedBatches, LogPosition, PartitionCursor};
use ottla_protocol::Str;
use ottla_protocol::messages::share_fetch_response::PartitionData;
use ottla_protocol::records::BatchError;

use super::acks::{GAP, QueuedAck};
use super::record::{LockOrigin, LockedRecord, ShareAck};
use crate::consumer::decode::{BatchOpener, FetchedRecords};

/// The acquired offsets of one partition: each has a record or an acknowledgement.
#[derive(Debug, Default)]
pub(super) struct AcquiredOffsets {
    pub(super) records: Vec<LockedRecord>,
    /// The acknowledgements that the consumer sends itself: Gap for transaction markers and compacted offsets, and Release for
    /// offsets that could not be read.
    pub(super) acks: Vec<QueuedAck>,
    pub(super) fault: Option<BatchError>,
}

/// Decodes records until `bytes_left` is used up or `open` postpones a batch, and releases the remaining offsets.
pub(super) fn pick(
    topic: &Str,
    answer: &PartitionData,
    origin: LockOrigin,
    (bytes_left, open): (&mut usize, BatchOpener<'_>),
) -> AcquiredOffsets {
    let mut picked = AcquiredOffsets::default();
    let mut ranges = Vec::from_iter(&answer.acquired_records);
    ranges.sort_by_key(|range| range.first_offset);
    let Some(first) = ranges.first().map(|range| range.first_offset) else { return picked };
    let bytes = answer.records.clone().unwrap_or_default();
    let mut fetched =
        FetchedRecords::new(topic.clone(), origin.partition.1, FetchedBatches::new(bytes, &[]));
    let mut cursor = PartitionCursor::new(LogPosition::at(first), Default::default());
    let mut ahead = None;
    for range in ranges {
        let mut unseen = |first, last, code| {
            if first <= last {
                picked.acks.push(QueuedAck::unseen((first, last), code, origin.lock));
            }
        };
        let mut next = range.first_offset;
        while next <= range.last_offset {
            if ahead.is_none() && picked.fault.is_none() && *bytes_left > 0 {
                ahead = fetched
                    .next_record(&mut cursor, open)
                    .map_err(|error| picked.fault = Some(error))
                    .ok()
                    .flatten();
                *bytes_left = bytes_left.saturating_sub(ahead.as_ref().map_or(0, unpacked_bytes));
                if fetched.is_postponed() {
                    *bytes_left = 0;
                }
            }
            let Some(record) = ahead.take_if(|record| record.offset <= range.last_offset) else {
                break;
            };
            if record.offset >= next {
                unseen(next, record.offset - 1, GAP);
                next = record.offset.saturating_add(1);
                picked.records.push(LockedRecord {
                    record,
                    delivery_count: range.delivery_count,
                    origin,
                });
            }
        }
        // Acknowledging an offset as a gap is final, so it needs proof that the offset has no record.
        let proven = cursor.position().offset.max(next).min(range.last_offset.saturating_add(1));
        unseen(next, proven - 1, GAP);
        if proven <= range.last_offset {
            let code = ShareAck::Release as i8;
            let ack = QueuedAck::unseen((proven, range.last_offset), code, origin.lock);
            // If the first batch cannot be read, the delivery counts. Otherwise that batch would block its partition for ever.
            picked.acks.push(if picked.records.is_empty() { ack } else { ack.without_failure() });
        }
    }
    picked
}

fn unpacked_bytes(record: &crate::ConsumedRecord) -> usize {
    let headers = record.headers.iter().map(|(_, value)| value);
    [&record.key, &record.value].into_iter().chain(headers).flatten().map(|part| part.len()).sum()
}
