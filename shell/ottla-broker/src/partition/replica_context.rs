//! State that all replicas of this node share: the node's id, the clock, the replication settings and throttles.
//! Leaders leave their requests for ISR changes here, and the ISR driver sends them to the controller.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_env::Env;
use ottla_protocol::Uuid;
use ottla_replica::leader::{LeaderSettings, Proposal};
use ottla_replica::{IsrMember, Throttle};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::identity::ConfigCell;
use crate::tier::NodeTier;

/// A partition: the topic's id and the partition's index.
pub(crate) type PartitionKey = (Uuid, i32);

/// State that all replicas of this node share.
pub(crate) struct ReplicaContext<E: Env> {
    env: E,
    node_id: i32,
    config: ConfigCell,
    /// The epoch of this broker's registration; -1 before it.
    broker_epoch: AtomicI64,
    proposals: Mutex<BTreeMap<PartitionKey, Proposal>>,
    proposed: Notify,
    /// Leaders whose replicas the ISR driver must look at, because an acknowledgement waits.
    watched: Mutex<Vec<PartitionKey>>,
    watch_wanted: Notify,
    /// Replicas for which the metadata names another data directory, with their real one.
    misplaced: Mutex<BTreeMap<PartitionKey, Uuid>>,
    misplacement_noted: Notify,
    /// The throttles for records sent to followers, and for fetched ones.
    sending: Mutex<Throttle>,
    fetching: Mutex<Throttle>,
    /// Empty on a node without a store.
    pub(crate) tier: OnceLock<Arc<NodeTier<E>>>,
    /// Deleted topics that may have objects in the tier, and no mark there yet.
    pub(crate) deleted_topics: Mutex<BTreeSet<Uuid>>,
}

impl<E: Env> ReplicaContext<E> {
    pub(crate) fn new(env: E, node_id: i32, config: ConfigCell) -> ReplicaContext<E> {
        ReplicaContext {
            env,
            node_id,
            config,
            broker_epoch: AtomicI64::new(-1),
            proposals: Mutex::default(),
            proposed: Notify::new(),
            watched: Mutex::default(),
            watch_wanted: Notify::new(),
            misplaced: Mutex::default(),
            misplacement_noted: Notify::new(),
            sending: Mutex::default(),
            fetching: Mutex::default(),
            tier: OnceLock::new(),
            deleted_topics: Mutex::default(),
        }
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.node_id
    }

    /// This broker's id and epoch, as far as its metadata has them.
    pub(crate) fn me(&self) -> IsrMember {
        IsrMember { id: self.node_id, broker_epoch: self.broker_epoch.load(Ordering::SeqCst) }
    }

    /// Sets the broker epoch after a new registration.
    pub(crate) fn set_broker_epoch(&self, epoch: i64) {
        self.broker_epoch.store(epoch, Ordering::SeqCst);
    }

    /// Monotonic time in milliseconds.
    pub(crate) fn now_ms(&self) -> i64 {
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

    /// Adds a leader to the next look.
    pub(super) fn watch(&self, key: PartitionKey) {
        let mut watched = self.watched.lock();
        if watched.is_empty() {
            self.watch_wanted.notify_one();
        }
        watched.push(key);
    }

    /// Takes the leaders for a look.
    pub(crate) fn take_watched(&self) -> Vec<PartitionKey> {
        std::mem::take(&mut self.watched.lock())
    }

    /// Waits for a leader that needs a look.
    pub(crate) async fn watch_wanted(&self) {
        self.watch_wanted.notified().await;
    }

    /// Milliseconds until throttled followers may get more records (KIP-73).
    pub(crate) fn sending_closed_for(&self) -> Option<i64> {
        let rate = self.config.get().replication.leader_replication_throttled_rate;
        self.sending.lock().wait_ms(rate, self.now_ms())
    }

    /// Counts bytes sent to a throttled follower.
    pub(crate) fn sends(&self, bytes: usize) {
        self.sending.lock().pass(bytes);
    }

    /// Milliseconds until throttled replicas may fetch again (KIP-73).
    pub(crate) fn fetching_closed_for(&self) -> Option<i64> {
        let rate = self.config.get().replication.follower_replication_throttled_rate;
        self.fetching.lock().wait_ms(rate, self.now_ms())
    }

    /// Counts bytes fetched for a throttled replica.
    pub(crate) fn fetches(&self, bytes: usize) {
        self.fetching.lock().pass(bytes);
    }

    /// Notes that the metadata has a wrong data directory for a replica. `directory` is the real one.
    pub(crate) fn misplace(&self, key: PartitionKey, directory: Uuid) {
        self.misplaced.lock().insert(key, directory);
        self.misplacement_noted.notify_one();
    }

    /// Takes all replicas that must be reported to the controller.
    pub(crate) fn take_misplaced(&self) -> BTreeMap<PartitionKey, Uuid> {
        std::mem::take(&mut self.misplaced.lock())
    }

    /// Returns replicas whose report failed. Newer entries take precedence.
    pub(crate) fn put_back(&self, mut misplaced: BTreeMap<PartitionKey, Uuid>) {
        let mut known = self.misplaced.lock();
        misplaced.append(&mut known);
        *known = misplaced;
    }

    /// Waits for a replica that must be reported.
    pub(crate) async fn misplaced(&self) {
        self.misplacement_noted.notified().await;
    }
}
