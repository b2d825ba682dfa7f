//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455): moves replicas to other brokers,
//! or cancels that. New replicas are added first. The old ones are removed once all new ones are in sync.

use std::collections::{BTreeMap, BTreeSet};

use ottla_plant::{Plant, planted};
use ottla_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use ottla_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, PartitionChangeRecord,
};
use ottla_protocol::private_fields::SlowBroker;
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::leaders::{Leaders, TopicRules};
use super::partition_change::PartitionChange;
use super::reassignment::{self, ReplicaChange};
use super::refusal::Refusal;
use super::{ControllerDecision, ControllerReply, ControllerSoftState, RECORDS_MAX, assignment};
use crate::image::{MetadataImage, PartitionId, PartitionRegistration, TopicImage};
use crate::record::MetadataRecord;

pub(super) fn alter(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    request: &AlterPartitionReassignmentsRequest,
) -> ControllerDecision {
    let mut records: Vec<MetadataRecord> = Vec::new();
    let mut responses = Vec::with_capacity(request.topics.len());
    let mut changed = BTreeSet::new();
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            let allow_factor = request.allow_replication_factor_change;
            let key = (&topic.name, wanted.partition_index);
            let outcome = if changed.contains(&key) {
                // Reject a second change of the same partition. Both changes would be computed from the same state, and applying
                // both would give a result that neither asked for.
                Err(Refusal::invalid_request("The request changes this partition twice."))
            } else if records.len() < RECORDS_MAX {
                alter_one(image, soft, &topic.name, wanted, allow_factor)
            } else {
                let message = "Too many partition reassignments in one request.";
                Err(Refusal::new(ErrorCode::PolicyViolation, message))
            };
            let (error_code, error_message) = match outcome {
                Ok(change) => {
                    changed.extend(change.is_some().then_some(key));
                    records.extend(change.map(MetadataRecord::from));
                    (ErrorCode::None.code(), None)
                }
                Err(refusal) => (refusal.code.code(), refusal.message),
            };
            partitions.push(ReassignablePartitionResponse {
                partition_index: wanted.partition_index,
                error_code,
                error_message,
                ..Default::default()
            });
        }
        responses.push(ReassignableTopicResponse {
            name: topic.name.clone(),
            partitions,
            ..Default::default()
        });
    }
    let response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: request.allow_replication_factor_change,
        error_message: None,
        responses,
        ..Default::default()
    };
    ControllerDecision { records, reply: ControllerReply::AlterPartitionReassignments(response) }
}

pub(super) fn alter_one(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    name: &Str,
    wanted: &ReassignablePartition,
    allow_factor: bool,
) -> Result<Option<PartitionChangeRecord>, Refusal> {
    let unknown = |what| Refusal::new(ErrorCode::UnknownTopicOrPartition, what);
    let topic = image
        .topics
        .get(name)
        .ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
    let index = wanted.partition_index;
    let partition = topic
        .partitions
        .get(&index)
        .ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
    let id = PartitionId { topic_id: topic.id, partition: index };
    let rules = TopicRules::of(image, soft, topic);
    let leaders = Leaders::of(image, soft);
    let change = PartitionChange::new(partition, id, rules);
    let change = match &wanted.replicas {
        None => cancel(topic, id, partition, &leaders, change)?,
        Some(target) => {
            assignment::validate_manual(image, target, &partition.replicas, None)?;
            if !allow_factor {
                keeps_factor(partition, target)?;
            }
            reassign(partition, target, change)
        }
    };
    Ok(change.build(&leaders))
}

fn reassign<'a>(
    partition: &PartitionRegistration,
    target: &[i32],
    change: PartitionChange<'a>,
) -> PartitionChange<'a> {
    let reassignment = ReplicaChange::new(&partition.replicas, target);
    // Only the new target decides which replicas are removed. Kafka's controller keeps the removals of the earlier reassignment if
    // the new one removes nothing.
    let removing = match reassignment.removing.is_empty() && planted(Plant::OldRemovalsKept) {
        true => partition.removing_replicas.to_vec(),
        false => reassignment.removing,
    };
    // Replicas that an earlier reassignment added stay in `adding`, even if this one removes them. Otherwise
    // a cancellation would keep them. Kafka's controller forgets them, and is left with one replica too many.
    let mut adding = reassignment.adding;
    adding.extend(partition.adding_replicas.iter().copied());
    adding.sort_unstable();
    adding.dedup();
    change.replicas(reassignment.replicas, removing, adding)
}

/// Returns to the replicas from before the reassignment. That deletes the added replicas, so one of the original replicas must be
/// available and have all committed records; a replica that is down may never return. Kafka's controller does not require that.
fn cancel<'a>(
    topic: &TopicImage,
    id: PartitionId,
    partition: &PartitionRegistration,
    leaders: &Leaders<'_>,
    change: PartitionChange<'a>,
) -> Result<PartitionChange<'a>, Refusal> {
    if !partition.is_reassigning() {
        let message = "No partition reassignment is in progress.";
        return Err(Refusal::new(ErrorCode::NoReassignmentInProgress, message));
    }
    let (replicas, isr) =
        reassignment::reverted(&partition.replicas, &partition.adding_replicas, &partition.isr);
    if replicas.is_empty() {
        let message = "Invalid replica assignment: addingReplicas contains all replicas.";
        return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    let keeps_records = isr.iter().any(|id| leaders.may_lead(partition, *id))
        || partition.isr.is_empty() && planted(Plant::CancelDropsLastReplica);
    if !keeps_records {
        let message = format!(
            "Unable to revert partition assignment for {}:{} because it would require an \
             unclean leader election. Wait until one of its old replicas is up and in sync.",
            topic.name, id.partition
        );
        return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    Ok(change.isr(isr).replicas(replicas, Vec::new(), Vec::new()))
}

/// Rejects a change of the replication factor, if the request asked for that (KIP-860).
fn keeps_factor(partition: &PartitionRegistration, target: &[i32]) -> Result<(), Refusal> {
    let before = partition.replication_factor();
    if before == target.len() {
        return Ok(());
    }
    let message = format!("The replication factor is changed from {before} to {}", target.len());
    Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message))
}

pub(super) fn list(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    request: &ListPartitionReassignmentsRequest,
) -> ControllerDecision {
    let topics = match &request.topics {
        None => {
            let mut by_topic: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
            for id in image.topics.reassigning() {
                by_topic.entry(id.topic_id).or_default().push(id.partition);
            }
            let topic =
                |(id, indexes): (Uuid, Vec<i32>)| ongoing(image.topics.by_id(id)?, &indexes);
            by_topic.into_iter().filter_map(topic).collect()
        }
        Some(asked) => asked
            .iter()
            .filter_map(|asked| ongoing(image.topics.get(&asked.name)?, &asked.partition_indexes))
            .collect(),
    };
    let mut response =
        ListPartitionReassignmentsResponse { error_message: None, topics, ..Default::default() };
    if SlowBroker::is_asked(&request.unknown_tagged_fields) {
        response.unknown_tagged_fields.push(SlowBroker::field(&soft.slow.all(&image.brokers)));
    }
    ControllerDecision::answer(ControllerReply::ListPartitionReassignments(response))
}

fn ongoing(topic: &TopicImage, indexes: &[i32]) -> Option<OngoingTopicReassignment> {
    let moving = |index: &i32| {
        let partition = topic.partitions.get(index).filter(|p| p.is_reassigning())?;
        Some(OngoingPartitionReassignment {
            partition_index: *index,
            replicas: partition.replicas.to_vec(),
            adding_replicas: partition.adding_replicas.to_vec(),
            removing_replicas: partition.removing_replicas.to_vec(),
            ..Default::default()
        })
    };
    let partitions: Vec<_> = indexes.iter().filter_map(moving).collect();
    (!partitions.is_empty()).then(|| OngoingTopicReassignment {
        name: topic.name.clone(),
        partitions,
        ..Default::default()
    })
}
