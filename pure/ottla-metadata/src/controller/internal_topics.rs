//! Creates topics on behalf of a broker: auto-created topics, and the internal topics of the coordinators. A topic that already
//! exists counts as created. Also rejects changes of the internal topics that would lose groups, offsets or transactions.

use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::{ErrorCode, Str};

use super::refusal::Refusal;
use super::{ControllerDecision, ControllerReply, ControllerSoftState, create_topic, topics};
use crate::image::{MetadataImage, Overrides, TopicImage};
use crate::topic_name;

/// The usual replication factor of internal topics.
const REPLICAS_EXPECTED_MAX: usize = 3;
const CLEANUP_POLICY: &str = "cleanup.policy";
const COMPACT: &str = "compact";
/// The share coordinator removes its old records itself. Retention would delete state that is in use, and compaction would delete
/// the updates that follow a snapshot.
const SHARE_STATE_CLEANUP: [(&str, &str); 3] =
    [(CLEANUP_POLICY, "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];

#[derive(Debug, Clone, PartialEq)]
pub struct NewInternalTopic {
    pub name: Str,
    /// -1 for the broker's default.
    pub num_partitions: i32,
    /// The replication factor, or -1 for the broker's default. It is capped at the expected number of brokers, so that a cluster of
    /// one node can store offsets. While an expected broker has not started yet, the topic is rejected instead, because otherwise
    /// all offsets would stay on the first node.
    pub replication_factor: i16,
    pub configs: Vec<(&'static str, String)>,
}

impl NewInternalTopic {
    /// A topic with the broker's defaults.
    pub fn auto(name: Str) -> Self {
        Self { name, num_partitions: -1, replication_factor: -1, configs: Vec::new() }
    }
}

pub(super) fn ensure(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    wanted: Vec<NewInternalTopic>,
) -> ControllerDecision {
    let mut scratch = image.clone();
    let mut records = Vec::new();
    let brokers = brokers_expected(image, soft);
    let answers = wanted.into_iter().map(|topic| {
        if scratch.topics.contains(&topic.name) {
            return Ok(());
        }
        let topic = creatable(soft, topic, brokers);
        let created = create_topic::create(&scratch, soft, &topic)?;
        topics::add(&mut scratch, created, &mut records).map(drop)
    });
    let answers = answers.collect();
    ControllerDecision { records, reply: ControllerReply::EnsureTopics(answers) }
}

/// Number of brokers that exist or will start soon. The voters of a quorum count as brokers, up to the
/// replication factor of internal topics.
fn brokers_expected(image: &MetadataImage, soft: &ControllerSoftState) -> usize {
    let voters =
        if soft.voters.len() > 1 { soft.voters.len().min(REPLICAS_EXPECTED_MAX) } else { 0 };
    image.live_brokers().count().max(image.brokers.len()).max(voters)
}

fn creatable(
    soft: &ControllerSoftState,
    topic: NewInternalTopic,
    brokers: usize,
) -> CreatableTopic {
    let configured = match topic.replication_factor {
        -1 if topic.name == topic_name::SCHEMAS => brokers.clamp(1, REPLICAS_EXPECTED_MAX) as i16,
        -1 => soft.config.topic.default_replication_factor as i16,
        factor => factor,
    };
    let configs = topic.configs.into_iter().map(|(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(Str::from(value)),
        ..Default::default()
    });
    CreatableTopic {
        name: topic.name,
        num_partitions: topic.num_partitions,
        replication_factor: soft.config.clamp_replicas(configured, brokers),
        configs: configs.collect(),
        ..Default::default()
    }
}

/// Fills in the defaults for the schema registry's topic `_schemas`: one partition, and up to three replicas. Rejects a request for
/// more partitions. Returns `None` for other topics.
pub(super) fn shape_schemas(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    asked: &CreatableTopic,
) -> Result<Option<CreatableTopic>, Refusal> {
    if asked.name != topic_name::SCHEMAS {
        return Ok(None);
    }
    if asked.num_partitions > 1 || asked.assignments.len() > 1 {
        return Err(only_one_partition());
    }
    let mut topic = asked.clone();
    if topic.assignments.is_empty() && topic.num_partitions == -1 {
        topic.num_partitions = 1;
    }
    if topic.assignments.is_empty() && topic.replication_factor == -1 {
        topic.replication_factor =
            brokers_expected(image, soft).clamp(1, REPLICAS_EXPECTED_MAX) as i16;
    }
    Ok(Some(topic))
}

fn only_one_partition() -> Refusal {
    let message = "The topic _schemas must have one partition: the order of its records decides the ids of schemas.";
    Refusal::new(ErrorCode::InvalidPartitions, message)
}

/// Rejects new partitions for an internal topic. Its number of partitions decides which partition has a group or a transactional
/// id, so that number must never change.
pub(super) fn check_growth(topic: &TopicImage) -> Result<(), Refusal> {
    if topic.name == topic_name::SCHEMAS {
        return Err(only_one_partition());
    }
    if !topic.is_internal() {
        return Ok(());
    }
    let message = format!(
        "The number of partitions of the internal topic {} cannot be changed: coordinators would look \
         for their state in the wrong partitions. To spread the load, reassign its partitions.",
        topic.name
    );
    Err(Refusal::new(ErrorCode::InvalidTopicException, message))
}

/// Rejects the deletion of an internal topic while a coordinator or the schema registry can run on it. A topic that has lost all
/// replicas can be deleted, so that the coordinators start again with empty state.
pub(super) fn check_deletion(image: &MetadataImage, topic: &TopicImage) -> Result<(), Refusal> {
    let is_off = topic.name == topic_name::SHARE_GROUP_STATE && !image.features.has_share_groups();
    let has_schemas = topic.name == topic_name::SCHEMAS;
    if !(topic.is_internal() || has_schemas)
        || is_off
        || topic.partitions.values().all(|partition| partition.leader < 0)
    {
        return Ok(());
    }
    if has_schemas {
        let message = "The topic _schemas cannot be deleted: new schemas would get the ids that stored records \
                       have. Delete single subjects instead.";
        return Err(Refusal::new(ErrorCode::InvalidTopicException, message));
    }
    let message = format!(
        "The internal topic {} is in use and cannot be deleted: it holds the state of groups or \
         transactions. Delete single groups or offsets instead.",
        topic.name
    );
    Err(Refusal::new(ErrorCode::InvalidTopicException, message))
}

/// Gives a new internal topic its cleanup policy. The broker's default would delete its records.
pub(super) fn keep_state_by_default(name: &str, overrides: &mut Overrides) {
    if topic_name::has_compacted_state(name) && !overrides.contains_key(CLEANUP_POLICY) {
        overrides.insert(CLEANUP_POLICY.to_owned(), COMPACT.to_owned());
    }
    if name == topic_name::SHARE_GROUP_STATE {
        for (key, value) in SHARE_STATE_CLEANUP {
            overrides.entry(key.to_owned()).or_insert_with(|| value.to_owned());
        }
    }
}

/// Retention must not delete the records of a coordinator. A topic from Kafka may have another policy already; its
/// other settings can still be changed.
pub(super) fn check_cleanup(
    name: &str,
    current: &Overrides,
    next: &Overrides,
) -> Result<(), Refusal> {
    if name == topic_name::SHARE_GROUP_STATE {
        return check_share_state_cleanup(current, next);
    }
    let policy = next.get(CLEANUP_POLICY);
    let is_safe = policy.is_some_and(|policy| policy.split(',').all(|word| word.trim() == COMPACT));
    if !topic_name::has_compacted_state(name) || is_safe || policy == current.get(CLEANUP_POLICY) {
        return Ok(());
    }
    if name == topic_name::SCHEMAS {
        return Err(Refusal::invalid_config(
            "The topic _schemas needs cleanup.policy=compact: retention would delete schemas that are in use.",
        ));
    }
    Err(Refusal::invalid_config(format!(
        "The internal topic {name} needs cleanup.policy=compact: retention would delete offsets and \
         transactions that are in use. To keep less, lower offsets.retention.minutes or \
         transactional.id.expiration.ms."
    )))
}

fn check_share_state_cleanup(current: &Overrides, next: &Overrides) -> Result<(), Refusal> {
    let is_harmful = |(key, safe): &(&str, &str)| {
        next.get(*key).is_none_or(|value| value.trim() != *safe)
            && next.get(*key) != current.get(*key)
    };
    let Some((key, safe)) = SHARE_STATE_CLEANUP.into_iter().find(is_harmful) else { return Ok(()) };
    Err(Refusal::invalid_config(format!(
        "The internal topic {} needs {key}={safe}: share groups would lose their state. The share \
         coordinator removes old records itself.",
        topic_name::SHARE_GROUP_STATE
    )))
}
