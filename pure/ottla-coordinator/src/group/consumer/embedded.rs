//! The metadata and assignments that consumers of the classic protocol exchange, which are opaque to a classic group.

use bytes::Bytes;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::consumer_protocol_assignment::TopicPartition;
use ottla_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use ottla_protocol::{Decoder, Encoder, Message, Str};

use super::member::ConsumerMember;
use crate::assignor::TopicPartitions;

/// The protocol type of Kafka's consumers.
pub(super) const PROTOCOL_TYPE: &str = "consumer";

/// Reads a member's metadata; `None` if it is malformed. Newer versions begin with the fields of the known ones.
pub(super) fn subscription(metadata: &Bytes) -> Option<ConsumerProtocolSubscription> {
    decode(metadata)
}

/// Reads an assignment; `None` if it is malformed. Topics and partitions that do not exist are left out: a topic may
/// have been created again with fewer partitions.
pub(super) fn assignment(bytes: &Bytes, image: &MetadataImage) -> Option<TopicPartitions> {
    if bytes.is_empty() {
        // The assignment is empty, because the member has not received its first one yet.
        return Some(TopicPartitions::new());
    }
    let assignment: ConsumerProtocolAssignment = decode(bytes)?;
    let topics = assignment.assigned_partitions.iter();
    Some(with_ids(image, topics.map(|topic| (&topic.topic, &topic.partitions))))
}

/// The partitions that a member says it has.
pub(super) fn reported(
    subscription: &ConsumerProtocolSubscription,
    image: &MetadataImage,
) -> TopicPartitions {
    let topics = subscription.owned_partitions.iter();
    with_ids(image, topics.map(|topic| (&topic.topic, &topic.partitions)))
}

fn with_ids<'a>(
    image: &MetadataImage,
    topics: impl Iterator<Item = (&'a Str, &'a Vec<i32>)>,
) -> TopicPartitions {
    let mut known = TopicPartitions::new();
    for (name, partitions) in topics {
        let Some(topic) = image.topics.get(name) else { continue };
        let exists =
            |index: &i32| usize::try_from(*index).is_ok_and(|i| i < topic.partitions.len());
        let partitions: Vec<i32> = partitions.iter().copied().filter(exists).collect();
        if !partitions.is_empty() {
            // A topic may be listed twice.
            known.entry(topic.id).or_default().extend(partitions);
        }
    }
    known
}

/// The member's partitions, in the version that its client speaks.
pub(super) fn encode_assignment(member: &ConsumerMember, image: &MetadataImage) -> Bytes {
    let topics = member.assigned.iter().filter_map(|(id, partitions)| {
        let topic = image.topics.by_id(*id)?.name.clone();
        Some(TopicPartition { topic, partitions: partitions.keys().copied().collect() })
    });
    let assignment =
        ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None };
    let protocol = member.classic.as_ref().and_then(|classic| classic.protocols.first());
    let version = protocol.and_then(|protocol| version(&protocol.metadata)).unwrap_or(0);
    let version = version.clamp(0, *ConsumerProtocolAssignment::VERSIONS.end());
    let mut encoder = Encoder::new();
    encoder.put_i16(version);
    assignment.encode(&mut encoder, version).expect("names of topics fit into a string");
    encoder.into_bytes()
}

fn version(bytes: &Bytes) -> Option<i16> {
    Decoder::new(bytes.clone()).i16("version").ok()
}

fn decode<M: Message>(bytes: &Bytes) -> Option<M> {
    let mut decoder = Decoder::new(bytes.clone());
    let version = decoder.i16("version").ok()?.min(*M::VERSIONS.end());
    M::decode(&mut decoder, version).ok()
}
