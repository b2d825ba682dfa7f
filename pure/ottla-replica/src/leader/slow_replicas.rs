//! The slow-replica check, which keeps one slow replica from delaying all producers.
//!
//! While acknowledgements wait, the caller runs the check many times per `ottla.replica.delay.max.ms`. A follower that delays the
//! acknowledgements is removed from the ISR, and a leader whose own disk is slow transfers its leadership.
//!
//! These proposals always leave both `min.insync.replicas` replicas and a majority of the replicas in the ISR. Without the first
//! condition, writes that were only slow would fail. Without the second, two short stalls would leave a topic with
//! `min.insync.replicas=1` with a single copy of its new records. Everything else follows Kafka's protocol: the high watermark
//! passes a follower only after the controller has stored its removal.
//!
//! A *stall* is a period in which a replica lags and its log end offset does not advance. A follower is *late* once its stalls have
//! delayed acknowledgements for too long.

use smallvec::SmallVec;

use super::{Leader, LeaderAction};
use crate::catch_up::CatchUpCheck;
use crate::delay::Stalls;
use crate::isr::ReplicaIds;
use crate::progress::{FollowerProgress, UNKNOWN};
use crate::slow_brokers::{BrokerSpeed, SlowBrokers};

/// The input of one slow-replica check of a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SlowReplicaCheck<'a> {
    /// The time since the last check, as it was scheduled. The measured time is not used, because a pause of the leader's own
    /// process would then count against the followers.
    pub pause_ms: i32,
    /// `ottla.replica.delay.max.ms`; 0 turns the check off.
    pub limit_ms: i32,
    /// Whether a producer or a coordinator is waiting for its records to be committed.
    pub is_awaited: bool,
    /// The brokers that have stored records of any partition since the last check.
    pub advancing: &'a [i32],
    /// The brokers that are known to be slow or have just stalled; see [`SlowBrokers::speeds`].
    pub speeds: &'a [(i32, BrokerSpeed)],
    /// The partition is being reassigned, or has a replication throttle. A follower outside the ISR may then lag on purpose, so
    /// it does not count as slow, and producers do not wait for it.
    pub is_lag_expected: bool,
}

/// The leader's own stalls, and the offsets that the replicas had reached at the last slow-replica check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LastCheck {
    own: Stalls,
    majority_end: i64,
    followers_end: i64,
}

/// `ottla.replica.delay.max.ms` is multiplied by this factor for a follower whose broker makes progress in other partitions,
/// because its fetches serve the partitions in turn. The factor also applies before a follower's first fetch, because the follower
/// learns of a new leader later than the leader does.
const BUSY_FACTOR: i32 = 8;
/// The leader transfers its leadership after this many consecutive slow writes. A single stall is not enough, because a transfer
/// forces clients to retry.
const SLOW_WRITES: u8 = 5;

impl Leader {
    /// The followers that have stored records since the last slow-replica check.
    pub fn advancing(&self) -> impl Iterator<Item = i32> {
        let has_advanced = |one: &&FollowerProgress| one.stalls.has_advanced(one.end.max(0));
        self.followers.iter().filter(has_advanced).map(|one| one.id)
    }

    /// Reports to `brokers` the stalls that have ended since the last slow-replica check. Call it for all partitions before the
    /// next check.
    pub fn report_stalls(
        &self,
        now_ms: i64,
        check: &SlowReplicaCheck<'_>,
        brokers: &mut SlowBrokers,
    ) {
        for follower in &self.followers {
            // Do not count the stalls of a follower that copies a backlog outside the ISR at full speed. Its fetches take long
            // because they are large, not because its broker is slow.
            let is_loaded = follower.keeps_up || follower.commit_limit().is_some();
            let counts = follower.has_stalled_in_sync || is_loaded && !check.is_lag_expected;
            let stalls = &follower.stalls;
            if counts && stalls.has_advanced(follower.end.max(0)) && stalls.is_late(check.limit_ms)
            {
                brokers.note_stall(follower.id, stalls.current_ms(), now_ms);
            }
        }
    }

    /// Whether an eligible follower is outside the ISR. The slow-replica check must then run even if no acknowledgement waits, so
    /// that the follower can rejoin.
    pub fn has_returning_follower(&self) -> bool {
        self.followers.iter().any(|one| one.is_eligible && !self.isr.committed.contains(&one.id))
    }

    pub(super) fn check_slow_replicas(
        &mut self,
        now_ms: i64,
        check: &SlowReplicaCheck<'_>,
        out: &mut Vec<LeaderAction>,
    ) {
        if check.limit_ms == 0 {
            for follower in &mut self.followers {
                follower.is_held_back = false;
                follower.awaited_lag_ms = i64::MAX;
                follower.catch_up = None;
            }
        } else {
            self.note_followers(check);
            self.check_catching_up(now_ms, check);
            self.remove_late(out);
            self.transfer_leadership_if_slow(check, out);
        }
        // Try to add the followers outside the ISR here, because the follower of an idle partition may not fetch again soon.
        let outside = self.followers.iter().filter(|one| !self.isr.committed.contains(&one.id));
        for id in outside.map(|one| one.id).collect::<ReplicaIds>() {
            self.expand(now_ms, id, out);
        }
    }

    /// Whether a follower outside the ISR may rejoin it. A follower is never held back while the ISR is too small without it.
    pub(super) fn may_return(&self, follower: &FollowerProgress) -> bool {
        !follower.is_held_back || self.needs_more_in_sync()
    }

    pub(super) fn needs_more_in_sync(&self) -> bool {
        self.isr_without_late().len() < self.in_sync_needed()
    }

    fn in_sync_needed(&self) -> usize {
        let replicas = self.followers.len() + 1;
        self.min_insync().max(replicas / 2 + 1)
    }

    /// The ISR without the followers that have delayed acknowledgements for too long.
    fn isr_without_late(&self) -> ReplicaIds {
        let is_late = |id: i32| self.followers.iter().any(|one| one.id == id && one.is_late);
        self.isr.committed.iter().copied().filter(|id| !is_late(*id)).collect()
    }

    fn note_followers(&mut self, check: &SlowReplicaCheck<'_>) {
        let ends = self.followers.iter().map(|one| one.end).chain([i64::MAX]);
        let majority_end = nth_highest(ends, self.in_sync_needed()).min(self.durable_end);
        let before = std::mem::replace(&mut self.last_check.majority_end, majority_end);
        // If the other replicas are stuck too, as on a shared disk, the time does not count as a stall of any follower.
        let others_advance = majority_end > before || majority_end == self.log_end;
        let pause_ms = if others_advance { check.pause_ms } else { 0 };
        for follower in &mut self.followers {
            let is_member = self.isr.maximal_contains(follower.id);
            // Only an advance ends a stall. So a follower that has not fetched yet must not count as behind an empty log, or it would
            // leave and rejoin the ISR at every check until the first record.
            let is_behind = follower.end.max(self.high_watermark) < majority_end
                || !is_member && follower.end.max(0) < majority_end;
            let is_busy = follower.end == UNKNOWN || check.advancing.contains(&follower.id);
            let behind_ms = match is_behind && (check.is_awaited || !is_member) {
                true if is_busy => (pause_ms + BUSY_FACTOR - 1) / BUSY_FACTOR,
                true => pause_ms,
                false => 0,
            };
            follower.has_stalled_in_sync &= !follower.stalls.has_advanced(follower.end.max(0));
            follower.has_stalled_in_sync |= is_member && behind_ms > 0;
            follower.stalls.note(follower.end.max(0), behind_ms, check.limit_ms);
            let policy = StallPolicy::of(follower, check);
            let is_stalled = match policy.stall_max_ms {
                Some(stall_max_ms) => follower.stalls.current_ms() >= stall_max_ms,
                None => follower.stalls.is_late(check.limit_ms),
            };
            follower.is_late = is_member && is_stalled;
            follower.is_held_back = policy.stays_out || is_stalled && is_behind;
            follower.awaited_lag_ms = policy.stall_max_ms.unwrap_or(check.limit_ms).into();
        }
    }

    fn check_catching_up(&mut self, now_ms: i64, check: &SlowReplicaCheck<'_>) {
        for follower in &mut self.followers {
            let is_outside = !self.isr.maximal_contains(follower.id);
            let is_fetching = follower.is_eligible && follower.end != UNKNOWN;
            let may_slow = is_outside && is_fetching && !check.is_lag_expected;
            let time_left_ms = follower.time_in_sync_left_ms(now_ms, self.settings.lag_max_ms);
            let (true, Some(time_left_ms)) = (may_slow, time_left_ms) else {
                follower.catch_up = None;
                continue;
            };
            follower.catch_up.get_or_insert_default().check(&CatchUpCheck {
                time_left_ms,
                elapsed_ms: check.pause_ms.into(),
                delay_max_ms: check.limit_ms.into(),
                follower_end: follower.end,
                keeps_up: follower.keeps_up,
                replicated_end: self.replicated_end,
                leader_end: self.durable_end,
                is_awaited: check.is_awaited,
            });
            follower.has_slowed_producers |= follower.commit_limit().is_some();
        }
    }

    fn remove_late(&mut self, out: &mut Vec<LeaderAction>) {
        let kept = self.isr_without_late();
        let may_shrink = (self.in_sync_needed()..self.isr.committed.len()).contains(&kept.len());
        if !may_shrink || self.isr.is_pending() {
            return;
        }
        for follower in self.followers.iter_mut().filter(|one| one.is_late) {
            follower.is_held_back = true;
        }
        self.propose(&kept, None, out);
    }

    /// Proposes a leadership transfer if the leader's own disk keeps delaying commits.
    ///
    /// Followers fetch records before the leader has synced them, so they can be ahead of it. A write counts as slow only if enough
    /// followers are ahead to form an ISR without this replica, because it will be a slow follower after the transfer.
    fn transfer_leadership_if_slow(
        &mut self,
        check: &SlowReplicaCheck<'_>,
        out: &mut Vec<LeaderAction>,
    ) {
        let followers_end = nth_highest(self.in_isr().map(|one| one.end), self.in_sync_needed());
        let before = std::mem::replace(&mut self.last_check.followers_end, followers_end);
        let others_advance = followers_end > before || followers_end == self.log_end;
        let is_behind = check.is_awaited && others_advance && self.durable_end < followers_end;
        let own = &mut self.last_check.own;
        own.note(self.durable_end, if is_behind { check.pause_ms } else { 0 }, check.limit_ms);
        if own.long_before() < SLOW_WRITES || self.isr.is_pending() {
            return;
        }
        *own = Stalls::default();
        // The follower with the most records is the successor. On a tie, the first in the replica assignment wins.
        let successor = self.in_isr().min_by_key(|one| std::cmp::Reverse(one.end));
        if let Some(successor) = successor.map(|one| one.id) {
            self.propose(&self.isr.committed.clone(), Some(successor), out);
        }
    }
}

/// How the leader treats a follower, depending on whether its broker is known to be slow.
struct StallPolicy {
    /// If set, a stall of this length removes the follower from the ISR, in place of `ottla.replica.delay.max.ms`.
    stall_max_ms: Option<i32>,
    /// Whether the follower is kept out of the ISR although it has caught up.
    stays_out: bool,
}

impl StallPolicy {
    /// A broker that is known to be slow stays in the ISR, unless its disk is slow. A slow disk delays even the smallest write, so
    /// every producer would wait for it. Such a follower is kept out of the ISR while it keeps up: it gets each record a moment
    /// later, and can join at once if the ISR needs it. If it cannot keep up without slowing producers down, it rejoins, because
    /// the replica matters more than the latency.
    fn of(follower: &mut FollowerProgress, check: &SlowReplicaCheck<'_>) -> StallPolicy {
        let speed = check.speeds.iter().find(|(id, _)| *id == follower.id).map(|(_, speed)| *speed);
        follower.has_slowed_producers &= speed.is_some();
        match speed {
            None => StallPolicy { stall_max_ms: None, stays_out: false },
            Some(BrokerSpeed::Slow { stall_max_ms, has_slow_disk })
                if !has_slow_disk || follower.has_slowed_producers =>
            {
                StallPolicy { stall_max_ms: Some(stall_max_ms), stays_out: false }
            }
            Some(_) => StallPolicy { stall_max_ms: None, stays_out: true },
        }
    }
}

/// The highest offset that at least `count` of these replicas have reached.
fn nth_highest(ends: impl Iterator<Item = i64>, count: usize) -> i64 {
    let mut ends: SmallVec<i64, 6> = ends.collect();
    ends.sort_unstable();
    ends.len().checked_sub(count).map_or(UNKNOWN, |at| ends[at])
}

#[cfg(test)]
mod tests;
