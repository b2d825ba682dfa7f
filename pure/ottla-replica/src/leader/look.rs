//! Keeps a slow replica from setting the pace. While acknowledgements wait, the caller looks at the leader many times
//! within `ottla.replica.delay.max.ms`. A follower that holds them up leaves the ISR, and a slow leader hands over.
//!
//! Rule: these proposals keep `min.insync.replicas` and a majority of the replicas in the ISR. Without the first, writes
//! would fail where they only waited. Without the second, a topic with `min.insync.replicas=1` would be left with one copy of
//! new records by two hiccups. All else is Kafka's protocol: the high watermark passes a follower only after the controller
//! has stored its removal.

use smallvec::SmallVec;

use super::{Leader, LeaderAction};
use crate::delay::Stalls;
use crate::isr::ReplicaIds;
use crate::progress::{FollowerProgress, UNKNOWN};

/// One look at the replicas of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DelayLook<'a> {
    /// The planned time since the last look.
    pub pause_ms: i32,
    /// `ottla.replica.delay.max.ms`; 0 turns this off.
    pub limit_ms: i32,
    /// A producer or a coordinator waits for a commit.
    pub is_awaited: bool,
    /// The brokers that have stored records of any partition since the last look.
    pub advancing: &'a [i32],
}

/// The leader's own stalls, and the positions at the last look.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LastLook {
    own: Stalls,
    majority_end: i64,
    followers_end: i64,
}

/// A broker that advances in other partitions has so many times the limit: its fetches take the partitions in turn. So does
/// a follower before its first fetch, because it learns of a new leader later than the leader.
const BUSY_FACTOR: i32 = 8;
/// The leader hands over after so many slow writes in a row. One stall is no reason: clients must retry after a hand-over.
const SLOW_WRITES: u8 = 5;

impl Leader {
    /// The followers that have stored records since the last look.
    pub fn advancing(&self) -> impl Iterator<Item = i32> {
        let has_advanced = |one: &&FollowerProgress| one.stalls.has_advanced(one.end.max(0));
        self.followers.iter().filter(has_advanced).map(|one| one.id)
    }

    /// Whether a follower's return needs looks, even if no acknowledgement waits.
    pub fn has_probation(&self) -> bool {
        self.followers.iter().any(|one| {
            one.probation.is_running() && one.is_eligible && !self.isr.committed.contains(&one.id)
        })
    }

    pub(super) fn look(&mut self, now_ms: i64, look: &DelayLook<'_>, out: &mut Vec<LeaderAction>) {
        let had_probation = self.has_probation();
        if look.limit_ms == 0 {
            self.followers.iter_mut().for_each(|one| one.probation.end());
        } else {
            self.note_followers(look);
            self.remove_late(now_ms, out);
            self.hand_over_if_slow(look, out);
        }
        if !had_probation {
            return;
        }
        // The follower of an idle partition may not fetch again.
        let outside = self.followers.iter().filter(|one| !self.isr.committed.contains(&one.id));
        for id in outside.map(|one| one.id).collect::<ReplicaIds>() {
            self.expand(now_ms, id, out);
        }
    }

    /// Whether a follower outside the ISR may count again. A probation does not hold while the ISR needs the follower.
    pub(super) fn may_return(&self, follower: &FollowerProgress) -> bool {
        !follower.probation.is_running() || self.punctual().len() < self.in_sync_needed()
    }

    fn in_sync_needed(&self) -> usize {
        let replicas = self.followers.len() + 1;
        self.min_insync().max(replicas / 2 + 1)
    }

    /// The ISR without the followers that are late.
    fn punctual(&self) -> ReplicaIds {
        let is_late = |id: i32| self.followers.iter().any(|one| one.id == id && one.is_late);
        self.isr.committed.iter().copied().filter(|id| !is_late(*id)).collect()
    }

    fn note_followers(&mut self, look: &DelayLook<'_>) {
        let ends = self.followers.iter().map(|one| one.end).chain([i64::MAX]);
        let majority_end = nth_highest(ends, self.in_sync_needed()).min(self.durable_end);
        let before = std::mem::replace(&mut self.last_look.majority_end, majority_end);
        // If the others are stuck too, as on a shared disk, no follower is to blame.
        let is_sound = majority_end > before || majority_end == self.log_end;
        let pause_ms = if is_sound { look.pause_ms } else { 0 };
        for follower in &mut self.followers {
            let is_member = self.isr.maximal_contains(follower.id);
            let is_behind = follower.end.max(self.high_watermark) < majority_end
                || !is_member && follower.end < majority_end;
            let is_busy = follower.end == UNKNOWN || look.advancing.contains(&follower.id);
            let behind_ms = match is_behind && (look.is_awaited || !is_member) {
                true if is_busy => (pause_ms + BUSY_FACTOR - 1) / BUSY_FACTOR,
                true => pause_ms,
                false => 0,
            };
            follower.stalls.note(follower.end.max(0), behind_ms, look.limit_ms);
            follower.is_late = is_member && follower.stalls.is_late(look.limit_ms);
            if !is_member && follower.is_eligible && follower.end != UNKNOWN {
                follower.probation.note(follower.end, majority_end, pause_ms, look.limit_ms);
                if follower.stalls.is_late(look.limit_ms) {
                    follower.probation.restart();
                }
            }
        }
    }

    fn remove_late(&mut self, now_ms: i64, out: &mut Vec<LeaderAction>) {
        let kept = self.punctual();
        let may_shrink = (self.in_sync_needed()..self.isr.committed.len()).contains(&kept.len());
        if !may_shrink || self.isr.is_pending() {
            return;
        }
        for follower in self.followers.iter_mut().filter(|one| one.is_late) {
            follower.probation.begin(now_ms);
        }
        self.propose(&kept, None, out);
    }

    /// Followers fetch records before the leader has synced them, so they can be ahead of it. They must be enough to go on
    /// without this replica, which is a slow follower afterwards.
    fn hand_over_if_slow(&mut self, look: &DelayLook<'_>, out: &mut Vec<LeaderAction>) {
        let followers_end = nth_highest(self.in_isr().map(|one| one.end), self.in_sync_needed());
        let before = std::mem::replace(&mut self.last_look.followers_end, followers_end);
        let is_sound = followers_end > before || followers_end == self.log_end;
        let is_behind = look.is_awaited && is_sound && self.durable_end < followers_end;
        let own = &mut self.last_look.own;
        own.note(self.durable_end, if is_behind { look.pause_ms } else { 0 }, look.limit_ms);
        if own.long_before() < SLOW_WRITES || self.isr.is_pending() {
            return;
        }
        *own = Stalls::default();
        // Of equal followers, the first of the assignment.
        let successor = self.in_isr().min_by_key(|one| std::cmp::Reverse(one.end));
        if let Some(successor) = successor.map(|one| one.id) {
            self.propose(&self.isr.committed.clone(), Some(successor), out);
        }
    }
}

/// The position that `count` of these replicas have reached.
fn nth_highest(ends: impl Iterator<Item = i64>, count: usize) -> i64 {
    let mut ends: SmallVec<[i64; 6]> = ends.collect();
    ends.sort_unstable();
    ends.len().checked_sub(count).map_or(UNKNOWN, |at| ends[at])
}

#[cfg(test)]
mod tests;
