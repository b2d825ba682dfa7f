//! Decides which restore points and packs (objects with record batches) a backup deletes. Restore points are deleted first, oldest
//! first, so that no remaining one lacks a pack.
//!
//! A restore point is one state of the cluster in the backup. Several restore points can share a pack.

use crate::names::parse_pack;
use crate::point::{BackupPoint, PointHead};

/// The retention of restore points that a backup process asks for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RetentionWish {
    /// Keeps the retention that is stored in the backup.
    #[default]
    Unchanged,
    /// Uses this retention, unless the backup has stored a longer one.
    AtLeast(i64),
    Exactly(i64),
}

/// The retention for the next restore point, in milliseconds. `history_ms` is the time from the oldest point to the newest.
///
/// All backup processes that write to a URL share its restore points. If each applied its own default, one manual run would delete
/// the history that the nodes keep. So each restore point stores the retention, and only an explicit request shortens it. A restore
/// point of release 0.4.0 stores none; then the existing history is taken as the minimum.
pub fn retention_ms(wish: RetentionWish, stored_ms: Option<i64>, history_ms: i64) -> i64 {
    match wish {
        RetentionWish::Unchanged => stored_ms.unwrap_or(history_ms.max(USUAL_KEEP_MS)),
        RetentionWish::AtLeast(ms) => ms.max(stored_ms.unwrap_or(history_ms)),
        RetentionWish::Exactly(ms) => ms,
    }
}

/// Whether a restore point is too old to keep. The newest never is.
pub fn is_expired(point: &PointHead, newest: &PointHead, keep_ms: i64) -> bool {
    point.number < newest.number && newest.time_ms.saturating_sub(point.time_ms) > keep_ms
}

/// Whether to search for unused packs, now that `expired` is deleted and `oldest` is the oldest restore point. The search must list
/// all packs, so it runs only a few times per retention period.
pub fn is_sweep_due(expired: &PointHead, oldest: &PointHead, keep_ms: i64) -> bool {
    let period_ms = (keep_ms / SWEEPS_IN_A_LIFE).max(1);
    expired.time_ms / period_ms != oldest.time_ms / period_ms
}

/// Whether an object is used by no restore point from `oldest` on, and never will be. `gone` is a restore point before `oldest`.
pub fn is_unused(
    (name, modified_ms): (&str, i64),
    gone: Option<&BackupPoint>,
    (oldest, newest): (&BackupPoint, &BackupPoint),
) -> bool {
    let Some((topic_id, number)) = parse_pack(name) else { return false };
    if let Some(topic) = oldest.topic_by_id(topic_id) {
        // The packs that a merge has replaced are unused too, although their numbers lie within the chain's range.
        return number < topic.first_pack() || number < topic.next_pack && !topic.has_pack(number);
    }
    // The oldest restore point lacks this topic. So the topic was either deleted before that restore point or created after it.
    let was_deleted = gone.is_some_and(|gone| gone.topic_by_id(topic_id).is_some())
        || oldest.head.time_ms.saturating_sub(modified_ms) > CLOCKS_APART_MS;
    was_deleted && newest.topic_by_id(topic_id).is_none()
}

const USUAL_KEEP_MS: i64 = 7 * 24 * 3_600_000;
const SWEEPS_IN_A_LIFE: i64 = 24;
/// The object store's clock and the backup process's clock are assumed to differ by less than this.
const CLOCKS_APART_MS: i64 = 24 * 3_600_000;
