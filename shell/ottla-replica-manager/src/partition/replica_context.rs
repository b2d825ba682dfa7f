//! State that all replicas of this node share: the node's id, the clock, the replication settings and throttles.
//! Leaders leave their requests for ISR changes here, and the ISR driver sends them to the controller.
//!
//! The *slow-replica check* (ADR 57) lets a leader find a follower that delays commits. A replica is *misplaced* if the metadata
//! names another data directory than the one that has it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_env::Env;
use ottla_protocol::Uuid;
use ottla_protocol::private_fields::SlowBroker;
use ottla_replica::leader::{LeaderSettings, Proposal};
use ottla_replica::{BrokerSpeed, IsrMember, SlowBrokers, Throttle};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::identity::SharedConfig;
use crate::meters::Counter;
use crate::search_limit::SearchLimit;
use crate::tier::NodeTier;

const NOT_FENCED: i64 = -1;

/// A partition: the topic's id and the partition's index.
pub type PartitionKey = (Uuid, i32);

/// A rate limit for the replication to replicas that are out of sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicationThrottle {
    /// Kafka's throttles, for the replicas that a topic's settings list (KIP-73).
    Leader,
    Follower,
    /// `ottla.move.throttled.rate`, for partitions that are being reassigned.
    MoveLeader,
    MoveFollower,
}

/// State that all replicas of this node share.
pub struct ReplicaContext<E: Env> {
    env: E,
    node_id: i32,
    config: SharedConfig,
    /// The epoch of this broker's registration; -1 before it.
    broker_epoch: AtomicI64,
    /// While the controller has said that this broker is fenced, and the metadata does not show it yet: the next offset of the
    /// metadata at that time. Otherwise [`NOT_FENCED`].
    fenced_after: AtomicI64,
    /// This node has begun to shut down.
    pub(crate) is_shutting_down: AtomicBool,
    /// A majority of the voters has been shut down, so no further change of a leader or an ISR can be recorded.
    pub(crate) is_quorum_shut_down: AtomicBool,
    /// Notified when that becomes true.
    pub(crate) quorum_ends: Notify,
    proposals: Mutex<BTreeMap<PartitionKey, Proposal>>,
    proposed: Notify,
    /// The partitions that are due for the slow-replica check, because a request waits for a commit or a follower is about to
    /// rejoin the ISR.
    due_for_check: Mutex<Vec<PartitionKey>>,
    check_wanted: Notify,
    pub slow_brokers: Mutex<SlowBrokers>,
    /// The time for which this node has slowed producers so that a follower could catch up.
    pub catch_up_delay_ms: Counter,
    /// The offsets that replicas have truncated because a new leader lacks them, and those that are known to have been acknowledged.
    pub truncated_records: Counter,
    pub truncated_acknowledged_records: Counter,
    /// The replicas for which the metadata names the wrong data directory, each with the directory that really has it.
    misplaced: Mutex<BTreeMap<PartitionKey, Uuid>>,
    misplacement_noted: Notify,
    /// Kafka's throttles for records sent to followers, and for fetched ones.
    sending: Mutex<Throttle>,
    fetching: Mutex<Throttle>,
    /// The same for partitions that are being reassigned.
    sending_moves: Mutex<Throttle>,
    fetching_moves: Mutex<Throttle>,
    pub(super) searches: SearchLimit,
    /// Empty on a node without tiered storage.
    pub tier: OnceLock<Arc<NodeTier<E>>>,
    /// Deleted topics that may have objects in the tier, and whose deletion mark is not yet written to the bucket.
    pub(crate) deleted_topics: Mutex<BTreeSet<Uuid>>,
}

impl<E: Env> ReplicaContext<E> {
    pub fn new(env: E, node_id: i32, config: SharedConfig) -> ReplicaContext<E> {
        ReplicaContext {
            env,
            node_id,
            config,
            broker_epoch: AtomicI64::new(-1),
            fenced_after: AtomicI64::new(NOT_FENCED),
            is_shutting_down: AtomicBool::new(false),
            is_quorum_shut_down: AtomicBool::new(false),
            quorum_ends: Notify::new(),
            proposals: Mutex::default(),
            proposed: Notify::new(),
            due_for_check: Mutex::default(),
            check_wanted: Notify::new(),
            slow_brokers: Mutex::default(),
            catch_up_delay_ms: Counter::default(),
            truncated_records: Counter::default(),
            truncated_acknowledged_records: Counter::default(),
            misplaced: Mutex::default(),
            misplacement_noted: Notify::new(),
            sending: Mutex::default(),
            fetching: Mutex::default(),
            sending_moves: Mutex::default(),
            fetching_moves: Mutex::default(),
            searches: SearchLimit::new(),
            tier: OnceLock::new(),
            deleted_topics: Mutex::default(),
        }
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.node_id
    }

    /// This broker's id, and its broker epoch according to the metadata that this node has applied.
    pub fn me(&self) -> IsrMember {
        IsrMember { id: self.node_id, broker_epoch: self.broker_epoch.load(Ordering::SeqCst) }
    }

    /// Sets the broker epoch after a new registration.
    pub(crate) fn set_broker_epoch(&self, epoch: i64) {
        self.broker_epoch.store(epoch, Ordering::SeqCst);
    }

    /// Notes that the controller has fenced this broker, although the metadata up to `metadata_offset` lets it lead. Returns whether
    /// that is news.
    pub fn note_fenced(&self, metadata_offset: i64) -> bool {
        self.fenced_after.swap(metadata_offset, Ordering::SeqCst) == NOT_FENCED
    }

    /// Notes that the roles of the metadata up to `metadata_offset` are current. The fence has a later offset than the one at which
    /// it was noted, so that offset itself does not count.
    pub fn note_current_roles(&self, metadata_offset: i64) {
        let ended = |fenced_after| (metadata_offset > fenced_after).then_some(NOT_FENCED);
        let _stays = self.fenced_after.try_update(Ordering::SeqCst, Ordering::SeqCst, ended);
    }

    /// Whether this broker knows that its leaderships have ended, although its replicas still have those roles.
    pub fn is_fenced(&self) -> bool {
        self.fenced_after.load(Ordering::SeqCst) != NOT_FENCED
    }

    /// Whether this node or the whole cluster is being shut down. A batch with acks=1 is then treated like one with acks=all; see
    /// `drivers/shutdown`.
    pub fn is_stopping(&self) -> bool {
        self.is_shutting_down.load(Ordering::SeqCst)
            || self.is_quorum_shut_down.load(Ordering::SeqCst)
    }

    /// Monotonic time in milliseconds.
    pub fn now_ms(&self) -> i64 {
        i64::try_from(self.env.now().as_millis()).unwrap_or(i64::MAX)
    }

    /// The settings for the leaders of a topic.
    pub(crate) fn settings(&self, min_insync_replicas: i32) -> LeaderSettings {
        LeaderSettings {
            lag_max_ms: self.config.get().replication.replica_lag_time_max_ms,
            min_insync: usize::try_from(min_insync_replicas).unwrap_or(1),
        }
    }

    /// Pause of a follower after an error, in milliseconds.
    pub(crate) fn backoff_ms(&self) -> i64 {
        self.config.get().replication.replica_fetch_backoff_ms.into()
    }

    /// Stores a leader's request for a new ISR. It replaces the partition's earlier one.
    pub(crate) fn propose(&self, key: PartitionKey, proposal: Proposal) {
        self.proposals.lock().insert(key, proposal);
        self.proposed.notify_one();
    }

    /// Takes all requests for new ISRs.
    pub(crate) fn take_proposals(&self) -> BTreeMap<PartitionKey, Proposal> {
        std::mem::take(&mut self.proposals.lock())
    }

    /// Waits for a request for a new ISR.
    pub(crate) async fn proposed(&self) {
        self.proposed.notified().await;
    }

    /// Schedules a partition for the next slow-replica check.
    pub(super) fn schedule_check(&self, key: PartitionKey) {
        let mut due_for_check = self.due_for_check.lock();
        if due_for_check.is_empty() {
            self.check_wanted.notify_one();
        }
        due_for_check.push(key);
    }

    /// Removes and returns the partitions that are due for the slow-replica check.
    pub(crate) fn take_due_for_check(&self) -> Vec<PartitionKey> {
        std::mem::take(&mut self.due_for_check.lock())
    }

    /// Waits until a partition is due for the slow-replica check.
    pub(crate) async fn check_wanted(&self) {
        self.check_wanted.notified().await;
    }

    /// The brokers that this node has found slow, for the controller.
    pub fn slow_brokers_report(&self) -> Vec<SlowBroker> {
        let limit_ms = self.config.get().ottla.replica_delay_max_ms;
        let speeds = self.slow_brokers.lock().speeds(self.now_ms(), limit_ms);
        let slow = speeds.into_iter().filter_map(|(node_id, speed)| match speed {
            BrokerSpeed::Slow { has_slow_disk, .. } => Some(SlowBroker { node_id, has_slow_disk }),
            BrokerSpeed::OnProbation => None,
        });
        slow.collect()
    }

    /// Milliseconds until a throttle allows more records. `None` if it allows them now.
    pub fn throttled_for(&self, kind: ReplicationThrottle) -> Option<i64> {
        let config = self.config.get();
        let rate = match kind {
            ReplicationThrottle::Leader => config.replication.leader_replication_throttled_rate,
            ReplicationThrottle::Follower => config.replication.follower_replication_throttled_rate,
            ReplicationThrottle::MoveLeader | ReplicationThrottle::MoveFollower => {
                config.ottla.move_throttled_rate
            }
        };
        self.throttle(kind).lock().wait_ms(rate, self.now_ms())
    }

    /// Counts the bytes that have passed a throttle.
    pub fn count_throttled(&self, kind: ReplicationThrottle, bytes: usize) {
        self.throttle(kind).lock().pass(bytes);
    }

    fn throttle(&self, kind: ReplicationThrottle) -> &Mutex<Throttle> {
        match kind {
            ReplicationThrottle::Leader => &self.sending,
            ReplicationThrottle::Follower => &self.fetching,
            ReplicationThrottle::MoveLeader => &self.sending_moves,
            ReplicationThrottle::MoveFollower => &self.fetching_moves,
        }
    }

    /// Notes that the metadata has a wrong data directory for a replica. `directory` is the real one.
    pub(crate) fn misplace(&self, key: PartitionKey, directory: Uuid) {
        self.misplaced.lock().insert(key, directory);
        self.misplacement_noted.notify_one();
    }

    /// Removes and returns the replicas whose data directory must be reported to the controller.
    pub fn take_misplaced(&self) -> BTreeMap<PartitionKey, Uuid> {
        std::mem::take(&mut self.misplaced.lock())
    }

    /// Queues replicas again after their report has failed. Newer entries take precedence.
    pub fn put_back(&self, mut misplaced: BTreeMap<PartitionKey, Uuid>) {
        let mut known = self.misplaced.lock();
        misplaced.append(&mut known);
        *known = misplaced;
    }

    /// Waits until the data directory of a replica must be reported.
    pub async fn misplaced(&self) {
        self.misplacement_noted.notified().await;
    }
}
