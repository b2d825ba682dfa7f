//! Converts between the gaps of a log (offsets whose files are missing) and the tagged fields of Fetch that carry them.
//!
//! A leader lists its gaps in each response to a follower. The follower stops fetching before such a gap, and deletes nothing
//! because of it (ADR 25). A follower reports its own gaps in its requests.

use ottla_log::LogGap;
use ottla_protocol::private_fields::{GapsOfFollower, LeaderGap};
use ottla_protocol::{Encoder, RawTaggedField};
use ottla_replica::leader::FollowerGaps;
use ottla_trees::IndirectSort;

/// Writes the tagged field with the leader's gaps.
pub fn write(encoder: &mut Encoder, gaps: &[LogGap]) {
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
    gaps.indirect_sort_by_key(|gap| gap.offsets.start);
    gaps
}

/// The field for the request of a follower with gaps.
pub(crate) fn of_follower(gaps: FollowerGaps) -> RawTaggedField {
    GapsOfFollower { deleted_to: gaps.deleted_to, end: gaps.end }.field()
}

/// Reads the field that [`of_follower`] has built.
#[inline]
pub fn read_follower(fields: &[RawTaggedField]) -> Option<FollowerGaps> {
    let GapsOfFollower { deleted_to, end } = GapsOfFollower::among(fields)?;
    Some(FollowerGaps { deleted_to, end })
}
