//! Leader of one partition in one epoch: progress of the followers, high watermark, and proposals for the ISR.
//!
//! `high_watermark <= replicated_end <= durable_end <= log_end`. The high watermark is the lowest durable position in the maximal
//! ISR. Within an epoch it never falls. It does not rise while the ISR is smaller than `min.insync.replicas` (KIP-966), so every
//! record acknowledged with acks=all is on at least that many replicas. The ISR and `min.insync.replicas` must come from the same
//! metadata image, because the controller uses the same two values to decide which replicas stay eligible leader replicas.

use ottla_plant::{Plant, planted};
use smallvec::SmallVec;

use crate::isr::{Isr, IsrMember};
use crate::progress::{FollowerProgress, Lag, UNKNOWN};

mod altered;
mod fetched;
mod isr_change;
mod slow_replicas;

pub use altered::{AlterOutcome, Altered};
pub use fetched::{FetchVerdict, FollowerFetch, FollowerGaps};
use slow_replicas::LastCheck;
pub use slow_replicas::SlowReplicaCheck;

/// State of a partition, as stored by the controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionState<'a> {
    pub replicas: &'a [i32],
    pub isr: &'a [i32],
    pub leader_epoch: i32,
    pub partition_epoch: i32,
}

/// Positions in the leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderLogOffsets {
    pub high_watermark: i64,
    /// All records below this offset are on this node's stable storage.
    pub durable_end: i64,
    pub log_end: i64,
    /// First offset of this leader's epoch.
    pub epoch_start: i64,
}

/// Settings that may change while the replica leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderSettings {
    /// `replica.lag.time.max.ms`
    pub lag_max_ms: i64,
    /// `min.insync.replicas`
    pub min_insync: usize,
}

/// Events that a leader handles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaderEvent<'a> {
    /// More records are on this node's stable storage.
    Durable { durable_end: i64, log_end: i64 },
    /// A follower fetched.
    Fetched(FollowerFetch),
    /// The controller stored a new state of the partition, in the same leader epoch. The settings come from the same metadata
    /// image.
    Changed(PartitionState<'a>, LeaderSettings),
    /// The controller's AlterPartition response to a proposed ISR; see [`LeaderAction::AlterPartition`].
    Altered(Altered<'a>),
    /// New settings.
    Configured(LeaderSettings),
    /// The set of brokers that may be in an ISR has changed. The event lists all such brokers, with their broker epochs.
    Brokers(&'a [IsrMember]),
    /// Time has passed.
    Tick,
    /// The periodic slow-replica check. It is sent while acknowledgements wait, or while [`Leader::has_returning_follower`] is
    /// true.
    SlowReplicaCheck(SlowReplicaCheck<'a>),
}

/// Actions for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaderAction {
    /// All records below this offset are committed.
    RaiseHighWatermark(i64),
    /// Propose this ISR to the controller.
    AlterPartition(Proposal),
    /// The ISR has changed. Waiting producers may succeed or fail because of this.
    IsrChanged,
}

/// An AlterPartition request for the controller: the new ISR, and the leader epoch and partition epoch that it is based on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub isr: SmallVec<IsrMember, 5>,
    /// The ISR member to which the leader wants to transfer leadership. The ISR stays as it is.
    pub successor: Option<i32>,
}

/// The state machine of a partition's leader, for one leader epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    node_id: i32,
    broker_epoch: i64,
    leader_epoch: i32,
    /// First offset of this epoch. All records that earlier leaders committed are below it.
    epoch_start: i64,
    partition_epoch: i32,
    /// All replicas except this node, in the order of the assignment.
    followers: SmallVec<FollowerProgress, 2>,
    isr: Isr,
    /// The controller rejected a proposal. The leader proposes no new members before this time.
    no_growth_until_ms: i64,
    /// Until this time, an earlier proposal that got no response may still take effect.
    in_flight_until_ms: i64,
    high_watermark: i64,
    /// The high watermark as it would be without `min.insync.replicas`. A follower must reach this offset to join the ISR. The real
    /// high watermark is not enough: it stands still while too few replicas are in sync, producers with acks=1 keep writing, and
    /// the new member may become the next leader.
    replicated_end: i64,
    durable_end: i64,
    log_end: i64,
    settings: LeaderSettings,
    last_check: LastCheck,
}

impl Leader {
    /// Starts to lead in a new epoch. The positions of the followers are not known yet.
    pub fn new(
        now_ms: i64,
        me: IsrMember,
        state: &PartitionState<'_>,
        log: &LeaderLogOffsets,
        settings: LeaderSettings,
        out: &mut Vec<LeaderAction>,
    ) -> Leader {
        let mut leader = Leader {
            node_id: me.id,
            broker_epoch: me.broker_epoch,
            leader_epoch: state.leader_epoch,
            epoch_start: log.epoch_start,
            partition_epoch: state.partition_epoch,
            followers: SmallVec::new(),
            isr: Isr::new(state.isr),
            no_growth_until_ms: i64::MIN,
            in_flight_until_ms: i64::MIN,
            high_watermark: log.high_watermark,
            replicated_end: log.high_watermark,
            durable_end: log.durable_end,
            log_end: log.log_end,
            settings,
            last_check: LastCheck::default(),
        };
        leader.assign(state.replicas, now_ms);
        leader.commit(now_ms, out);
        leader
    }

    /// Handles an event, and adds the actions for the caller to `out`. `now_ms` must never decrease.
    pub fn handle(&mut self, now_ms: i64, event: LeaderEvent<'_>, out: &mut Vec<LeaderAction>) {
        match event {
            LeaderEvent::Durable { durable_end, log_end } => {
                self.log_end = self.log_end.max(log_end);
                self.durable_end = self.durable_end.max(durable_end);
            }
            LeaderEvent::Fetched(fetch) => self.fetched(now_ms, &fetch, out),
            LeaderEvent::Changed(state, settings) => {
                self.settings = settings;
                self.changed(now_ms, &state, out);
            }
            LeaderEvent::Altered(altered) => self.altered(now_ms, &altered, out),
            LeaderEvent::Configured(settings) => self.settings = settings,
            LeaderEvent::Brokers(active) => self.brokers_changed(active),
            LeaderEvent::Tick => self.tick(now_ms, out),
            LeaderEvent::SlowReplicaCheck(check) => self.check_slow_replicas(now_ms, &check, out),
        }
        self.commit(now_ms, out);
    }

    /// Latest time for the next `Tick`.
    pub fn deadline_ms(&self) -> Option<i64> {
        if let Some(pending) = &self.isr.pending {
            return pending.retry_at_ms;
        }
        let lagging = self.in_isr().filter(|follower| follower.end != self.log_end);
        let lag_max_ms = self.settings.lag_max_ms;
        lagging.map(|follower| follower.caught_up_ms.saturating_add(lag_max_ms + 1)).min()
    }

    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Partition epoch of the newest state that this leader knows.
    pub fn partition_epoch(&self) -> i32 {
        self.partition_epoch
    }

    pub fn isr(&self) -> &Isr {
        &self.isr
    }

    /// End of the committed records, as far as this leader knows.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// End of the records that all in-sync replicas have. It is above the high watermark while too few replicas are in sync.
    pub fn replicated_end(&self) -> i64 {
        self.replicated_end
    }

    /// Whether the high watermark has reached the start of this epoch. Before that it may be lower than the previous
    /// leader's, and consumers would see it fall.
    pub fn knows_committed_end(&self) -> bool {
        self.high_watermark >= self.epoch_start
    }

    /// Whether the ISR is large enough for acks=all.
    pub fn has_enough_in_sync(&self) -> bool {
        self.isr.committed.len() >= self.min_insync() || planted(Plant::MinInsyncForgotten)
    }

    /// The effective `min.insync.replicas`, which is capped at the number of replicas.
    fn min_insync(&self) -> usize {
        self.settings.min_insync.min(self.followers.len() + 1)
    }

    /// Whether broker `id` is one of the partition's followers.
    pub fn follows(&self, id: i32) -> bool {
        self.followers.iter().any(|follower| follower.id == id)
    }

    /// Node ids of all followers.
    pub fn followers(&self) -> impl Iterator<Item = i32> {
        self.followers.iter().map(|follower| follower.id)
    }

    /// Log end of a follower; `None` before its first fetch in this epoch.
    pub fn position_of(&self, id: i32) -> Option<i64> {
        let follower = self.followers.iter().find(|follower| follower.id == id)?;
        (follower.end != UNKNOWN).then_some(follower.end)
    }

    /// How far a follower lags in time. It explains why the follower leaves the ISR.
    pub fn lag_of(&self, id: i32, now_ms: i64) -> Option<Lag> {
        let follower = self.followers.iter().find(|follower| follower.id == id)?;
        Some(follower.lag(now_ms))
    }

    /// Whether a consumer may fetch from this follower: it is in sync and has all records from `offset` on.
    pub fn serves(&self, id: i32, offset: i64) -> bool {
        self.followers.iter().any(|follower| {
            follower.id == id
                && self.isr.committed.contains(&id)
                && follower.end >= offset
                && (follower.gapless_from..=follower.end).contains(&offset)
        })
    }

    /// The low watermark for DeleteRecords: the lowest log start offset of this leader (`own`) and of the followers for which
    /// `is_alive` is true. Followers in the ISR or in a pending proposal count even if they are not alive, because they may be
    /// elected without another fetch. Missing files at the front of a follower's log do not count as deleted.
    pub fn low_watermark(&self, own: i64, is_alive: impl Fn(i32) -> bool) -> i64 {
        let counts = |id: i32| is_alive(id) || self.isr.maximal_contains(id);
        let counted = self.followers.iter().filter(|follower| counts(follower.id));
        counted.map(|follower| follower.deleted_to).chain([own]).min().unwrap_or(own)
    }

    /// The followers outside the ISR for which producers are being slowed, so that these followers can catch up.
    pub fn slowed_for(&self) -> impl Iterator<Item = i32> {
        self.followers.iter().filter(|one| one.commit_limit().is_some()).map(|one| one.id)
    }

    /// Raises the high watermark to the lowest durable offset of the leader, the maximal ISR and the followers that are about to
    /// join. A follower that is catching up may limit it further.
    fn commit(&mut self, now_ms: i64, out: &mut Vec<LeaderAction>) {
        let limit = |follower: &FollowerProgress| {
            let counts =
                self.isr.maximal_contains(follower.id) || self.is_joining(follower, now_ms);
            if counts { Some(follower.end) } else { follower.commit_limit() }
        };
        let others = self.followers.iter().filter_map(limit).min();
        let own =
            if planted(Plant::PartitionCountsUnsynced) { self.log_end } else { self.durable_end };
        let lowest = others.unwrap_or(i64::MAX).min(own);
        self.replicated_end = self.replicated_end.max(lowest);
        if lowest > self.high_watermark && self.has_enough_in_sync() {
            self.high_watermark = lowest;
            out.push(LeaderAction::RaiseHighWatermark(lowest));
        }
        assert!(self.high_watermark <= self.log_end, "the high watermark is not above the log end");
    }

    /// Whether a follower is about to join the ISR. The high watermark waits for such a follower too, because otherwise it would
    /// never catch up with a busy leader.
    ///
    /// Kafka waits for any follower that was caught up within `replica.lag.time.max.ms`, which blocks producers until the follower
    /// has copied its backlog. Ottla waits that long only if the ISR is too small without the follower, and never for the backlog of
    /// a restart.
    fn is_joining(&self, follower: &FollowerProgress, now_ms: i64) -> bool {
        let was_caught_up = |within_ms| follower.is_close(self.log_end, now_ms, within_ms);
        if !follower.is_eligible || follower.end == UNKNOWN {
            return false;
        }
        was_caught_up(self.settings.lag_max_ms)
            && (!follower.is_held_back && was_caught_up(follower.awaited_lag_ms)
                || self.needs_more_in_sync())
    }

    /// Applies the list of replicas. Replicas that stay keep their progress.
    fn assign(&mut self, replicas: &[i32], now_ms: i64) {
        let mut known = std::mem::take(&mut self.followers);
        for id in replicas.iter().filter(|id| **id != self.node_id) {
            let follower = match known.iter().position(|follower| follower.id == *id) {
                Some(at) => known.swap_remove(at),
                None => FollowerProgress::new(*id, self.isr.committed.contains(id), now_ms),
            };
            self.followers.push(follower);
        }
    }

    fn in_isr(&self) -> impl Iterator<Item = &FollowerProgress> {
        self.followers.iter().filter(|follower| self.isr.committed.contains(&follower.id))
    }

    fn brokers_changed(&mut self, active: &[IsrMember]) {
        for follower in &mut self.followers {
            let broker = active.iter().find(|member| member.id == follower.id);
            follower.is_inactive = broker.is_none();
            if follower.is_inactive {
                follower.interrupt();
            }
            follower.is_eligible = !follower.is_removed
                && broker.is_some_and(|broker| {
                    is_current_epoch(follower.broker_epoch, broker.broker_epoch)
                });
        }
    }
}

/// Whether a fetch came from the broker's current registration. Old fetch versions have no broker epoch, and are accepted.
fn is_current_epoch(fetched: i64, registered: i64) -> bool {
    fetched == crate::progress::NO_BROKER_EPOCH || fetched == registered
}

#[cfg(test)]
mod tests;
