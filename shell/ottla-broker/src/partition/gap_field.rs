//! A leader names the gaps of its log in each response to a follower, which stops before them and deletes nothing because of
//! them (ADR 25). They travel in a tagged field of the partition in Fetch, which Apache Kafka ignores.
//!
//! Each gap has 17 bytes, big-endian: its first offset, the offset after its last, and 1 if it is accepted.
//!
//! In the request of a follower with gaps, the field has the two offsets of [`FollowerGaps`].

use bytes::Buf;
use ottla_protocol::{Encoder, RawTaggedField};
use ottla_replica::leader::FollowerGaps;

use crate::log::LogGap;

/// Far above Kafka's own tags, which count from 0. Another layout needs another tag.
const TAG: u32 = 20_310;
/// The offset from which a compacted log has dropped no tombstone and no marker.
const PURGED_END_TAG: u32 = 20_311;
const GAP_BYTES: usize = 17;

/// Writes the field.
pub(crate) fn write(encoder: &mut Encoder, gaps: &[LogGap]) {
    let mut field = encoder.begin_tag();
    for gap in gaps {
        field.put_i64(gap.offsets.start);
        field.put_i64(gap.offsets.end);
        field.put_bool(gap.is_accepted);
    }
    encoder.end_tag(TAG, field);
}

/// The gaps among the tagged fields of a partition, in ascending order.
pub(crate) fn read(fields: &[RawTaggedField]) -> Vec<LogGap> {
    let Some(field) = fields.iter().find(|field| field.tag == TAG) else { return Vec::new() };
    let gap = |mut bytes: &[u8]| LogGap {
        offsets: bytes.get_i64()..bytes.get_i64(),
        is_accepted: bytes.get_u8() != 0,
    };
    let mut gaps: Vec<LogGap> =
        field.data.chunks(GAP_BYTES).filter(|bytes| bytes.len() == GAP_BYTES).map(gap).collect();
    gaps.retain(|gap| 0 <= gap.offsets.start && !gap.offsets.is_empty());
    gaps.sort_by_key(|gap| gap.offsets.start);
    gaps
}

pub(crate) fn write_purged_end(encoder: &mut Encoder, offset: i64) {
    let mut field = encoder.begin_tag();
    field.put_i64(offset);
    encoder.end_tag(PURGED_END_TAG, field);
}

/// `None` from a leader that does not tell.
pub(crate) fn read_purged_end(fields: &[RawTaggedField]) -> Option<i64> {
    (&fields.iter().find(|field| field.tag == PURGED_END_TAG)?.data[..]).try_get_i64().ok()
}

/// The field for the request of a follower with gaps.
pub(crate) fn of_follower(gaps: FollowerGaps) -> RawTaggedField {
    let data = [gaps.deleted_to.to_be_bytes(), gaps.end.to_be_bytes()].concat();
    RawTaggedField { tag: TAG, data: data.into() }
}

/// Reads [`of_follower`].
pub(crate) fn read_follower(fields: &[RawTaggedField]) -> Option<FollowerGaps> {
    let mut bytes = &fields.iter().find(|field| field.tag == TAG)?.data[..];
    Some(FollowerGaps { deleted_to: bytes.try_get_i64().ok()?, end: bytes.try_get_i64().ok()? })
}
