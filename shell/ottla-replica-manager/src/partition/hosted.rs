//! A partition with a replica on this node: its log, and this node's role in it.
//!
//! The metadata determines the role, which [`HostedPartition::lead`] and [`HostedPartition::follow`] set. Requests
//! call [`HostedPartition::check_leader`], and wait with [`HostedPartition::committed`].
//!
//! The *slow-replica check* (ADR 57) lets a leader find a follower that delays commits, so that it can be removed from the ISR
//! early.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_config::ThrottledReplicas;
use ottla_env::Env;
use ottla_log::{LogConfig, LogError, PartitionLog, ProgressListener};
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_replica::leader::{
    self, Altered, FetchVerdict, FollowerFetch, LeaderLogOffsets, SlowReplicaCheck,
};
use ottla_replica::{Follower, IsrMember, Leader, PartitionState};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use super::commits::{CommitDelay, Ticket};
use super::replica::{Replica, ReplicaRole, RoleKind};
use super::replica_context::ReplicaContext;
use super::watchers::PartitionWatchers;

/// The settings of a topic that concern its partitions.
pub(crate) struct TopicSettings {
    pub(crate) log: Arc<LogConfig>,
    pub(crate) validation: Option<Arc<ottla_validation::TopicValidation>>,
    pub(crate) throttled_leaders: ThrottledReplicas,
    pub(crate) throttled_followers: ThrottledReplicas,
}

/// The leadership of this node in one epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    pub epoch: i32,
    /// Whether the partition has followers. If so, their fetch offsets determine which records are committed.
    pub with_others: bool,
}

/// Leader epoch sent by clients that do not track epochs.
const NO_EPOCH: i32 = -1;

/// A partition with a replica on this node.
pub struct HostedPartition<E: Env> {
    pub log: Arc<PartitionLog<E>>,
    pub(super) replica: Arc<Replica<E>>,
}

impl<E: Env> HostedPartition<E> {
    /// Creates a partition without a role. The metadata will assign one.
    pub(super) fn new(
        log: Arc<PartitionLog<E>>,
        node_wide: Arc<ReplicaContext<E>>,
    ) -> Arc<HostedPartition<E>> {
        let replica = Replica::new((log.id().topic_id, log.id().partition), node_wide);
        log.on_progress(Arc::clone(&replica) as Arc<dyn ProgressListener>);
        Arc::new(HostedPartition { log, replica })
    }

    /// The name of its topic.
    pub fn topic(&self) -> &Str {
        &self.log.id().topic
    }

    /// The id of its topic.
    pub fn topic_id(&self) -> Uuid {
        self.log.id().topic_id
    }

    /// The partition's index in its topic.
    pub fn index(&self) -> i32 {
        self.log.id().partition
    }

    /// Fetches that wait for records of this partition.
    pub fn watchers(&self) -> &Arc<PartitionWatchers> {
        &self.replica.watchers
    }

    /// The leader epoch in which this node leads or follows.
    pub fn leader_epoch(&self) -> i32 {
        self.replica.role_and_epoch().epoch
    }

    /// Whether this node is the leader, with or without followers.
    pub fn is_leader(&self) -> bool {
        matches!(self.replica.role_and_epoch().role, RoleKind::Alone | RoleKind::Leader)
    }

    /// Whether this node is the leader and there are followers.
    pub(crate) fn leads_others(&self) -> bool {
        self.replica.role_and_epoch().role == RoleKind::Leader
    }

    /// NOT_LEADER_OR_FOLLOWER unless this node is the leader.
    pub fn check_leader(&self) -> Result<(), ErrorCode> {
        if self.is_leader() { Ok(()) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    /// This node's leadership. Epoch and role are read together, because they may change between two reads.
    pub fn leadership(&self) -> Result<Leadership, ErrorCode> {
        let role_and_epoch = self.replica.role_and_epoch();
        match role_and_epoch.role {
            RoleKind::Alone => Ok(Leadership { epoch: role_and_epoch.epoch, with_others: false }),
            RoleKind::Leader => Ok(Leadership { epoch: role_and_epoch.epoch, with_others: true }),
            RoleKind::Follower | RoleKind::Nothing => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// NOT_LEADER_OR_FOLLOWER unless this node has a role. Consumers may fetch from followers too (KIP-392).
    pub fn check_replica(&self) -> Result<(), ErrorCode> {
        match self.replica.role_and_epoch().role {
            RoleKind::Nothing => Err(ErrorCode::NotLeaderOrFollower),
            RoleKind::Alone | RoleKind::Leader | RoleKind::Follower => Ok(()),
        }
    }

    /// Compares the leader epoch that a client sent with the current one. Accepts -1 from clients that do not track
    /// epochs.
    pub fn check_leader_epoch(&self, client_epoch: i32) -> Result<(), ErrorCode> {
        let current = self.leader_epoch();
        match client_epoch {
            epoch if epoch == NO_EPOCH || epoch == current => Ok(()),
            epoch if epoch < current => Err(ErrorCode::FencedLeaderEpoch),
            _ => Err(ErrorCode::UnknownLeaderEpoch),
        }
    }

    /// Whether enough replicas are in sync for `acks=all`.
    pub fn has_enough_in_sync(&self) -> bool {
        self.replica.has_enough_in_sync()
    }

    /// Notes a batch with acks=1 that ends at `last_offset`. Returns whether it may be acknowledged before the followers have it.
    ///
    /// A shutdown first sets its flag and then reads this offset. Here the order is the opposite, so at least one of the two sees
    /// the other.
    pub fn acknowledge_early(&self, last_offset: i64) -> bool {
        // The shutdown may have begun during the append. It must not report this batch as acknowledged and lost.
        if self.replica.node_wide.is_stopping() {
            return false;
        }
        self.replica.acknowledged_end.fetch_max(last_offset + 1, Ordering::SeqCst);
        !self.replica.node_wide.is_stopping()
    }

    /// End of the records that this leader has acknowledged with acks=1 without waiting for its followers.
    pub(crate) fn acknowledged_end(&self) -> i64 {
        self.replica.acknowledged_end.load(Ordering::SeqCst)
    }

    /// Whether this node is the leader, and its high watermark has reached all that earlier leaders may have committed. Until then
    /// the high watermark may be lower than one that consumers have already seen.
    pub fn knows_committed_end(&self) -> bool {
        match &*self.replica.role.lock() {
            ReplicaRole::Leader(leader) => leader.knows_committed_end(),
            ReplicaRole::Alone => true,
            ReplicaRole::Follower(_) | ReplicaRole::Nothing => false,
        }
    }

    /// Waits until the record at `offset`, appended in `epoch`, is committed: on stable storage of all in-sync replicas. The caller
    /// must have appended the record and started the write. If the disk fails, the wait ends when this node notices the failure.
    pub async fn committed(&self, epoch: i32, offset: i64) -> Result<(), ErrorCode> {
        let ticket = Ticket::new(1, Arc::new(Notify::new()));
        self.await_commit(epoch, offset, &ticket, 0);
        while !ticket.is_done() {
            ticket.changed().await;
        }
        ticket.outcome(0).unwrap_or(Err(ErrorCode::UnknownServerError))
    }

    /// Adds a wait for the commit of the record at `offset` to a ticket.
    pub fn await_commit(&self, epoch: i32, offset: i64, ticket: &Arc<Ticket>, place: usize) {
        let commits = &self.replica.commits;
        commits.wait(epoch, offset, ticket, place);
        // The high watermark may have passed the offset before the wait was added.
        commits.passed(self.log.offsets().high_watermark, Ok(()));
        if self.leads_others() {
            self.replica.schedule_check();
        }
    }

    /// The first phase of the slow-replica check. Adds the followers that have advanced since the last check to `advancing`, and
    /// reports the stalls that have ended to the node's record of slow brokers.
    pub(crate) fn prepare_slow_replica_check(
        &self,
        check: SlowReplicaCheck<'_>,
        advancing: &mut BTreeSet<i32>,
    ) {
        let node_wide = &self.replica.node_wide;
        let check = SlowReplicaCheck { is_lag_expected: self.is_lag_expected(), ..check };
        self.with_leader(|leader| {
            advancing.extend(leader.advancing());
            leader.report_stalls(node_wide.now_ms(), &check, &mut node_wide.slow_brokers.lock());
        });
    }

    fn is_lag_expected(&self) -> bool {
        self.is_reassigning() || self.sends_throttled() || self.fetches_throttled()
    }

    /// Lets the leader check whether a replica delays commits, and schedules another check if one is needed. Adds the followers for
    /// which producers are being slowed to `slowed_for`.
    pub(crate) fn check_slow_replicas(
        &self,
        check: SlowReplicaCheck<'_>,
        slowed_for: &mut Vec<i32>,
    ) {
        // Clear the flag first, so that a request that begins to wait during this check schedules the next check.
        self.replica.is_check_due.store(false, Ordering::SeqCst);
        let is_awaited = self.replica.commits.is_awaited();
        let check =
            SlowReplicaCheck { is_awaited, is_lag_expected: self.is_lag_expected(), ..check };
        let mut is_changing = false;
        self.as_leader(|leader| {
            if leader.has_returning_follower() {
                leader.note_deleted(self.log.deleted_to());
            }
            self.step(leader, leader::LeaderEvent::SlowReplicaCheck(check));
            if is_awaited || leader.has_returning_follower() {
                self.replica.schedule_check();
            }
            is_changing = leader.isr().is_pending();
            slowed_for.extend(leader.slowed_for());
        });
        // The ISR is about to change. If a follower's removal completes pending requests, their delay must be attributed to it.
        if is_changing {
            self.note_slowest_replica();
        }
    }

    /// Tells the requests that wait for a commit which replica delays them: a follower for which producers are being slowed, or
    /// else the in-sync replica with the fewest records.
    pub fn note_slowest_replica(&self) {
        let slowest = |leader: &Leader| {
            if let Some(follower) = leader.slowed_for().next() {
                return CommitDelay::CatchUp(follower);
            }
            let in_sync = leader.followers().filter(|id| leader.isr().maximal_contains(*id));
            let followers = in_sync.map(|id| (leader.position_of(id), id));
            let own = (Some(self.log.offsets().durable_end), self.replica.node_wide.node_id());
            let least = followers.fold(own, |least, one| if one.0 < least.0 { one } else { least });
            CommitDelay::Replica(least.1)
        };
        self.replica.commits.note_slowest(|| self.with_leader(slowest));
    }

    /// Makes this node the leader, or updates its leadership, as the metadata says.
    pub(super) fn lead(
        &self,
        state: &PartitionState<'_>,
        config: &LogConfig,
    ) -> Result<(), LogError> {
        let replica = &*self.replica;
        let node_wide = &replica.node_wide;
        let alone = state.replicas.iter().all(|id| *id == node_wide.node_id());
        let mut role = replica.role.lock();
        let before = replica.role_and_epoch();
        let is_newer = before.epoch != state.leader_epoch || !self.is_leader();
        if !is_newer {
            match &mut *role {
                ReplicaRole::Leader(leader) if !alone => {
                    let settings = node_wide.settings(config.min_insync_replicas);
                    self.step(leader, leader::LeaderEvent::Changed(*state, settings));
                    return Ok(());
                }
                ReplicaRole::Alone if alone => return Ok(()),
                _ => {}
            }
        }
        self.log.set_replicated(!alone)?;
        self.log.lead(state.leader_epoch)?;
        if !self.is_leader() {
            replica.first_led_epoch.store(state.leader_epoch, Ordering::SeqCst);
        }
        replica.commits.begin(state.leader_epoch);
        if alone {
            *role = ReplicaRole::Alone;
            replica.set_has_enough(true);
            replica.publish_role(state.leader_epoch, RoleKind::Alone);
        } else {
            replica.publish_role(state.leader_epoch, RoleKind::Leader);
            let mut leader = Box::new(self.new_leader(state, config));
            // The log may have reported durable records before this leader state existed, so pass them on now.
            let offsets = self.log.offsets();
            let durable_end = offsets.durable_end;
            let log_end = offsets.log_end;
            self.step(&mut leader, leader::LeaderEvent::Durable { durable_end, log_end });
            *role = ReplicaRole::Leader(leader);
        }
        replica.unlock_changed(role);
        if is_newer {
            self.watchers().wake_all();
        }
        Ok(())
    }

    fn new_leader(&self, state: &PartitionState<'_>, config: &LogConfig) -> Leader {
        let node_wide = &self.replica.node_wide;
        let offsets = self.log.offsets();
        let own_epoch = self.log.last_epoch().filter(|last| last.epoch == state.leader_epoch);
        let own = LeaderLogOffsets {
            high_watermark: offsets.high_watermark,
            durable_end: offsets.durable_end,
            log_end: offsets.log_end,
            epoch_start: own_epoch.map_or(offsets.log_end, |own_epoch| own_epoch.start_offset),
        };
        let settings = node_wide.settings(config.min_insync_replicas);
        let mut actions = Vec::new();
        let leader =
            Leader::new(node_wide.now_ms(), node_wide.me(), state, &own, settings, &mut actions);
        self.carry_out(&leader, &actions);
        leader
    }

    /// Makes this node a follower in `epoch`. A negative `leader` means that there is none. Returns whether anything
    /// changed.
    pub(super) fn follow(&self, leader: i32, epoch: i32) -> Result<bool, LogError> {
        let replica = &*self.replica;
        let mut role = replica.role.lock();
        if let ReplicaRole::Follower(known) = &*role
            && (known.leader(), known.leader_epoch()) == (leader, epoch)
        {
            return Ok(false);
        }
        // This comes first, so that no more records of clients are appended.
        self.log.follow(epoch);
        self.log.set_replicated(true)?;
        replica.publish_role(epoch, RoleKind::Follower);
        replica.acknowledged_end.store(0, Ordering::SeqCst);
        let follower = Follower::new(leader, epoch, replica.node_wide.backoff_ms());
        *role = ReplicaRole::Follower(Box::new(follower));
        replica.commits.end(ErrorCode::NotLeaderOrFollower);
        replica.unlock_changed(role);
        replica.followers_moved();
        self.watchers().wake_all();
        Ok(true)
    }

    /// Applies changed settings of the topic.
    pub(super) fn configure(&self, settings: &TopicSettings) {
        self.log.set_config(Arc::clone(&settings.log));
        self.throttle(settings);
        let settings = self.replica.node_wide.settings(settings.log.min_insync_replicas);
        self.as_leader(|leader| self.step(leader, leader::LeaderEvent::Configured(settings)));
    }

    /// Sets whether this replica is throttled.
    pub(super) fn throttle(&self, settings: &TopicSettings) {
        self.replica.throttle(&settings.throttled_leaders, &settings.throttled_followers);
    }

    pub(super) fn note_reassigning(&self, is_reassigning: bool) {
        self.replica.is_reassigning.store(is_reassigning, Ordering::Relaxed);
    }

    pub fn is_reassigning(&self) -> bool {
        self.replica.is_reassigning.load(Ordering::Relaxed)
    }

    /// Whether records for followers that lag behind are throttled (KIP-73).
    pub fn sends_throttled(&self) -> bool {
        self.replica.sends_throttled()
    }

    /// Whether this node's own fetches are throttled (KIP-73).
    pub(crate) fn fetches_throttled(&self) -> bool {
        self.replica.fetches_throttled()
    }

    /// Removes this node's role after the partition was deleted or its disk failed. All waiting requests get an
    /// error.
    pub(crate) fn close(&self, error: ErrorCode) {
        let replica = &*self.replica;
        let mut role = replica.role.lock();
        *role = ReplicaRole::Nothing;
        replica.publish_role(self.leader_epoch(), RoleKind::Nothing);
        replica.commits.end(error);
        replica.unlock_changed(role);
        replica.followers_moved();
        self.watchers().wake_all();
    }

    /// Checks that a broker that fetches as a follower has a replica of this partition. `in_epoch` means that its request had a
    /// leader epoch. In that case an unknown replica may come from a reassignment that this node has not seen yet.
    pub fn check_follower(
        &self,
        replica: i32,
        broker_epoch: i64,
        in_epoch: bool,
    ) -> Result<(), ErrorCode> {
        let unknown_replica = match in_epoch {
            true => ErrorCode::UnknownLeaderEpoch,
            false => ErrorCode::NotLeaderOrFollower,
        };
        match &*self.replica.role.lock() {
            ReplicaRole::Leader(leader) => match leader.judge(replica, broker_epoch) {
                FetchVerdict::Serve => Ok(()),
                FetchVerdict::Stale => Err(ErrorCode::NotLeaderOrFollower),
                FetchVerdict::NotAReplica => Err(unknown_replica),
            },
            ReplicaRole::Alone => Err(unknown_replica),
            ReplicaRole::Follower(_) | ReplicaRole::Nothing => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// Notes a follower's fetch: it has all records below the fetch offset.
    pub fn fetched(&self, fetch: FollowerFetch) {
        self.as_leader(|leader| {
            self.step(leader, leader::LeaderEvent::Fetched(fetch));
            if leader.has_returning_follower() {
                self.replica.schedule_check();
            }
        });
        self.replica.followers_moved();
    }

    /// Completes when a follower fetches, or the controller has answered a proposal.
    pub fn follower_moved(&self) -> Notified<'_> {
        self.replica.followers.get_or_init(Box::default).notified()
    }

    /// Applies the controller's response to this leader's request to change the ISR.
    pub(crate) fn altered(&self, altered: Altered<'_>) {
        self.as_leader(|leader| self.step(leader, leader::LeaderEvent::Altered(altered)));
        self.replica.followers_moved();
    }

    /// Updates the brokers that may be in the ISR.
    pub(crate) fn brokers_changed(&self, active: &[IsrMember]) {
        self.as_leader(|leader| self.step(leader, leader::LeaderEvent::Brokers(active)));
    }

    /// Runs the leader's timers. Returns the time by which this must be called again.
    pub(crate) fn tick(&self) -> Option<i64> {
        let mut deadline_ms = None;
        self.as_leader(|leader| {
            leader.note_deleted(self.log.deleted_to());
            self.step(leader, leader::LeaderEvent::Tick);
            deadline_ms = leader.deadline_ms();
        });
        deadline_ms
    }

    /// The lowest log start offset of all live replicas. Only the leader knows it.
    pub fn low_watermark(&self, is_alive: impl Fn(i32) -> bool) -> Result<i64, ErrorCode> {
        let own = self.log.offsets().log_start_offset;
        match &*self.replica.role.lock() {
            ReplicaRole::Alone => Ok(own),
            ReplicaRole::Leader(leader) => Ok(leader.low_watermark(own, is_alive)),
            ReplicaRole::Follower(_) | ReplicaRole::Nothing => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// Calls `read` with the leader's state machine. `None` unless this node is a leader with followers.
    pub fn with_leader<T>(&self, read: impl FnOnce(&Leader) -> T) -> Option<T> {
        match &*self.replica.role.lock() {
            ReplicaRole::Leader(leader) => Some(read(leader)),
            _ => None,
        }
    }

    fn as_leader(&self, act: impl FnOnce(&mut Leader)) {
        if let ReplicaRole::Leader(leader) = &mut *self.replica.role.lock() {
            act(leader);
        }
    }

    pub(super) fn step(&self, leader: &mut Leader, event: leader::LeaderEvent<'_>) {
        let mut actions = Vec::new();
        leader.handle(self.replica.node_wide.now_ms(), event, &mut actions);
        if !actions.is_empty() {
            self.replica.commits.set_raised_by(match (leader.slowed_for().next(), event) {
                (Some(follower), _) => CommitDelay::CatchUp(follower),
                (None, leader::LeaderEvent::Fetched(fetch)) => CommitDelay::Replica(fetch.replica),
                (None, _) => CommitDelay::UNKNOWN,
            });
        }
        self.carry_out(leader, &actions);
    }

    fn carry_out(&self, leader: &Leader, actions: &[leader::LeaderAction]) {
        let raise = |offset| self.log.advance_high_watermark(offset);
        self.replica.carry_out(leader, actions, &raise);
    }
}
