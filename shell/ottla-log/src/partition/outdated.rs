//! A follower of a compacted log that was behind for so long that its leader may have dropped tombstones and markers.
//! Its old records would then outlive their deletion, so it fetches the whole log again.

use ottla_env::Env;

use super::PartitionLog;

/// The [`PartitionLog::purged_end`] of any log with marks. A follower must not begin anew then: it may have the only good copy.
pub const PURGED_AND_DAMAGED: i64 = i64::MAX;

impl<E: Env> PartitionLog<E> {
    /// The offset from which a compacted log has dropped no tombstone and no marker. A follower that has come so far lacks none,
    /// however long it was away. `None` for other logs.
    pub fn purged_end(&self) -> Option<i64> {
        let (is_damaged, state) = (self.is_damaged(), self.state.lock());
        let end = state.config.cleanup_policy.compact.then_some(state.role.purged_end);
        if is_damaged { Some(PURGED_AND_DAMAGED) } else { end }
    }

    /// Notes that the cleaner drops tombstones or markers below `offset`.
    pub(crate) fn note_purged(&self, offset: i64) {
        let role = &mut self.state.lock().role;
        role.purged_end = role.purged_end.max(offset);
    }

    /// Whether the log is compacted, and a tombstone behind its last record may be older than `delete.retention.ms`.
    pub fn may_miss_tombstones(&self) -> bool {
        let state = self.state.lock();
        // The cleaner leaves the original of a copy alone.
        if !state.config.cleanup_policy.compact || state.role.copying.is_copy {
            return false;
        }
        // The time of the last write only limits a timestamp in the future, because a catch-up or a recovery writes old
        // records too. So records without a timestamp count as old.
        let last = state.segments.list.iter().rfind(|segment| segment.size > 0);
        let last = last.filter(|last| last.max_timestamp >= 0);
        let last_ms = last.map_or(i64::MIN, |last| last.max_timestamp.min(last.modified_ms));
        last_ms.saturating_add(state.config.delete_retention_ms) <= self.volume.env.wall_ms()
    }
}
