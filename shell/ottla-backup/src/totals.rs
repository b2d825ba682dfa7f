//! Sums up a new restore point: its sizes, and the offsets that it has missed.

use ottla_archive::chain::TopicChain;
use ottla_archive::names;
use ottla_archive::point::{BackupPoint, PointHead};

/// A head with the counts and sizes of a restore point.
pub(crate) fn totals(point: &BackupPoint, earlier: Option<&BackupPoint>) -> PointHead {
    let is_users = |one: &&TopicChain| !names::is_coordinators(&one.name);
    let added = |chain: &TopicChain| {
        let before = earlier.and_then(|point| point.topic_by_id(chain.id));
        let before =
            before.filter(|old| old.based_ms == chain.based_ms).map_or(0, |old| old.written_bytes);
        chain.written_bytes.saturating_sub(before)
    };
    PointHead {
        topics: point.topics.iter().filter(is_users).count() as u64,
        bytes: point.topics.iter().map(|chain| chain.bytes).sum(),
        added_bytes: point.topics.iter().map(added).sum(),
        missed: earlier
            .map_or(0, |earlier| point.missed_since(earlier).iter().map(|(_, count)| count).sum()),
        ..PointHead::default()
    }
}

pub(crate) fn missed_text(missed: &[(String, u64)]) -> Option<String> {
    let (first, _) = missed.first()?;
    let count: u64 = missed.iter().map(|(_, count)| count).sum();
    let others = if missed.len() > 1 { " and other partitions" } else { "" };
    Some(format!(
        "no point has {count} offsets of {first}{others}: they were deleted first. Make points more often"
    ))
}
