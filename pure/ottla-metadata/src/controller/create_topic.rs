//! Checks one new topic and creates its records.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{ConfigRecord, PartitionRecord, TopicRecord};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::config_changes;
use super::refusal::Refusal;
use super::{ControllerSoftState, assignment, internal_topics};
use crate::image::{ConfigResource, MetadataImage, Overrides, ResourceType};
use crate::record::MetadataRecord;
use crate::topic_name;

/// The records and properties of a new topic.
pub(super) struct Created {
    pub(super) topic_id: Uuid,
    pub(super) overrides: Overrides,
    pub(super) num_partitions: i32,
    pub(super) replication_factor: i16,
    pub(super) records: Vec<MetadataRecord>,
}

/// Makes the checks in the order of Kafka's controller.
pub(super) fn create(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    topic: &CreatableTopic,
) -> Result<Created, Refusal> {
    validate_name(image, &topic.name)?;
    let shaped = internal_topics::shape_schemas(image, soft, topic)?;
    let topic = shaped.as_ref().unwrap_or(topic);
    if soft.disks_ignore_case {
        validate_case(image, &topic.name)?;
    }
    let overrides = validate_configs(soft, topic)?;
    let partitions = partitions(image, soft, topic)?;
    let topic_id = unused_id(image, soft);
    let num_partitions = partitions.len() as i32;
    let replication_factor =
        partitions.first().map_or(0, |partition| partition.replicas.len()) as i16;

    let record = TopicRecord { name: topic.name.clone(), topic_id, ..Default::default() };
    let mut records = vec![record.into()];
    records.extend(overrides.iter().map(|(name, value)| config_record(&topic.name, name, value)));
    records.extend(partitions.into_iter().map(|mut partition| {
        partition.topic_id = topic_id;
        MetadataRecord::from(partition)
    }));
    Ok(Created { topic_id, overrides, num_partitions, replication_factor, records })
}

/// Two controllers may draw the same random id, so this takes one that no topic has.
fn unused_id(image: &MetadataImage, soft: &mut ControllerSoftState) -> Uuid {
    loop {
        let id = soft.entropy.topic_id();
        if image.topics.by_id(id).is_none() {
            return id;
        }
    }
}

pub(super) fn validate_name(image: &MetadataImage, name: &Str) -> Result<(), Refusal> {
    if *name == topic_name::CLUSTER_METADATA {
        let message = format!("Creation of internal topic {name} is prohibited.");
        return Err(Refusal::invalid_request(message));
    }
    if image.topics.contains(name) {
        let message = format!("Topic '{name}' already exists.");
        return Err(Refusal::new(ErrorCode::TopicAlreadyExists, message));
    }
    let invalid = |message| Refusal::new(ErrorCode::InvalidTopicException, message);
    topic_name::validate(name).map_err(invalid)?;
    match image.topics.colliding(name) {
        Some(other) => {
            Err(invalid(format!("Topic '{name}' collides with existing topic: {other}")))
        }
        None => Ok(()),
    }
}

/// Rejects a name that differs from an existing one only in case. On a case-insensitive file system, the two topics would share
/// their partition directories.
fn validate_case(image: &MetadataImage, name: &str) -> Result<(), Refusal> {
    let mut names =
        image.topics.iter().map(|topic| &*topic.name).chain([topic_name::CLUSTER_METADATA]);
    let Some(other) = names.find(|other| other.eq_ignore_ascii_case(name)) else { return Ok(()) };
    let message = format!(
        "Topic '{name}' collides with existing topic: {other}. Disks of this cluster ignore case; choose another name."
    );
    Err(Refusal::new(ErrorCode::InvalidTopicException, message))
}

fn validate_configs(
    soft: &ControllerSoftState,
    topic: &CreatableTopic,
) -> Result<Overrides, Refusal> {
    let mut overrides = Overrides::new();
    let mut nulls = BTreeSet::new();
    for config in &topic.configs {
        match &config.value {
            Some(value) => drop(overrides.insert(config.name.to_string(), value.to_string())),
            None => drop(nulls.insert(config.name.as_str())),
        }
    }
    if !nulls.is_empty() {
        let names = nulls.into_iter().collect::<Vec<_>>().join(",");
        let message = format!("Null value not supported for topic configs: {names}");
        return Err(Refusal::invalid_config(message));
    }
    internal_topics::keep_state_by_default(&topic.name, &mut overrides);
    let overrides = config_changes::stored(&ConfigResource::topic(&topic.name), overrides);
    config_changes::validate_topic(soft, &overrides)?;
    internal_topics::check_cleanup(&topic.name, &Overrides::new(), &overrides)?;
    Ok(overrides)
}

fn partitions(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    topic: &CreatableTopic,
) -> Result<Vec<PartitionRecord>, Refusal> {
    if !topic.assignments.is_empty() {
        return manual(image, topic);
    }
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        return Err(Refusal::new(
            ErrorCode::InvalidReplicationFactor,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        ));
    }
    if topic.num_partitions < -1 || topic.num_partitions == 0 {
        return Err(Refusal::new(
            ErrorCode::InvalidPartitions,
            "Number of partitions was set to an invalid non-positive value.",
        ));
    }
    let count = match topic.num_partitions {
        -1 => soft.config.topic.num_partitions,
        count => count,
    };
    let factor = match topic.replication_factor {
        -1 => soft.config.topic.default_replication_factor,
        factor => i32::from(factor),
    };
    let factor = factor.max(1) as usize;
    assignment::place(image, &mut soft.entropy, 0, count, factor).map_err(|refusal| {
        let why = refusal.message.unwrap_or_default();
        let message = format!("Unable to replicate the partition {factor} time(s): {why}");
        Refusal::new(refusal.code, message)
    })
}

fn manual(image: &MetadataImage, topic: &CreatableTopic) -> Result<Vec<PartitionRecord>, Refusal> {
    if topic.replication_factor != -1 {
        return Err(Refusal::invalid_request(
            "A manual partition assignment was specified, but replication factor was not set to -1.",
        ));
    }
    if topic.num_partitions != -1 {
        return Err(Refusal::invalid_request(
            "A manual partition assignment was specified, but numPartitions was not set to -1.",
        ));
    }
    let mut partitions = BTreeMap::new();
    let mut factor = None;
    for assignment in &topic.assignments {
        let index = assignment.partition_index;
        if partitions.contains_key(&index) {
            return Err(Refusal::new(
                ErrorCode::InvalidReplicaAssignment,
                format!("Found multiple manual partition assignments for partition {index}"),
            ));
        }
        let replicas = &assignment.broker_ids;
        partitions.insert(index, assignment::manual_partition(image, index, replicas, factor)?);
        factor = Some(replicas.len());
    }
    if !partitions.keys().copied().eq(0..partitions.len() as i32) {
        return Err(Refusal::new(
            ErrorCode::InvalidReplicaAssignment,
            "partitions should be a consecutive 0-based integer sequence",
        ));
    }
    Ok(partitions.into_values().collect())
}

fn config_record(topic: &Str, name: &str, value: &str) -> MetadataRecord {
    ConfigRecord {
        resource_type: ResourceType::Topic.code(),
        resource_name: topic.clone(),
        name: Str::copy_from(name),
        value: Some(Str::copy_from(value)),
        ..Default::default()
    }
    .into()
}
