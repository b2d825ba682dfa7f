//! Metadata (key 3): v0-13. Returns the brokers of the cluster, and topics with the leaders of their partitions.
//!
//! - If a topic does not exist and may be auto-created, the response waits for the new topic. Kafka answers
//!   UNKNOWN_TOPIC_OR_PARTITION at first, and the client has to ask again.
//! - If this node's connection to a leader has just broken, the response waits up to 0.3 s for a new leader. For 3 s, responses
//!   about named topics keep the old leader in the list of brokers (ADR 11).
//! - An empty list (v0) or null (v1+) asks for all topics.
//! - v10+ (KIP-516): responses have topic ids. v12+: requests can name topics by id.
//! - v8+ (KIP-430): the client can ask for the authorized operations. v13 (KIP-1102): responses have a top-level error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{Scope, keys};
use ottla_env::{Env, LONG_TURN};
use ottla_metadata::controller::{NewInternalTopic, Refusal};
use ottla_metadata::image::{MetadataImage, PartitionRegistration, TopicImage};
use ottla_metadata::rights::RightCase;
use ottla_metadata::topic_name;
use ottla_protocol::acl::AclResourceType;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::messages::{MetadataRequest, MetadataResponse};
use ottla_protocol::{ApiKey, ErrorCode, Str, Uuid};

use crate::api::access::RequestAccess;
use crate::api::context::RequestContext;
use crate::api::view::ListenerView;
use crate::api::{audited, mutations, nodes, operations};
use crate::drivers::coordinator::CoordinatedTopic;
use crate::drivers::groups::Groups;
use crate::drivers::share_state::ShareStates;
use crate::drivers::transactions::Transactions;
use crate::node::Node;

/// First version whose requests can name topics by id.
const BY_ID: i16 = 12;
/// First version that can return LISTENER_NOT_FOUND.
const LISTENER_ERROR: i16 = 6;
/// Pause between two checks whether an unreachable leader has been replaced.
const DOUBT_PAUSE: Duration = Duration::from_millis(5);
const DOUBT_PAUSES_MAX: u32 = 60;
/// A response for many topics of a cluster with many partitions takes milliseconds. Tools ask for it on new connections.
const MANY_TOPICS: usize = 100;
const MANY_PARTITIONS: usize = 5_000;

/// The client's view of the cluster, and the version of its request.
#[derive(Clone, Copy)]
struct MetadataClient<'a> {
    view: &'a ListenerView<'a>,
    version: i16,
}

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: MetadataRequest,
) -> MetadataResponse {
    let version = context.version;
    let asked = match request.topics {
        None => None,
        Some(topics) if topics.is_empty() && version == 0 => None,
        Some(topics) => Some(topics),
    };
    if let Some(topics) = &asked
        && version < BY_ID
        && topics.iter().any(|topic| topic.name.is_none() || !topic.topic_id.is_zero())
    {
        return invalid(topics);
    }
    // As in Kafka, if one topic is named by id, the topics named by name are ignored.
    let asked = asked.map(|topics| {
        let by_id = topics.iter().any(|topic| !topic.topic_id.is_zero());
        topics.into_iter().filter(|topic| !by_id || !topic.topic_id.is_zero()).collect::<Vec<_>>()
    });
    let access = RequestAccess::of(node, context, ApiKey::Metadata);
    let access = access.as_deref();
    let mut refusals = BTreeMap::new();
    // Requests before v4 cannot turn auto-creation off.
    let may_create = version < 4 || request.allow_auto_topic_creation;
    if let Some(topics) = &asked
        && may_create
        && node.config.get().topic.auto_create_topics_enable
    {
        refusals = create_missing(node, context, topics, access).await;
    }
    let is_for_many = asked.as_ref().is_none_or(|topics| topics.len() >= MANY_TOPICS);
    if is_for_many && node.metadata.image().topics.partition_count() >= MANY_PARTITIONS {
        node.env.begin_turn(LONG_TURN).await;
    }
    let image = settled_image(node).await;
    let view = &ListenerView::new(&image, &context.listener);
    let client = MetadataClient { view, version };
    let mut topics: Vec<MetadataResponseTopic> = match &asked {
        None => {
            let is_visible = |name: &str| {
                access.is_none_or(|access| access.allows(AclResourceType::Topic, name))
            };
            let visible = image.topics.iter().filter(|topic| is_visible(&topic.name));
            visible.map(|topic| found(client, topic)).collect()
        }
        Some(asked) => {
            let mut seen = BTreeSet::new();
            let once = asked.iter().filter(|topic| seen.insert((&topic.name, topic.topic_id)));
            once.map(|topic| unless_denied(access, topic, look_up(client, topic, &refusals)))
                .collect()
        }
    };
    if request.include_topic_authorized_operations {
        // As in Kafka, topics that do not exist get the authorized operations too.
        let denied = ErrorCode::TopicAuthorizationFailed.code();
        let named =
            topics.iter_mut().filter(|topic| topic.name.is_some() && topic.error_code != denied);
        named.for_each(|topic| topic.topic_authorized_operations = operations::TOPIC);
    }
    // Only producers get dead leaders in the list of brokers, because tools assume that each listed broker runs. Producers are
    // recognized by naming their topics and allowing their creation.
    let is_producer = may_create && asked.is_some_and(|asked| !asked.is_empty());
    let mut response = answer(node, context, &image, topics, is_producer);
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = operations::CLUSTER;
    }
    response
}

/// Returns the image, after waiting briefly for new leaders if a leader has just died. Clients ask as soon as their connection
/// breaks, and librdkafka waits up to a second if the response names the dead leader again.
async fn settled_image<E: Env>(node: &Node<E>) -> Arc<MetadataImage> {
    let unreachable_leaders = node.replica.unreachable_leaders();
    // The number of pauses is limited, because one leader after the other may become unreachable.
    for _ in 0..DOUBT_PAUSES_MAX {
        let image = node.metadata.image();
        if !unreachable_leaders.concern(&image, || node.env.now()) {
            return image;
        }
        node.env.sleep(DOUBT_PAUSE).await;
    }
    node.metadata.image()
}

fn answer<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    image: &MetadataImage,
    topics: Vec<MetadataResponseTopic>,
    is_producer: bool,
) -> MetadataResponse {
    let mut nodes = nodes::live_nodes(node, context, image);
    let controller_id = nodes::controller(node.identity.node_id, nodes.iter().map(|node| node.id));
    if is_producer {
        // If one response both changes a partition's leader and omits the old leader's broker, librdkafka forgets the new leader
        // for a second.
        let dead = node.replica.unreachable_leaders().just_fenced(image, || node.env.now());
        nodes.extend(dead.into_iter().filter_map(|dead| nodes::address_of(node, context, dead)));
    }
    let brokers = nodes.into_iter().map(|node| MetadataResponseBroker {
        node_id: node.id,
        host: node.host,
        port: node.port,
        rack: node.rack,
        ..Default::default()
    });
    MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: Some(Str::copy_from(&node.identity.cluster_id)),
        controller_id,
        topics,
        cluster_authorized_operations: operations::NOT_ASKED,
        ..Default::default()
    }
}

/// Returns INVALID_REQUEST for every topic, and no brokers.
fn invalid(asked: &[MetadataRequestTopic]) -> MetadataResponse {
    let topics = asked.iter().map(|topic| MetadataResponseTopic {
        // The name cannot be null in these versions.
        name: Some(topic.name.clone().unwrap_or_default()),
        ..missing(ErrorCode::InvalidRequest, None, topic.topic_id)
    });
    MetadataResponse {
        controller_id: -1,
        topics: topics.collect(),
        cluster_authorized_operations: operations::NOT_ASKED,
        ..Default::default()
    }
}

/// Creates the requested topics that do not exist. Returns the errors of those that could not be created.
async fn create_missing<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    asked: &[MetadataRequestTopic],
    access: Option<&RequestAccess>,
) -> BTreeMap<Str, Refusal> {
    let image = node.metadata.image();
    let by_name = asked.iter().filter(|topic| topic.topic_id.is_zero());
    let names = by_name.filter_map(|topic| topic.name.as_ref());
    // `__share_group_state` is not auto-created. The first share group creates it, once all brokers support share groups (ADR 44).
    let is_wanted =
        |name: &&Str| !image.topics.contains(name) && name.as_str() != ShareStates::TOPIC;
    let mut missing: Vec<Str> = names.filter(is_wanted).cloned().collect();
    let mut refusals = BTreeMap::new();
    if let Some(access) = access {
        missing.retain(|name| access.allows(AclResourceType::Topic, name));
        missing.retain(|name| {
            let denied = access.check_case(RightCase::AutoCreation, name).err();
            refusals.extend(denied.map(|error| (name.clone(), Refusal::bare(error))));
            denied.is_none()
        });
    }
    let awaited = missing.extract_if(.., |name| node.apply_status.awaits(name));
    refusals.extend(awaited.map(|name| (name, Refusal::bare(ErrorCode::LeaderNotAvailable))));
    if !missing.is_empty()
        && let Some(allowance) = mutations::allowance(node, context)
    {
        // Topics beyond the client's `controller_mutation_rate` are not created. They stay unknown, and the client asks again.
        let partitions = node.config.get().topic.num_partitions.into();
        missing.retain(|_| allowance.try_spend(node.env.now(), partitions).is_ok());
    }
    if missing.is_empty() {
        return refusals;
    }
    let wanted = missing.iter().map(|name| auto_topic(node, name)).collect();
    let answers = node.channel.ensure_topics(wanted).await;
    if node.security.audit.is_on() {
        let created = missing.iter().zip(&answers).filter(|(_, answer)| answer.is_ok());
        let changes: Vec<_> =
            created.map(|(name, _)| audited::change("TOPIC", name, "auto-created", 0)).collect();
        audited::record(node, context, ApiKey::Metadata, &changes);
    }
    refusals
        .extend(missing.into_iter().zip(answers).filter_map(|(name, a)| Some((name, a.err()?))));
    refusals
}

/// Replaces the response about a topic that the client may not describe. The client gets back only the name or the id that it sent,
/// and cannot tell whether a name exists.
fn unless_denied(
    access: Option<&RequestAccess>,
    asked: &MetadataRequestTopic,
    answer: MetadataResponseTopic,
) -> MetadataResponseTopic {
    let (Some(access), Some(name)) = (access, &answer.name) else { return answer };
    let Err(error) = access.check(AclResourceType::Topic, name) else { return answer };
    let name = if asked.topic_id.is_zero() { answer.name } else { None };
    MetadataResponseTopic { is_internal: false, ..missing(error, name, asked.topic_id) }
}

/// The settings of an auto-created topic.
fn auto_topic<E: Env>(node: &Node<E>, name: &Str) -> NewInternalTopic {
    let config = node.config.get();
    match name.as_str() {
        Groups::TOPIC => Groups::new_topic(&config),
        Transactions::TOPIC => Transactions::new_topic(&config),
        _ => {
            let mut topic = NewInternalTopic::auto(name.clone());
            if let Some(declared) = node.apply_status.waiting_topic(name) {
                let known = |(key, value): &(Str, Str)| {
                    Some((keys::find(Scope::Topic, key)?.name, value.to_string()))
                };
                topic.num_partitions = declared.partitions.unwrap_or(topic.num_partitions);
                topic.configs = declared.configs.iter().filter_map(known).collect();
            }
            topic
        }
    }
}

fn look_up(
    client: MetadataClient<'_>,
    asked: &MetadataRequestTopic,
    refusals: &BTreeMap<Str, Refusal>,
) -> MetadataResponseTopic {
    let image = client.view.image;
    // The Java client sends an empty name together with the id.
    let name = if asked.topic_id.is_zero() { asked.name.as_ref() } else { None };
    let Some(name) = name else {
        return match image.topics.by_id(asked.topic_id) {
            Some(topic) => found(client, topic),
            None => missing(ErrorCode::UnknownTopicId, None, asked.topic_id),
        };
    };
    if let Some(topic) = image.topics.get(name) {
        return found(client, topic);
    }
    let refusal = refusals.get(name);
    let code = match refusal.map(|refusal| refusal.code) {
        Some(code @ ErrorCode::TopicAuthorizationFailed) => code,
        _ if topic_name::validate(name).is_err() => ErrorCode::InvalidTopicException,
        // A temporary error: the client asks again after LEADER_NOT_AVAILABLE.
        Some(code) if code.is_retriable() => ErrorCode::LeaderNotAvailable,
        // Too few brokers are up because some of them are restarting: the client asks again.
        Some(ErrorCode::InvalidReplicationFactor) if is_restarting(image) => {
            ErrorCode::LeaderNotAvailable
        }
        Some(code @ (ErrorCode::InvalidTopicException | ErrorCode::InvalidReplicationFactor)) => {
            code
        }
        _ => ErrorCode::UnknownTopicOrPartition,
    };
    missing(code, Some(name.clone()), Uuid::ZERO)
}

fn is_restarting(image: &MetadataImage) -> bool {
    image.brokers.iter().any(|broker| broker.in_controlled_shutdown)
}

fn missing(code: ErrorCode, name: Option<Str>, topic_id: Uuid) -> MetadataResponseTopic {
    MetadataResponseTopic {
        error_code: code.code(),
        is_internal: name.as_deref().is_some_and(topic_name::is_internal),
        name,
        topic_id,
        topic_authorized_operations: operations::NOT_ASKED,
        ..Default::default()
    }
}

fn found(client: MetadataClient<'_>, topic: &TopicImage) -> MetadataResponseTopic {
    let mut partitions = Vec::with_capacity(topic.partitions.len());
    for (index, found) in topic.partitions.iter() {
        partitions.push(partition(client, *index, found));
    }
    MetadataResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: topic.is_internal(),
        partitions,
        topic_authorized_operations: operations::NOT_ASKED,
        ..Default::default()
    }
}

fn partition(
    client: MetadataClient<'_>,
    partition_index: i32,
    partition: &PartitionRegistration,
) -> MetadataResponsePartition {
    let MetadataClient { view, version } = client;
    let (leader_id, mut error) = view.leader(partition);
    if error == ErrorCode::ListenerNotFound && version < LISTENER_ERROR {
        error = ErrorCode::LeaderNotAvailable;
    }
    let mut replicas = partition.replicas.to_vec();
    let mut isr = partition.isr.to_vec();
    if version == 0 {
        (replicas, isr) = (view.reachable_among(&replicas), view.reachable_among(&isr));
        let some_are_missing =
            replicas.len() < partition.replicas.len() || isr.len() < partition.isr.len();
        if error == ErrorCode::None && some_are_missing {
            error = ErrorCode::ReplicaNotAvailable;
        }
    }
    MetadataResponsePartition {
        error_code: error.code(),
        partition_index,
        leader_id,
        leader_epoch: partition.leader_epoch,
        replica_nodes: replicas,
        isr_nodes: isr,
        offline_replicas: view.offline_replicas(partition),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests;
