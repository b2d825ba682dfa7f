//! Slows producers down while a follower that left the ISR after a stall would otherwise not catch up.
//!
//! Producers with acks=all wait for the slowest member of the ISR. Once that member has been removed early, the producers speed up,
//! and the follower can never catch up with them. A single pause would then cost the partition an in-sync replica for as long as
//! the load lasts. So the leader lets the high watermark rise more slowly than the follower advances, until the follower has
//! reached it.
//!
//! Producers are slowed only while Kafka would still have the follower in the ISR, and would make them wait for all of its backlog
//! (see `FollowerProgress::time_in_sync_left_ms`). Without that bound, each restart or replaced disk would slow them for as long as
//! the copy takes.
//!
//! This only delays commits, so it cannot lose a record. The slowdown also ends when the follower stalls, or when producers do not
//! slow down and their records would wait for too long.

/// The follower's rate is measured over at least this time.
const WINDOW_MS: i64 = 1_000;
/// The follower should catch up within this time.
const GOAL_MS: i64 = 10_000;
/// The minimum and maximum share of the follower's fetch rate, in thousandths, that is reserved for reducing its backlog. Producers
/// may write at the remaining rate.
const SHARE_MIN: i64 = 125;
const SHARE_MAX: i64 = 750;
/// The share rises up to this value if the follower would otherwise not return in the time that is left. If even this share is too
/// small, producers are not slowed, because their wait would gain nothing.
const SHARE_URGENT_MAX: i64 = 950;
/// Producers do not wait for a follower whose fetches are further apart than this.
const FETCH_INTERVAL_MAX_MS: i64 = 5_000;
/// If a record waits this long for its commit, the leader stops slowing producers down.
const COMMIT_DELAY_MAX_MS: i64 = 10_000;

/// Tracks how fast one follower outside the ISR catches up, and limits commits if it is too slow.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CatchUp {
    /// The follower's log end offset at the last check.
    seen_end: Option<i64>,
    /// The time since the follower's log end offset last advanced. The next field has the interval between its last two advances.
    idle_ms: i64,
    fetch_interval_ms: i64,
    window: Option<RateWindow>,
    limit: Option<CommitLimit>,
    /// A record has waited for [`COMMIT_DELAY_MAX_MS`] since the follower last kept up.
    has_given_up: bool,
}

/// The state of the partition at one slow-replica check, which the leader runs periodically.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CatchUpCheck {
    /// The time for which Kafka would still keep the follower in the ISR.
    pub(crate) time_left_ms: i64,
    /// The scheduled interval since the last check, not the measured one.
    pub(crate) elapsed_ms: i64,
    /// `ottla.replica.delay.max.ms`
    pub(crate) delay_max_ms: i64,
    pub(crate) follower_end: i64,
    /// At its last fetch, the follower had all records that the leader had at the previous fetch.
    pub(crate) keeps_up: bool,
    /// The follower joins the ISR when it reaches this offset.
    pub(crate) replicated_end: i64,
    pub(crate) leader_end: i64,
    /// Whether a producer is waiting for its records to be committed.
    pub(crate) is_awaited: bool,
}

/// One measurement of the follower's rate: its position and backlog at the start, and the time since then.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RateWindow {
    follower_end: i64,
    backlog: i64,
    elapsed_ms: i64,
    was_awaited: bool,
}

/// Limits how far the high watermark may rise while producers are slowed down. `earned` and `released` count thousandths of a
/// record after `base_offset`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CommitLimit {
    base_offset: i64,
    share: i64,
    /// How many more records may be committed because of the follower's progress: that progress, minus the share for its backlog.
    earned: i64,
    /// The part of `earned` that may be committed so far. It grows evenly until the follower's next fetch, so that producers see a
    /// steady rate and not bursts.
    released: i64,
    released_per_second: i64,
    /// The leader's log end offset of `oldest_wait_ms` ago. It measures how long records wait for their commit.
    oldest_end: i64,
    oldest_wait_ms: i64,
}

impl CatchUp {
    /// The offset up to which records may be committed. `None` while producers are not slowed.
    pub(crate) fn commit_limit(&self) -> Option<i64> {
        self.limit.as_ref().map(|limit| limit.base_offset.saturating_add(limit.released / 1000))
    }

    pub(crate) fn check(&mut self, check: &CatchUpCheck) {
        let before = self.seen_end.replace(check.follower_end).unwrap_or(check.follower_end);
        let advance = check.follower_end - before;
        self.idle_ms += check.elapsed_ms;
        self.has_given_up &= !check.keeps_up;
        if let Some(window) = &mut self.window {
            window.elapsed_ms += check.elapsed_ms;
            window.was_awaited |= check.is_awaited;
        }
        if advance > 0 {
            self.fetch_interval_ms = std::mem::take(&mut self.idle_ms).max(1);
            self.measure(check);
        }
        let time_limit_ms = (2 * self.fetch_interval_ms).max(check.delay_max_ms);
        if self.idle_ms >= time_limit_ms.min(FETCH_INTERVAL_MAX_MS) {
            self.limit = None;
        }
        let Some(limit) = &mut self.limit else { return };
        if advance > 0 {
            limit.earn(advance, self.fetch_interval_ms);
        }
        limit.release(check);
        if limit.oldest_wait_ms >= COMMIT_DELAY_MAX_MS {
            self.limit = None;
            self.has_given_up = true;
        }
    }

    /// Ends the current rate measurement once it is long enough, and starts to slow producers down if the backlog shrinks too
    /// slowly.
    fn measure(&mut self, check: &CatchUpCheck) {
        if self.window.as_ref().is_some_and(|window| window.elapsed_ms < WINDOW_MS) {
            return;
        }
        let backlog = check.replicated_end - check.follower_end;
        let follower_end = check.follower_end;
        let next = RateWindow { follower_end, backlog, elapsed_ms: 0, was_awaited: false };
        let Some(window) = self.window.replace(next) else { return };
        let advance = follower_end - window.follower_end;
        let is_too_slow = self.fetch_interval_ms >= FETCH_INTERVAL_MAX_MS;
        let is_behind = backlog > 0 && !check.keeps_up;
        if advance <= 0 || !is_behind || !window.was_awaited || self.has_given_up || is_too_slow {
            return;
        }
        let copy_ms = backlog.saturating_mul(window.elapsed_ms) / advance;
        let share_within = |time_ms: i64| copy_ms.saturating_mul(1000) / time_ms.max(1);
        let usual_share = share_within(GOAL_MS).clamp(SHARE_MIN, SHARE_MAX);
        let share = usual_share.max(share_within(check.time_left_ms - WINDOW_MS));
        let present_share = (window.backlog - backlog).saturating_mul(1000) / advance;
        match &mut self.limit {
            Some(limit) => limit.share = limit.share.max(share).min(SHARE_URGENT_MAX),
            None if present_share < share && share <= SHARE_URGENT_MAX => {
                self.limit = Some(CommitLimit::new(check.replicated_end, share));
            }
            None => {}
        }
    }
}

impl CommitLimit {
    fn new(base_offset: i64, share: i64) -> CommitLimit {
        CommitLimit {
            base_offset,
            share,
            earned: 0,
            released: 0,
            released_per_second: 0,
            oldest_end: base_offset,
            oldest_wait_ms: 0,
        }
    }

    fn earn(&mut self, advance: i64, fetch_interval_ms: i64) {
        self.earned = self.earned.saturating_add(advance.saturating_mul(1000 - self.share));
        let unreleased = self.earned - self.released;
        self.released_per_second = unreleased.saturating_mul(1000) / fetch_interval_ms;
    }

    fn release(&mut self, check: &CatchUpCheck) {
        let more = self.released_per_second.saturating_mul(check.elapsed_ms) / 1000;
        self.released = self.released.saturating_add(more.max(1)).min(self.earned);
        if check.replicated_end >= self.oldest_end {
            self.oldest_end = check.leader_end;
            self.oldest_wait_ms = 0;
        } else {
            self.oldest_wait_ms += check.elapsed_ms;
        }
    }
}
