//! Finds the committed records in the response to a fetch. It leaves out markers and aborted transactions.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::records::control::{ControlRecord, first_of};
use ottla_protocol::records::{BatchError, BatchHeader, Record, legacy, records};

/// The committed records from offset `from` on, with their own offsets, and the offset after them.
pub fn committed_records(
    fetched: &PartitionData,
    from: i64,
) -> Result<(Vec<Record>, i64), BatchError> {
    let mut aborts = AbortFilter::new(fetched);
    let mut found = Vec::new();
    let mut next = from;
    let mut rest = fetched.records.clone().unwrap_or_default();
    while let Some(entry) = next_entry(&mut rest)? {
        if legacy::is_legacy(&entry) {
            for one in legacy::messages(&entry, UNPACKED_BYTES_MAX)? {
                let legacy::LegacyMessage { offset, timestamp, key, value, .. } = one;
                found.push(Record { offset, timestamp, key, value, headers: Vec::new() });
                next = next.max(offset.saturating_add(1));
            }
            continue;
        }
        let header = BatchHeader::parse(&entry)?;
        header.verify_crc(&entry)?;
        if aborts.is_committed_data(&header, &entry)? {
            for record in records(&header, &entry, UNPACKED_BYTES_MAX)? {
                found.push(record?);
            }
        }
        next = next.max(header.next_offset());
    }
    found.retain(|record| record.offset >= from);
    Ok((found, next))
}

/// Splits off one batch or one old message. Brokers cut a response at its size limit, so the last may be incomplete.
pub fn next_entry(rest: &mut Bytes) -> Result<Option<Bytes>, BatchError> {
    let Some([.., a, b, c, d]) = rest.first_chunk::<LENGTH_END>() else { return Ok(None) };
    let length = i32::from_be_bytes([*a, *b, *c, *d]);
    let size = usize::try_from(length).map_err(|_| BatchError::InvalidLength(length.into()))?;
    Ok((LENGTH_END + size <= rest.len()).then(|| rest.split_to(LENGTH_END + size)))
}

/// Follows the aborted transactions through the batches of one response.
pub struct AbortFilter {
    /// Aborted transactions that begin at a later offset: first offset and producer id.
    aborted: VecDeque<(i64, i64)>,
    /// The producers that have an aborted transaction at the position.
    aborting: BTreeSet<i64>,
}

impl AbortFilter {
    pub fn new(fetched: &PartitionData) -> AbortFilter {
        let aborted = fetched.aborted_transactions.iter().flatten();
        let mut aborted: Vec<_> = aborted.map(|one| (one.first_offset, one.producer_id)).collect();
        aborted.sort_unstable();
        AbortFilter { aborted: aborted.into(), aborting: BTreeSet::new() }
    }

    pub fn is_committed_data(
        &mut self,
        header: &BatchHeader,
        batch: &Bytes,
    ) -> Result<bool, BatchError> {
        while self.aborted.front().is_some_and(|(first, _)| *first <= header.last_offset()) {
            self.aborting.extend(self.aborted.pop_front().map(|(_, producer)| producer));
        }
        if !header.is_control() {
            return Ok(!(header.is_transactional() && self.aborting.contains(&header.producer_id)));
        }
        if matches!(first_of(header, batch)?, Some(ControlRecord::Abort(_))) {
            self.aborting.remove(&header.producer_id);
        }
        Ok(false)
    }
}

/// The largest size of a batch's records after decompression.
pub const UNPACKED_BYTES_MAX: usize = 512 << 20;
/// A batch begins with its offset and its length.
const LENGTH_END: usize = 12;
