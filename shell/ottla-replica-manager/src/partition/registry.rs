//! The partitions with a replica on this node, by topic name and by topic id.
//!
//! The replica driver changes them as the metadata says, and requests look them up. A topic that is created again
//! under an old name has a new id, and is another topic.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use ottla_env::Env;
use ottla_log::{AsideReason, DataDirs, LogConfig, LogError, TopicIdPartition};
use ottla_metadata::image;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_replica::PartitionState;
use ottla_validation::TopicValidation;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use super::replica_context::{PartitionKey, ReplicaContext};
use crate::meters::TopicMeters;

pub(crate) use super::hosted::{HostedPartition, TopicSettings};

mod moving;
mod missing;
mod release;

use missing::MissingReplicas;
pub(crate) use moving::Replaced;

/// A topic and its partitions on this node.
pub struct HostedTopic<E: Env> {
    pub name: Str,
    pub id: Uuid,
    /// Whether Produce needs extra checks: the topic is internal, or it validates its records against schemas. This is one flag, so
    /// that other topics pay for only one test.
    pub is_restricted: bool,
    pub validation: Option<Arc<TopicValidation>>,
    pub meters: Arc<TopicMeters>,
    /// By index. `None` for partitions without a replica here.
    partitions: Vec<Option<Arc<HostedPartition<E>>>>,
}

impl<E: Env> HostedTopic<E> {
    fn new(
        name: Str,
        id: Uuid,
        partitions: Vec<Option<Arc<HostedPartition<E>>>>,
        validation: Option<Arc<TopicValidation>>,
    ) -> HostedTopic<E> {
        let is_misplaced = |(at, partition): (usize, &Option<Arc<HostedPartition<E>>>)| {
            partition
                .as_ref()
                .is_some_and(|one| one.topic_id() != id || usize::try_from(one.index()) != Ok(at))
        };
        assert!(
            !partitions.iter().enumerate().any(is_misplaced),
            "a topic has each of its partitions at that partition's index"
        );
        let is_restricted = is_internal(&name) || validation.is_some();
        HostedTopic { name, id, is_restricted, validation, meters: Arc::default(), partitions }
    }

    /// A partition by its index, which may be any number that a client sent.
    pub fn partition(&self, index: i32) -> Option<&Arc<HostedPartition<E>>> {
        self.partitions.get(usize::try_from(index).ok()?)?.as_ref()
    }

    /// All partitions on this node, ordered by index.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<HostedPartition<E>>> {
        self.partitions.iter().flatten()
    }
}

/// Whether a topic is one of Kafka's internal ones.
pub fn is_internal(topic: &str) -> bool {
    matches!(topic, "__consumer_offsets" | "__transaction_state" | "__share_group_state")
}

/// The new role of a partition.
pub(crate) enum Assigned<E: Env> {
    /// This node is the leader.
    Led(Arc<HostedPartition<E>>),
    /// This node follows the leader with this id. Negative if there is no leader.
    Follows(Arc<HostedPartition<E>>, i32),
    /// This node has no replica, or its replica is offline.
    Gone(Arc<HostedPartition<E>>),
}

/// All topics with partitions on this node.
pub struct PartitionRegistry<E: Env> {
    data_dirs: DataDirs<E>,
    node_wide: Arc<ReplicaContext<E>>,
    topics: RwLock<HostedTopics<E>>,
    /// Held while partitions are added or removed, or while the log of one is replaced.
    changing: Mutex<()>,
    /// Replicas that are being moved to another data directory, with that directory.
    bound_for: Mutex<BTreeMap<PartitionKey, Uuid>>,
    missing: Mutex<MissingReplicas>,
    /// Signals that a move between data directories has replaced the log of a replica. No metadata change announces that.
    swaps: watch::Sender<()>,
}

struct HostedTopics<E: Env> {
    by_name: HashMap<Str, Arc<HostedTopic<E>>>,
    /// Hashed without a random seed: a simulation that is repeated visits the topics in the same order.
    by_id: HashMap<Uuid, Arc<HostedTopic<E>>, BuildHasherDefault<DefaultHasher>>,
}

impl<E: Env> PartitionRegistry<E> {
    pub fn new(data_dirs: DataDirs<E>, node_wide: ReplicaContext<E>) -> Arc<PartitionRegistry<E>> {
        let topics = HostedTopics { by_name: HashMap::new(), by_id: HashMap::default() };
        let node_wide = Arc::new(node_wide);
        let topics = RwLock::new(topics);
        let changing = Mutex::default();
        let bound_for = Mutex::default();
        let missing = Mutex::default();
        let swaps = watch::Sender::new(());
        Arc::new(PartitionRegistry {
            data_dirs,
            node_wide,
            topics,
            changing,
            bound_for,
            missing,
            swaps,
        })
    }

    /// State that all replicas of this node share.
    pub fn node_wide(&self) -> &Arc<ReplicaContext<E>> {
        &self.node_wide
    }

    /// Finds a topic by its name.
    pub fn topic(&self, name: &Str) -> Option<Arc<HostedTopic<E>>> {
        self.topics.read().by_name.get(name).cloned()
    }

    /// Finds a topic by its id.
    pub fn topic_by_id(&self, id: Uuid) -> Option<Arc<HostedTopic<E>>> {
        self.topics.read().by_id.get(&id).cloned()
    }

    /// Finds a partition by its topic's name.
    pub fn partition(&self, topic: &Str, index: i32) -> Option<Arc<HostedPartition<E>>> {
        self.topic(topic)?.partition(index).cloned()
    }

    /// Whether `partition` still has the replica's current log. Its role and epoch do not tell: after a move to another data
    /// directory, the old `HostedPartition` keeps reporting those of the replica.
    pub fn is_current(&self, partition: &Arc<HostedPartition<E>>) -> bool {
        self.current(partition).is_some_and(|current| Arc::ptr_eq(&current, partition))
    }

    /// The same replica, with the log that it has now.
    pub(crate) fn current(
        &self,
        partition: &HostedPartition<E>,
    ) -> Option<Arc<HostedPartition<E>>> {
        self.topic_by_id(partition.topic_id())?.partition(partition.index()).cloned()
    }

    /// Returns a receiver that is notified whenever a move has replaced the log of a replica.
    pub fn watch_swaps(&self) -> watch::Receiver<()> {
        self.swaps.subscribe()
    }

    /// All topics, in no particular order.
    pub fn topics(&self) -> Vec<Arc<HostedTopic<E>>> {
        self.topics.read().by_id.values().cloned().collect()
    }

    /// Gives partitions of a topic the roles that the metadata assigns to this node. Creates or opens their logs, and closes the
    /// replicas that no longer belong here. The caller decides whether to delete the logs of closed replicas. Idempotent.
    pub(crate) fn assign(
        &self,
        topic: &image::TopicImage,
        indexes: &[i32],
        settings: &TopicSettings,
    ) -> Result<Vec<Assigned<E>>, LogError> {
        let _changing = self.changing.lock();
        let old = self.topic_by_id(topic.id);
        let name = old.as_ref().map_or_else(|| topic.name.detach(), |topic| topic.name.clone());
        let mut partitions = old.as_ref().map_or_else(Vec::new, |topic| topic.partitions.clone());
        let mut assigned = Vec::with_capacity(indexes.len());
        for index in indexes {
            let Some(state) = topic.partitions.get(index) else { continue };
            // No controller writes a negative index, and no request can name one.
            let Ok(at) = usize::try_from(*index) else { continue };
            let known = partitions.get_mut(at).and_then(Option::take);
            let is_here = state.replicas.contains(&self.node_wide.node_id());
            let partition = match known {
                Some(partition) if is_here => partition,
                Some(partition) => {
                    partition.close(ErrorCode::NotLeaderOrFollower);
                    assigned.push(Assigned::Gone(partition));
                    continue;
                }
                None if is_here && self.may_be_on_missing_disk((topic.id, *index), state) => {
                    continue;
                }
                None if is_here => {
                    let topic_id = topic.id;
                    let id = TopicIdPartition { topic: name.clone(), topic_id, partition: *index };
                    let opened = self.open(&id, &settings.log)?;
                    opened.throttle(settings);
                    opened
                }
                None => continue,
            };
            self.note_directory(&partition, state);
            assigned.push(match self.give_role(&partition, state, &settings.log) {
                // The data directory of this replica has failed. The node continues with the others.
                Err(LogError::Failed(_)) if !partition.log.dir_index().is_first() => {
                    partition.close(ErrorCode::KafkaStorageError);
                    Assigned::Gone(Arc::clone(&partition))
                }
                outcome => outcome?,
            });
            if partitions.len() <= at {
                partitions.resize(at + 1, None);
            }
            partitions[at] = Some(partition);
        }
        self.publish(HostedTopic::new(name, topic.id, partitions, settings.validation.clone()));
        Ok(assigned)
    }

    /// Reports the replica's data directory to the controller if the metadata has another one.
    fn note_directory(&self, partition: &HostedPartition<E>, state: &image::PartitionRegistration) {
        let key = (partition.topic_id(), partition.index());
        let bound_for = self.bound_for.lock().get(&key).copied();
        let directory = bound_for.unwrap_or(partition.log.directory_id());
        let recorded = state.directory(self.node_wide.node_id());
        if recorded.is_some_and(|recorded| recorded != directory) {
            self.node_wide.misplace(key, directory);
        }
    }

    fn give_role(
        &self,
        partition: &Arc<HostedPartition<E>>,
        state: &image::PartitionRegistration,
        config: &LogConfig,
    ) -> Result<Assigned<E>, LogError> {
        partition.log.note_may_lead(state.may_lead(self.node_wide.node_id()));
        partition.replica.whole_copy.note_in_sync(state.isr.contains(&self.node_wide.node_id()));
        partition.note_reassigning(state.is_reassigning());
        if state.leader != self.node_wide.node_id() {
            partition.follow(state.leader, state.leader_epoch)?;
            return Ok(Assigned::Follows(Arc::clone(partition), state.leader));
        }
        let state = PartitionState {
            replicas: &state.replicas,
            isr: &state.isr,
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
        };
        partition.lead(&state, config)?;
        Ok(Assigned::Led(Arc::clone(partition)))
    }

    fn publish(&self, mut topic: HostedTopic<E>) {
        if let Some(old) = self.topic_by_id(topic.id) {
            topic.meters = Arc::clone(&old.meters);
        }
        let topic = Arc::new(topic);
        let mut topics = self.topics.write();
        if topic.partitions().next().is_none() {
            topics.forget(topic.id);
            return;
        }
        topics.by_name.insert(topic.name.clone(), Arc::clone(&topic));
        topics.by_id.insert(topic.id, topic);
    }

    /// Creates or opens the log of a partition. Sets aside the log of another topic of the same name.
    fn open(
        &self,
        id: &TopicIdPartition,
        config: &Arc<LogConfig>,
    ) -> Result<Arc<HostedPartition<E>>, LogError> {
        let log = match self.data_dirs.create_partition(id, Arc::clone(config)) {
            Err(LogError::Refused { code: ErrorCode::InconsistentTopicId, .. }) => {
                for stale in self.data_dirs.partitions() {
                    let stale = stale.id();
                    if stale.topic == id.topic && stale.partition == id.partition {
                        let why = AsideReason::NameTaken;
                        self.data_dirs.set_aside(stale.topic_id, stale.partition, why)?;
                    }
                }
                self.data_dirs.create_partition(id, Arc::clone(config))?
            }
            opened => opened?,
        };
        Ok(HostedPartition::new(log, Arc::clone(&self.node_wide)))
    }

    /// Applies changed settings to all partitions of a topic.
    pub(crate) fn configure(&self, topic_id: Uuid, settings: &TopicSettings) {
        // Hold this lock so that no move between data directories replaces a log meanwhile. The new log would keep the old
        // settings.
        let _changing = self.changing.lock();
        let Some(topic) = self.topic_by_id(topic_id) else { return };
        for partition in topic.partitions() {
            partition.configure(settings);
        }
        if topic.validation != settings.validation {
            let name = topic.name.clone();
            let partitions = topic.partitions.clone();
            self.publish(HostedTopic::new(name, topic_id, partitions, settings.validation.clone()));
        }
    }

    /// Closes the partitions of a deleted topic, and fails the requests that wait for them. The caller decides whether to delete
    /// the logs.
    pub(crate) fn remove_topic(&self, topic_id: Uuid) -> Vec<Assigned<E>> {
        let _changing = self.changing.lock();
        let Some(topic) = self.topics.write().forget(topic_id) else { return Vec::new() };
        let mut gone = Vec::new();
        for partition in topic.partitions() {
            partition.close(ErrorCode::UnknownTopicOrPartition);
            gone.push(Assigned::Gone(Arc::clone(partition)));
        }
        gone
    }
}

impl<E: Env> HostedTopics<E> {
    fn forget(&mut self, topic_id: Uuid) -> Option<Arc<HostedTopic<E>>> {
        let topic = self.by_id.remove(&topic_id)?;
        // A new topic may already have this name.
        if self.by_name.get(&topic.name).is_some_and(|named| named.id == topic_id) {
            self.by_name.remove(&topic.name);
        }
        Some(topic)
    }
}
