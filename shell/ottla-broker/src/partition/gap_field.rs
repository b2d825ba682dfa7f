//! A leader names the gaps of its log in each response to a follower, which stops before them and deletes nothing because of
//! them (ADR 25). A follower names its own in its requests. This module converts between them and their fields of Fetch.

use ottla_protocol::private_fields::{GapsOfFollower, LeaderGap};
use ottla_protocol::{Encoder, RawTaggedField};
use ottla_replica::leader::FollowerGaps;

use crate::log::LogGap;

/// Writes the field.
pub(crate) fn write(encoder: &mut Encoder, gaps: &[LogGap]) {
    let named = |gap: &LogGap| LeaderGap {
        start: gap.offsets.start,
        end: gap.offsets.end,
        is_accepted: gap.is_accepted,
    };
    LeaderGap::write(&gaps.iter().map(named).collect::<Vec<_>>(), encoder);
}

/// The gaps among the tagged fields of a partition, in ascending order.
pub(crate) fn read(fields: &[RawTaggedField]) -> Vec<LogGap> {
    let Some(named) = LeaderGap::among(fields) else { return Vec::new() };
    let gap = |named: LeaderGap| LogGap {
        offsets: named.start..named.end,
        is_accepted: named.is_accepted,
    };
    let mut gaps: Vec<LogGap> = named.into_iter().map(gap).collect();
    gaps.retain(|gap| 0 <= gap.offsets.start && !gap.offsets.is_empty());
    gaps.sort_by_key(|gap| gap.offsets.start);
    gaps
}

/// The field for the request of a follower with gaps.
pub(crate) fn of_follower(gaps: FollowerGaps) -> RawTaggedField {
    GapsOfFollower { deleted_to: gaps.deleted_to, end: gaps.end }.field()
}

/// Reads [`of_follower`].
pub(crate) fn read_follower(fields: &[RawTaggedField]) -> Option<FollowerGaps> {
    let GapsOfFollower { deleted_to, end } = GapsOfFollower::among(fields)?;
    Some(FollowerGaps { deleted_to, end })
}
