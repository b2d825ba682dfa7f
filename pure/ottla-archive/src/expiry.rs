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

/// Decides how much of the time since the `previous` restore point counts towards expiry.
///
/// After a long outage, or while a clock is far ahead, all restore points look older than the retention. One new restore point would
/// then delete the whole history, just when it is needed. So an interval counts as at most half of the retention. A schedule with
/// longer intervals keeps two restore points. A step back in time is subtracted, or two writers whose clocks differ would expire
/// half of the history at each turn.
pub fn count_time(head: &mut PointHead, previous: &PointHead, keep_ms: i64) {
    let elapsed_ms = head.time_ms.saturating_sub(previous.time_ms);
    let counted_ms = counted_interval_ms(elapsed_ms, keep_ms);
    head.interval_ms = counted_ms.max(0);
    head.uncounted_ms = previous.uncounted_ms.saturating_add(elapsed_ms - counted_ms);
}

fn counted_interval_ms(elapsed_ms: i64, keep_ms: i64) -> i64 {
    // The half is rounded up, so that two long intervals make a whole retention.
    let half_ms = (keep_ms - keep_ms / 2).max(0);
    elapsed_ms.clamp(-half_ms, half_ms)
}

/// The moment at which restore points are checked for expiry.
#[derive(Debug, Clone, Copy)]
pub struct ExpiryCheck {
    pub now_ms: i64,
    pub keep_ms: i64,
    /// A person has just lowered the retention, so all time counts.
    pub is_shortened: bool,
}

impl ExpiryCheck {
    /// Whether a restore point is too old to keep. The newest never is. While no restore point can be added, the older half of the
    /// history still expires, which makes room in a full store.
    pub fn is_expired(self, point: &PointHead, newest: &PointHead) -> bool {
        let counted_ms = |head: &PointHead| head.time_ms.saturating_sub(head.uncounted_ms);
        let since_newest_ms =
            counted_interval_ms(self.now_ms.saturating_sub(newest.time_ms), self.keep_ms).max(0);
        let age_ms = self.now_ms.saturating_sub(point.time_ms);
        // Release 0.6.0 counted none of the time of a rare schedule.
        let least_ms =
            counted_interval_ms(newest.time_ms.saturating_sub(point.time_ms), self.keep_ms);
        let until_newest_ms = counted_ms(newest).saturating_sub(counted_ms(point)).max(least_ms);
        let counted_age_ms = until_newest_ms.saturating_add(since_newest_ms);
        // A writer of an earlier release drops the uncounted time, which makes all restore points before its own look older. A negative
        // age comes from a wrong clock, and says nothing.
        let is_young = (0..=self.keep_ms).contains(&age_ms);
        let is_old = counted_age_ms >= self.keep_ms || self.is_shortened && age_ms > self.keep_ms;
        point.number < newest.number && is_old && !is_young
    }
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
        || oldest.deleted.iter().any(|one| one.id == topic_id)
        || oldest.head.time_ms.saturating_sub(modified_ms) > CLOCKS_APART_MS;
    was_deleted && newest.topic_by_id(topic_id).is_none()
}

const USUAL_KEEP_MS: i64 = 7 * 24 * 3_600_000;
const SWEEPS_IN_A_LIFE: i64 = 24;
/// The object store's clock and the backup process's clock are assumed to differ by less than this.
const CLOCKS_APART_MS: i64 = 24 * 3_600_000;
