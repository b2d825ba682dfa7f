//! This node's replica of one partition: its role, its epoch, and the requests that wait for it. The log reports its
//! progress here. The replica never writes to the log by itself.
//!
//! Lock order: role, then the log's state. A change of the role holds `role` while it changes the log, so that no
//! append or commit that began in one epoch ends in another.
//!
//! The *slow-replica check* (ADR 57) lets a leader find a follower that delays commits.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_config::ThrottledReplicas;
use ottla_env::Env;
use ottla_log::{MovedOffset, Offsets, ProgressListener, TopicIdPartition};
use ottla_protocol::ErrorCode;
use ottla_replica::leader::{self, LeaderAction};
use ottla_replica::{Follower, Leader};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::commits::{CommitDelay, CommitWaits, NO_EPOCH};
use super::replica_context::{PartitionKey, ReplicaContext};
use super::watchers::PartitionWatchers;
use super::whole_copy::WholeCopy;

/// The role of this node in a partition.
pub(super) enum ReplicaRole {
    /// The metadata has assigned no role yet, or the disk has failed.
    Nothing,
    /// The leader of a partition with a single replica: records are committed when they are on its own disk.
    Alone,
    Leader(Box<Leader>),
    Follower(Box<Follower>),
}

/// Role and epoch, packed in one word that can be read without a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RoleAndEpoch {
    pub(super) epoch: i32,
    pub(super) role: RoleKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RoleKind {
    Nothing,
    Alone,
    Leader,
    Follower,
}

impl RoleAndEpoch {
    /// Asserts that `role` is this one, and that commits are awaited in this epoch exactly if the node leads.
    fn assert_matches(self, role: &ReplicaRole, commit_epoch: i32) {
        let (kind, epoch) = match role {
            ReplicaRole::Nothing => (RoleKind::Nothing, self.epoch),
            ReplicaRole::Alone => (RoleKind::Alone, self.epoch),
            ReplicaRole::Leader(leader) => (RoleKind::Leader, leader.leader_epoch()),
            ReplicaRole::Follower(follower) => (RoleKind::Follower, follower.leader_epoch()),
        };
        let held = RoleAndEpoch { epoch, role: kind };
        assert_eq!(self, held, "role and leader epoch change together");
        let leads = matches!(kind, RoleKind::Alone | RoleKind::Leader);
        let led_epoch = if leads { epoch } else { NO_EPOCH };
        assert_eq!(commit_epoch, led_epoch, "the waits for commits end with their leader epoch");
    }

    fn pack(self) -> u64 {
        let role = match self.role {
            RoleKind::Nothing => 0,
            RoleKind::Alone => 1,
            RoleKind::Leader => 2,
            RoleKind::Follower => 3,
        };
        u64::from(self.epoch.cast_unsigned()) << 2 | role
    }

    #[inline]
    fn unpack(word: u64) -> RoleAndEpoch {
        let role = match word & 3 {
            0 => RoleKind::Nothing,
            1 => RoleKind::Alone,
            2 => RoleKind::Leader,
            _ => RoleKind::Follower,
        };
        let epoch = u32::try_from(word >> 2).expect("a packed epoch has 32 bits").cast_signed();
        RoleAndEpoch { epoch, role }
    }
}

/// This node's replica of one partition.
pub(crate) struct Replica<E: Env> {
    pub(super) key: PartitionKey,
    pub(super) node_wide: Arc<ReplicaContext<E>>,
    role_and_epoch: AtomicU64,
    /// Whether enough replicas are in sync for `acks=all`.
    has_enough: AtomicBool,
    /// Whether this replica is throttled as a leader, and as a follower (KIP-73).
    sends_throttled: AtomicBool,
    fetches_throttled: AtomicBool,
    pub(super) is_reassigning: AtomicBool,
    /// Whether this partition is already in the list for the next slow-replica check.
    pub(super) is_check_due: AtomicBool,
    /// End of the records that this node has acknowledged with acks=1 without waiting for its followers. It is 0 on a follower.
    pub(super) acknowledged_end: AtomicI64,
    /// The part of those records whose responses were written. It outlasts the leadership, so that a truncation can report them.
    pub(super) confirmed_end: AtomicI64,
    /// The epoch in which this node last became the leader. A reassignment raises the epoch without a change of the leader.
    pub(super) first_led_epoch: AtomicI32,
    pub(super) whole_copy: WholeCopy,
    pub(super) role: Mutex<ReplicaRole>,
    pub(super) watchers: Arc<PartitionWatchers>,
    pub(super) commits: CommitWaits,
    /// Notified when a follower fetches. Created by the first request that waits for that.
    pub(super) followers: OnceLock<Box<Notify>>,
}

impl<E: Env> Replica<E> {
    pub(super) fn new(key: PartitionKey, node_wide: Arc<ReplicaContext<E>>) -> Arc<Replica<E>> {
        let role_and_epoch = RoleAndEpoch { epoch: -1, role: RoleKind::Nothing };
        Arc::new(Replica {
            key,
            node_wide,
            role_and_epoch: AtomicU64::new(role_and_epoch.pack()),
            has_enough: AtomicBool::new(true),
            sends_throttled: AtomicBool::new(false),
            fetches_throttled: AtomicBool::new(false),
            is_reassigning: AtomicBool::new(false),
            is_check_due: AtomicBool::new(false),
            acknowledged_end: AtomicI64::new(0),
            confirmed_end: AtomicI64::new(0),
            first_led_epoch: AtomicI32::new(NO_EPOCH),
            whole_copy: WholeCopy::default(),
            role: Mutex::new(ReplicaRole::Nothing),
            watchers: Arc::default(),
            commits: CommitWaits::default(),
            followers: OnceLock::new(),
        })
    }

    pub(super) fn role_and_epoch(&self) -> RoleAndEpoch {
        RoleAndEpoch::unpack(self.role_and_epoch.load(Ordering::SeqCst))
    }

    /// Publishes the role. Call it with the role locked.
    pub(super) fn publish_role(&self, epoch: i32, role: RoleKind) {
        self.role_and_epoch.store(RoleAndEpoch { epoch, role }.pack(), Ordering::SeqCst);
    }

    /// Ends a change of the role: asserts that requests and waits see the new role, and then unlocks it.
    pub(super) fn unlock_changed(&self, role: MutexGuard<'_, ReplicaRole>) {
        self.role_and_epoch().assert_matches(&role, self.commits.epoch());
    }

    pub(super) fn has_enough_in_sync(&self) -> bool {
        self.has_enough.load(Ordering::SeqCst)
    }

    /// Whether records for followers that lag behind are throttled.
    pub(super) fn sends_throttled(&self) -> bool {
        self.sends_throttled.load(Ordering::Relaxed)
    }

    /// Whether this replica's fetches are throttled.
    pub(super) fn fetches_throttled(&self) -> bool {
        self.fetches_throttled.load(Ordering::Relaxed)
    }

    /// Sets whether this replica is in the topic's lists of throttled replicas.
    pub(super) fn throttle(&self, leaders: &ThrottledReplicas, followers: &ThrottledReplicas) {
        let holds = |listed: &ThrottledReplicas| listed.holds(self.key.1, self.node_wide.node_id());
        self.sends_throttled.store(holds(leaders), Ordering::Relaxed);
        self.fetches_throttled.store(holds(followers), Ordering::Relaxed);
    }

    pub(super) fn set_has_enough(&self, has_enough: bool) {
        self.has_enough.store(has_enough, Ordering::SeqCst);
    }

    /// Schedules this partition for the next slow-replica check.
    pub(super) fn schedule_check(&self) {
        if !self.is_check_due.load(Ordering::SeqCst)
            && !self.is_check_due.swap(true, Ordering::SeqCst)
        {
            self.node_wide.schedule_check(self.key);
        }
    }

    /// Wakes requests that wait for a follower's progress, after a fetch or a change of the role.
    pub(super) fn followers_moved(&self) {
        if let Some(followers) = self.followers.get() {
            followers.notify_waiters();
        }
    }

    /// Carries out the actions of the leader's state machine. Call it with the role locked.
    pub(super) fn carry_out(&self, leader: &Leader, actions: &[LeaderAction], raise: &dyn Fn(i64)) {
        self.set_has_enough(leader.has_enough_in_sync());
        for action in actions {
            match action {
                LeaderAction::RaiseHighWatermark(offset) => raise(*offset),
                LeaderAction::AlterPartition(proposal) => {
                    self.node_wide.propose(self.key, proposal.clone())
                }
                LeaderAction::IsrChanged => {
                    tracing::debug!(
                        topic_id = %self.key.0, partition = self.key.1,
                        isr = ?leader.isr().committed(),
                        "the in-sync replicas of this partition changed"
                    );
                }
            }
        }
    }
}

impl<E: Env> ProgressListener for Replica<E> {
    fn on_progress(&self, _partition: &TopicIdPartition, offsets: Offsets, moved: MovedOffset) {
        match moved {
            MovedOffset::LogEnd => self.watchers.extended(),
            MovedOffset::HighWatermark => {
                let outcome = if self.has_enough_in_sync() {
                    Ok(())
                } else {
                    Err(ErrorCode::NotEnoughReplicasAfterAppend)
                };
                self.commits.passed(offsets.high_watermark, outcome);
                self.watchers.progressed();
            }
        }
    }

    fn on_durable(&self, offsets: Offsets, raise: &dyn Fn(i64)) {
        if self.role_and_epoch().role != RoleKind::Leader {
            return;
        }
        let mut role = self.role.lock();
        let ReplicaRole::Leader(leader) = &mut *role else { return };
        let Offsets { durable_end, log_end, .. } = offsets;
        let mut actions = Vec::new();
        let event = leader::LeaderEvent::Durable { durable_end, log_end };
        leader.handle(self.node_wide.now_ms(), event, &mut actions);
        if !actions.is_empty() {
            self.commits.set_raised_by(CommitDelay::Replica(self.node_wide.node_id()));
        }
        self.carry_out(leader, &actions, raise);
    }
}

#[cfg(test)]
mod tests {
    use super::{Follower, NO_EPOCH, ReplicaRole, RoleAndEpoch, RoleKind};

    fn follower_in(epoch: i32) -> ReplicaRole {
        ReplicaRole::Follower(Box::new(Follower::new(1, epoch, 100)))
    }

    #[test]
    #[should_panic(expected = "role and leader epoch change together")]
    fn a_role_with_another_epoch_than_the_published_one_is_a_bug() {
        let published = RoleAndEpoch { epoch: 4, role: RoleKind::Follower };
        published.assert_matches(&follower_in(5), NO_EPOCH);
    }

    #[test]
    #[should_panic(expected = "the waits for commits end with their leader epoch")]
    fn a_follower_with_waits_for_commits_is_a_bug() {
        let published = RoleAndEpoch { epoch: 5, role: RoleKind::Follower };
        published.assert_matches(&follower_in(5), 4);
    }

    #[test]
    fn role_and_epoch_survive_packing() {
        for epoch in [-1, 0, 7, i32::MAX] {
            for role in [RoleKind::Nothing, RoleKind::Alone, RoleKind::Leader, RoleKind::Follower] {
                let role_and_epoch = RoleAndEpoch { epoch, role };
                assert_eq!(RoleAndEpoch::unpack(role_and_epoch.pack()), role_and_epoch);
            }
        }
    }
}
