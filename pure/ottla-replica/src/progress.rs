//! Progress of one follower, as its leader knows it.

use crate::catch_up::CatchUp;
use crate::delay::Stalls;

/// Broker epoch of requests that have none.
pub(crate) const NO_BROKER_EPOCH: i64 = -1;
/// Position of a follower that has not fetched in this epoch.
pub(crate) const UNKNOWN: i64 = -1;

/// How long a follower has been behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lag {
    /// The time since the follower's last fetch, or since the leader epoch began.
    pub silent_ms: i64,
    /// The time since the follower last had all of the leader's records.
    pub behind_ms: i64,
    /// The follower has delayed acknowledgements for `ottla.replica.delay.max.ms`.
    pub is_late: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FollowerProgress {
    pub(crate) id: i32,
    /// Epoch of the broker that sent the last fetch.
    pub(crate) broker_epoch: i64,
    /// The follower's log end offset: all records below it are on its stable storage. [`UNKNOWN`] before its first fetch.
    pub(crate) end: i64,
    /// The follower has deleted the records below this offset. Its log may start later still, if segment files at the front are
    /// missing.
    pub(crate) deleted_to: i64,
    /// The follower's log has no gap (missing segment files) from this offset on.
    pub(crate) gapless_from: i64,
    /// The last time at which the follower had all of the leader's records.
    pub(crate) caught_up_ms: i64,
    /// Since `caught_up_ms`, the follower's broker has restarted or was fenced, or the replica has lost records.
    is_interrupted: bool,
    /// Whether the follower's broker, with this broker epoch, may be in an ISR.
    pub(crate) is_eligible: bool,
    /// The follower's log has no record that the leader has deleted, and does not start after its fetch offset. Joining the ISR
    /// requires this, because if the follower becomes leader, its log start offset applies to all replicas.
    pub(crate) has_valid_start: bool,
    /// The controller removed the follower from the ISR, and it has not fetched since. Its broker may still run, but have lost the
    /// disk of this replica.
    pub(crate) is_removed: bool,
    /// The follower's broker is missing from the latest list of active brokers. This overrides a fetch that was found eligible with
    /// an older metadata image.
    pub(crate) is_inactive: bool,
    pub(crate) stalls: Stalls,
    /// At the last slow-replica check, the follower was in the ISR and had delayed acknowledgements for too long.
    pub(crate) is_late: bool,
    /// The follower's current stall began while it was in the ISR.
    pub(crate) has_stalled_in_sync: bool,
    /// The follower is kept out of the ISR because it is slow. It rejoins at once if the ISR becomes too small without it.
    pub(crate) is_held_back: bool,
    /// While the follower is outside the ISR, commits wait for it only if it was caught up within this time.
    pub(crate) awaited_lag_ms: i64,
    /// At its last fetch, the follower had reached the log end offset that the leader had at the previous fetch.
    pub(crate) keeps_up: bool,
    /// Slows producers down so that the follower can catch up. Set only while the follower is outside the ISR.
    pub(crate) catch_up: Option<Box<CatchUp>>,
    /// Whether producers had to be slowed down so that this follower could catch up, since its broker was found slow.
    pub(crate) has_slowed_producers: bool,
    /// Time of its last fetch, and the leader's log end at that time.
    fetched_ms: i64,
    leader_end_at_fetch: i64,
}

impl FollowerProgress {
    /// A follower that has not fetched yet. A member of the ISR has the full `replica.lag.time.max.ms` for its first
    /// fetch.
    pub(crate) fn new(id: i32, in_isr: bool, now_ms: i64) -> FollowerProgress {
        FollowerProgress {
            id,
            broker_epoch: NO_BROKER_EPOCH,
            end: UNKNOWN,
            gapless_from: UNKNOWN,
            deleted_to: UNKNOWN,
            caught_up_ms: if in_isr { now_ms } else { i64::MIN / 2 },
            is_interrupted: false,
            is_eligible: in_isr,
            has_valid_start: true,
            is_removed: false,
            is_inactive: false,
            stalls: Stalls::default(),
            is_late: false,
            has_stalled_in_sync: false,
            is_held_back: false,
            awaited_lag_ms: i64::MAX,
            keeps_up: false,
            catch_up: None,
            has_slowed_producers: false,
            fetched_ms: i64::MIN / 2,
            leader_end_at_fetch: i64::MAX,
        }
    }

    /// Stores a fetch at offset `end`, when the leader's log ended at `leader_end`. If the follower has reached the
    /// leader's log end of its previous fetch, it was caught up at that time.
    pub(crate) fn note(&mut self, end: i64, gapless_from: i64, leader_end: i64, now_ms: i64) {
        if end < self.end {
            self.interrupt();
        }
        if end >= leader_end {
            self.caught_up_ms = self.caught_up_ms.max(now_ms);
        } else if end >= self.leader_end_at_fetch {
            self.caught_up_ms = self.caught_up_ms.max(self.fetched_ms);
        }
        self.keeps_up = end >= leader_end.min(self.leader_end_at_fetch);
        self.is_interrupted &= !self.keeps_up;
        self.is_late &= end == self.end;
        (self.end, self.gapless_from) = (end, gapless_from);
        (self.leader_end_at_fetch, self.fetched_ms) = (leader_end, now_ms);
    }

    /// Notes that the follower's broker has restarted or was fenced, or that the replica has lost records.
    pub(crate) fn interrupt(&mut self) {
        self.is_interrupted = true;
        self.leader_end_at_fetch = i64::MAX;
        self.catch_up = None;
    }

    /// The time for which Kafka would still keep this follower in the ISR, if it would. No producer waits for a follower outside
    /// the ISR beyond that time. So a restarted, new or rebuilt replica delays nobody until it has caught up by itself.
    pub(crate) fn time_in_sync_left_ms(&self, now_ms: i64, lag_max_ms: i64) -> Option<i64> {
        let left_ms = lag_max_ms.saturating_sub(now_ms.saturating_sub(self.caught_up_ms));
        (!self.is_interrupted && left_ms >= 0).then_some(left_ms)
    }

    /// The offset up to which records may be committed while producers are slowed for this follower.
    pub(crate) fn commit_limit(&self) -> Option<i64> {
        let limit = self.catch_up.as_ref()?.commit_limit()?;
        self.is_eligible.then_some(limit.max(self.end))
    }

    pub(crate) fn lag(&self, now_ms: i64) -> Lag {
        let last_contact_ms = self.fetched_ms.max(self.caught_up_ms);
        Lag {
            silent_ms: now_ms.saturating_sub(last_contact_ms),
            behind_ms: now_ms.saturating_sub(self.caught_up_ms),
            is_late: self.is_late,
        }
    }

    /// Whether it has all records, or had them at most `within_ms` ago and was not interrupted since.
    pub(crate) fn is_close(&self, leader_end: i64, now_ms: i64, within_ms: i64) -> bool {
        self.end == leader_end || self.time_in_sync_left_ms(now_ms, within_ms).is_some()
    }

    /// Whether it has all records, or had them at most `lag_max_ms` ago.
    pub(crate) fn is_caught_up(&self, leader_end: i64, now_ms: i64, lag_max_ms: i64) -> bool {
        self.end == leader_end || now_ms.saturating_sub(self.caught_up_ms) <= lag_max_ms
    }
}
