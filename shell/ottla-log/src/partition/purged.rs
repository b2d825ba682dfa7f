//! Detects that a follower of a compacted log has lagged for so long that its leader may have dropped tombstones and markers. The
//! follower's old records would then outlive their deletion, so it must fetch the whole log again.

use ottla_env::Env;

use super::PartitionLog;

/// The value of [`PartitionLog::purged_end`] for a log with damaged records. A follower of such a leader must not discard its log
/// to refetch it, because it may have the only intact copy.
pub const PURGED_AND_DAMAGED: i64 = i64::MAX;

impl<E: Env> PartitionLog<E> {
    /// The offset from which on compaction has dropped no tombstone and no transaction marker. A follower that has reached this
    /// offset has missed none of them, however long it was offline. `None` for logs that are not compacted.
    pub fn purged_end(&self) -> Option<i64> {
        let is_damaged = self.is_damaged();
        let state = self.state.lock();
        let end = state.config.cleanup_policy.compact.then_some(state.role.purged_end);
        if is_damaged { Some(PURGED_AND_DAMAGED) } else { end }
    }

    /// Notes that the cleaner drops tombstones or markers below `offset`.
    pub(crate) fn note_purged(&self, offset: i64) {
        let role = &mut self.state.lock().role;
        role.purged_end = role.purged_end.max(offset);
    }

    /// Whether the log is compacted and its last record is older than `delete.retention.ms`. The leader may then have dropped a
    /// later tombstone that this log never got.
    pub fn may_miss_tombstones(&self) -> bool {
        let state = self.state.lock();
        // A future replica cannot miss a tombstone, because the cleaner is paused for the log that it copies.
        if !state.config.cleanup_policy.compact || state.role.copying.is_copy {
            return false;
        }
        // The age is that of the segment's largest record timestamp. The time of the file's last write only caps a timestamp in the
        // future, because catching up and recovery also write old records. So records without a timestamp always count as old.
        let last = state.segments.list.iter().rfind(|segment| segment.size > 0);
        let last = last.filter(|last| last.max_timestamp >= 0);
        let last_ms = last.map_or(i64::MIN, |last| last.max_timestamp.min(last.modified_ms));
        last_ms.saturating_add(state.config.delete_retention_ms) <= self.volume.env.wall_ms()
    }
}
