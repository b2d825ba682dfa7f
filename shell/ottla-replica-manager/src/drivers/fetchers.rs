//! The replica fetchers, which fetch the partitions that this node follows. For each leader there are `num.replica.fetchers` tasks,
//! each with its own connection and a share of the partitions. A task asks for all its partitions in one fetch session
//! (KIP-227), appends the batches, makes them durable with one group commit, and then asks for more. While one task
//! waits for the disk, others fetch. Replicas that are out of sync have tasks of their own, so that no acknowledgement
//! waits for the transfer of a backlog (ADR 13).
//!
//! Each partition's follower state machine (`ottla-replica`) makes the decisions. A task only carries requests and responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::ClientOptions;
use ottla_config::BrokerConfig;
use ottla_env::{Env, Task};
use ottla_log::DataDirs;
use ottla_metadata::image::MetadataImage;
use parking_lot::Mutex;

use crate::host::{HostSecurity, ReplicaHandles};
use crate::identity::SharedConfig;
use crate::meters::ReplicationMeters;
use crate::partition::registry::{Assigned, HostedPartition, PartitionRegistry};
use crate::partition::replica_context::{PartitionKey, ReplicaContext, ReplicationThrottle};

mod schedule;

mod session;

mod members;

mod problems;

mod unreachable_leaders;

mod connection;

mod tier_end;

mod response;

mod run;

use members::Members;
pub use unreachable_leaders::UnreachableLeaders;

/// The fetchers of this node.
pub(crate) struct Fetchers<E: Env> {
    env: E,
    data_dirs: DataDirs<E>,
    config: SharedConfig,
    /// The fetchers for each leader, unless `num.replica.fetchers` is set.
    default_per_leader: u32,
    node_wide: Arc<ReplicaContext<E>>,
    meters: Arc<ReplicationMeters>,
    security: Arc<dyn HostSecurity<E>>,
    cluster_id: Arc<str>,
    registry: Arc<PartitionRegistry<E>>,
    image: Mutex<Arc<MetadataImage>>,
    state: Mutex<FetcherState<E>>,
    pub(crate) unreachable_leaders: UnreachableLeaders,
}

/// Identifies a fetcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FetcherKey {
    leader: i32,
    /// The number of this fetcher among the `num.replica.fetchers` fetchers for the same leader.
    share: u32,
    /// Whether this fetcher serves replicas that are in sync. If not, it serves replicas that are catching up.
    is_in_sync: bool,
}

struct FetcherState<E: Env> {
    /// All fetchers, each with its partitions. A fetcher without partitions is kept, because it costs nothing.
    by_leader: BTreeMap<FetcherKey, Arc<Members<E>>>,
    /// The fetcher of each partition that has a leader to follow.
    fetcher_of: BTreeMap<PartitionKey, (FetcherKey, Arc<HostedPartition<E>>)>,
    /// The number of fetchers for each leader for which the partitions are distributed.
    per_leader: u32,
    tasks: Vec<Task>,
    stopped: bool,
}

impl<E: Env> Fetchers<E> {
    pub(crate) fn new(
        handles: &ReplicaHandles<E>,
        registry: Arc<PartitionRegistry<E>>,
    ) -> Arc<Self> {
        let ReplicaHandles { env, config, data_dirs, meters, security, .. } = handles.clone();
        let node_wide = Arc::clone(registry.node_wide());
        let state = FetcherState {
            by_leader: BTreeMap::new(),
            fetcher_of: BTreeMap::new(),
            per_leader: 0,
            tasks: Vec::new(),
            stopped: false,
        };
        let image = Mutex::default();
        let state = Mutex::new(state);
        let unreachable_leaders = UnreachableLeaders::default();
        Arc::new(Self {
            env,
            data_dirs,
            config,
            default_per_leader: handles.default_fetchers,
            node_wide,
            meters,
            security,
            cluster_id: Arc::clone(&handles.identity.cluster_id),
            registry,
            image,
            state,
            unreachable_leaders,
        })
    }

    /// Applies a new image: leaders' addresses, changed partitions, and the number of fetchers.
    pub(crate) fn follow(self: &Arc<Self>, image: &Arc<MetadataImage>, assigned: Vec<Assigned<E>>) {
        *self.image.lock() = Arc::clone(image);
        self.reassign_all(assigned);
    }

    /// Switches the fetcher to the replica's new log after a move between data directories, if the replica is a follower.
    pub(crate) fn refetch(self: &Arc<Self>, partition: &Arc<HostedPartition<E>>) {
        // `reassign_all` calls this closure while it holds the fetchers' lock. So the leader is read under that lock, and a
        // concurrent change of the leader cannot be undone.
        let assigned = || Some(Assigned::Follows(Arc::clone(partition), partition.followed()?));
        self.reassign_all(std::iter::once_with(assigned).flatten());
    }

    fn reassign_all(self: &Arc<Self>, assigned: impl IntoIterator<Item = Assigned<E>>) {
        let mut changed = BTreeMap::new();
        let mut state = self.state.lock();
        self.redistribute(&mut state, &mut changed);
        for assigned in assigned {
            let (partition, leader) = match assigned {
                Assigned::Follows(partition, leader) if leader >= 0 => {
                    // Use the replica's current log: a move between data directories may have replaced the log since the role was
                    // assigned.
                    (self.registry.current(&partition).unwrap_or(partition), Some(leader))
                }
                Assigned::Follows(partition, _)
                | Assigned::Led(partition)
                | Assigned::Gone(partition) => (partition, None),
            };
            self.reassign(&mut state, partition, leader, &mut changed);
        }
        drop(state);
        changed.values().for_each(|members| members.wake());
    }

    /// Distributes the partitions again if the number of fetchers has changed. A response that the old fetcher still
    /// gets is valid: the partition checks it against its log.
    fn redistribute(
        self: &Arc<Self>,
        state: &mut FetcherState<E>,
        changed: &mut BTreeMap<FetcherKey, Arc<Members<E>>>,
    ) {
        let wanted = fetchers_per_leader(&self.config.get(), self.default_per_leader);
        if std::mem::replace(&mut state.per_leader, wanted) == wanted {
            return;
        }
        let moving: Vec<_> = state.fetcher_of.values().cloned().collect();
        for (fetcher, partition) in moving {
            self.reassign(state, partition, Some(fetcher.leader), changed);
        }
    }

    /// Moves the replicas that have joined or left the ISR to the matching fetcher, because in-sync replicas have fetchers of their
    /// own. The old fetcher calls this itself between two fetches, so that two fetchers never work on one log.
    fn pass_on(self: &Arc<Self>, from: FetcherKey, members: &Members<E>) {
        let mut changed = BTreeMap::new();
        let mut state = self.state.lock();
        let to = FetcherKey { is_in_sync: !from.is_in_sync, ..from };
        for partition in members.matching(|partition| self.is_in_sync(partition) == to.is_in_sync) {
            self.place(&mut state, partition, Some(to), &mut changed);
        }
        drop(state);
        changed.values().for_each(|members| members.wake());
    }

    fn reassign(
        self: &Arc<Self>,
        state: &mut FetcherState<E>,
        partition: Arc<HostedPartition<E>>,
        leader: Option<i32>,
        changed: &mut BTreeMap<FetcherKey, Arc<Members<E>>>,
    ) {
        let key = (partition.topic_id(), partition.index());
        let fetcher_key = leader.map(|leader| {
            let is_in_sync = match state.fetcher_of.get(&key) {
                // If only the ISR has changed, the partition stays with its fetcher until that calls `pass_on`.
                Some((before, _)) if before.leader == leader => before.is_in_sync,
                _ => self.is_in_sync(&partition),
            };
            FetcherKey { leader, share: share_of(key, state.per_leader), is_in_sync }
        });
        self.place(state, partition, fetcher_key, changed);
    }

    fn place(
        self: &Arc<Self>,
        state: &mut FetcherState<E>,
        partition: Arc<HostedPartition<E>>,
        fetcher_key: Option<FetcherKey>,
        changed: &mut BTreeMap<FetcherKey, Arc<Members<E>>>,
    ) {
        let key = (partition.topic_id(), partition.index());
        let before = match fetcher_key {
            Some(fetcher_key) => {
                state.fetcher_of.insert(key, (fetcher_key, Arc::clone(&partition)))
            }
            None => state.fetcher_of.remove(&key),
        };
        if let Some((before, _)) = before.filter(|(before, _)| Some(*before) != fetcher_key)
            && let Some(members) = state.by_leader.get(&before)
        {
            members.remove(key);
        }
        if state.stopped {
            return;
        }
        let Some(fetcher_key) = fetcher_key else { return };
        let members = match state.by_leader.get(&fetcher_key) {
            Some(members) => Arc::clone(members),
            None => {
                let members = Arc::new(Members::default());
                state.by_leader.insert(fetcher_key, Arc::clone(&members));
                let fetcher = run::run(Arc::clone(self), fetcher_key, Arc::clone(&members));
                state.tasks.push(self.env.spawn_lasting("fetcher", fetcher));
                members
            }
        };
        members.insert(key, partition);
        changed.insert(fetcher_key, members);
    }

    /// Aborts all fetchers.
    pub(crate) async fn stop(&self) {
        let tasks = {
            let mut state = self.state.lock();
            state.stopped = true;
            std::mem::take(&mut state.tasks)
        };
        for task in tasks {
            task.abort();
            let _ended = task.await;
        }
    }

    /// The address at which a leader serves other brokers.
    fn address(&self, leader: i32) -> Option<String> {
        let config = self.config.get();
        let listener = config.inter_broker_listener()?;
        let image = Arc::clone(&self.image.lock());
        let endpoint =
            image.brokers.get(leader)?.endpoint_for_peer(&listener.name, listener.protocol.id())?;
        Some(match endpoint.host.contains(':') {
            true => format!("[{}]:{}", endpoint.host, endpoint.port),
            false => format!("{}:{}", endpoint.host, endpoint.port),
        })
    }

    /// Milliseconds until a throttled partition may be fetched. `None` if it is not throttled, or if this replica is
    /// in sync: the throttle is for catching up only (KIP-73).
    fn throttled_for(&self, partition: &HostedPartition<E>) -> Option<i64> {
        let mut throttles = Self::throttles_of(partition).peekable();
        if throttles.peek().is_none() || self.is_in_sync(partition) {
            return None;
        }
        throttles.filter_map(|kind| self.node_wide.throttled_for(kind)).max()
    }

    /// Charges fetched bytes to the throttles. Kafka's throttle also counts the bytes of an in-sync replica. The throttle for
    /// reassignments does not.
    fn count_throttled(&self, partition: &HostedPartition<E>, bytes: usize) {
        for kind in Self::throttles_of(partition) {
            if kind == ReplicationThrottle::Follower || !self.is_in_sync(partition) {
                self.node_wide.count_throttled(kind, bytes);
            }
        }
    }

    fn throttles_of(partition: &HostedPartition<E>) -> impl Iterator<Item = ReplicationThrottle> {
        let listed = partition.fetches_throttled().then_some(ReplicationThrottle::Follower);
        let moving = partition.is_reassigning().then_some(ReplicationThrottle::MoveFollower);
        listed.into_iter().chain(moving)
    }

    /// Whether all recent writes to one of the disks were so slow that the leader would count each as a stall of this follower.
    fn has_slow_disk(&self, delay_max_ms: i32) -> bool {
        let stall = Duration::from_millis(u64::from(delay_max_ms.unsigned_abs()) / 2);
        !stall.is_zero() && self.data_dirs.iter().any(|dir| dir.recent_write_time() >= stall)
    }

    /// Whether the metadata has this node's replica in the ISR.
    fn is_in_sync(&self, partition: &HostedPartition<E>) -> bool {
        let image = self.image.lock();
        let topic = image.topics.by_id(partition.topic_id());
        let known = topic.and_then(|topic| topic.partitions.get(&partition.index()));
        known.is_some_and(|known| known.isr.contains(&self.node_wide.node_id()))
    }

    fn client_options(&self) -> ClientOptions {
        let millis = |ms: i32| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        let timeout = millis(self.config.get().replication.replica_socket_timeout_ms);
        ClientOptions {
            client_id: format!("broker-{}-fetcher", self.node_wide.node_id()),
            topics_by_id: true,
            connect_timeout: timeout,
            request_timeout: timeout,
            ..ClientOptions::default()
        }
    }
}

fn fetchers_per_leader(config: &BrokerConfig, default: u32) -> u32 {
    if !config.layers.is_set("num.replica.fetchers") {
        return default;
    }
    u32::try_from(config.replication.num_replica_fetchers).unwrap_or(1).max(1)
}

/// The number of the fetcher for a partition. A topic's partitions go to the fetchers in turn, and the first fetcher
/// depends on the topic's id.
fn share_of((topic_id, index): PartitionKey, per_leader: u32) -> u32 {
    let begin = topic_id.0.iter().fold(0_u32, |sum, byte| sum + u32::from(*byte));
    begin.wrapping_add(index.cast_unsigned()) % per_leader.max(1)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Uuid;

    use super::{BTreeMap, BrokerConfig, fetchers_per_leader, share_of};

    /// Goal: a number that is set holds, even if it is Kafka's default.
    #[test]
    fn the_default_number_of_fetchers_applies_only_if_none_is_set() {
        let unset = BrokerConfig::defaults();
        let one = BTreeMap::from([("num.replica.fetchers".to_owned(), "1".to_owned())]);
        let set = unset.with_dynamic(one, BTreeMap::new()).unwrap();
        assert_eq!([&unset, &set].map(|config| fetchers_per_leader(config, 4)), [4, 1]);
    }

    /// Goal: both the partitions of one topic and many topics with one partition are spread evenly over the fetchers.
    #[test]
    fn partitions_are_spread_evenly() {
        for per_leader in 1..6_u32 {
            let mut of_one_topic = vec![0_u32; per_leader as usize];
            let mut of_many = of_one_topic.clone();
            for number in 0..600 {
                let one = (Uuid::from_u128(7 << 90), number);
                of_one_topic[share_of(one, per_leader) as usize] += 1;
                let many = (Uuid::from_u128(u128::from(number.cast_unsigned()) << 80), 0);
                of_many[share_of(many, per_leader) as usize] += 1;
            }
            let even = 600 / per_leader;
            assert!(of_one_topic.iter().all(|share| share.abs_diff(even) <= 1), "{of_one_topic:?}");
            assert!(of_many.iter().all(|share| share * 2 > even), "{of_many:?}");
        }
    }
}
