//! AlterPartition, versions 2 and 3: the leader of a partition changes the ISR. The brokers in it must be
//! active, and must have the epoch that the leader knows (KIP-903).

use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_partition_request::PartitionData as AskedPartition;
use ottla_protocol::messages::alter_partition_response::{PartitionData, TopicData};
use ottla_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
use ottla_protocol::private_fields::{EligibleReplicasBehind, LeadershipOffer, SlowBroker};

use super::heartbeat;
use super::leaders::{Leaders, TopicRules};
use super::partition_change::PartitionChange;
use super::{ControllerDecision, ControllerReply, ControllerSoftState};
use crate::image::{
    BrokerRegistration, MetadataImage, NO_LEADER_CHANGE, PartitionId, PartitionRegistration,
    RECOVERED, RECOVERING,
};
use crate::record::MetadataRecord;

/// First version with the epochs of the brokers in the ISR.
const VERSION_WITH_EPOCHS: i16 = 3;
/// Sent instead of a broker's epoch if the leader does not know it.
const ANY_EPOCH: i64 = -1;

/// One broker of the requested ISR.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ProposedMember {
    id: i32,
    epoch: i64,
}

pub(super) fn alter(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    request: &AlterPartitionRequest,
    version: i16,
) -> ControllerDecision {
    let leader = request.broker_id;
    if let Err(refusal) = heartbeat::registered(image, leader, request.broker_epoch) {
        let response =
            AlterPartitionResponse { error_code: refusal.code.code(), ..Default::default() };
        return ControllerDecision::answer(ControllerReply::AlterPartition(response));
    }
    if SlowBroker::among(&request.unknown_tagged_fields).is_some() {
        soft.slow.note_leadership_transfer(leader, request.broker_epoch);
    }
    let mut records = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for asked in &request.topics {
        let topic =
            if asked.topic_id.is_zero() { None } else { image.topics.by_id(asked.topic_id) };
        let rules = topic.map(|topic| TopicRules::of(image, soft, topic));
        let answers = asked.partitions.iter().map(|wanted| {
            let index = wanted.partition_index;
            let outcome = match (topic, rules) {
                (Some(topic), Some(rules)) => {
                    let id = PartitionId { topic_id: topic.id, partition: index };
                    let partition = topic.partitions.get(&index).map(|p| &**p);
                    decide(image, soft, leader, id, partition, rules, wanted, version, &mut records)
                }
                _ => Err(ErrorCode::UnknownTopicId),
            };
            answer(index, outcome)
        });
        let partitions = answers.collect();
        topics.push(TopicData { topic_id: asked.topic_id, partitions, ..Default::default() });
    }
    let response = AlterPartitionResponse { topics, ..Default::default() };
    ControllerDecision { records, reply: ControllerReply::AlterPartition(response) }
}

fn answer(
    partition_index: i32,
    outcome: Result<PartitionRegistration, ErrorCode>,
) -> PartitionData {
    match outcome {
        Ok(now) => PartitionData {
            partition_index,
            leader_id: now.leader,
            leader_epoch: now.leader_epoch,
            isr: now.isr.to_vec(),
            leader_recovery_state: now.leader_recovery_state,
            partition_epoch: now.partition_epoch,
            ..Default::default()
        },
        Err(code) => {
            PartitionData { partition_index, error_code: code.code(), ..Default::default() }
        }
    }
}

/// Returns the partition after the change, or an error.
#[expect(clippy::too_many_arguments, reason = "one call, from the loop above")]
fn decide(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    leader: i32,
    id: PartitionId,
    partition: Option<&PartitionRegistration>,
    rules: TopicRules,
    wanted: &AskedPartition,
    version: i16,
    records: &mut Vec<MetadataRecord>,
) -> Result<PartitionRegistration, ErrorCode> {
    let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let members = members(wanted, version);
    check(image, soft, leader, partition, wanted, &members)?;
    let leaders = Leaders::of(image, soft);
    let mut change = PartitionChange::new(partition, id, rules)
        .election_by_rules()
        .isr(members.iter().map(|member| member.id).collect())
        .leader_recovery_state(wanted.leader_recovery_state);
    if let Some(offer) = LeadershipOffer::among(&wanted.unknown_tagged_fields) {
        change = change.hand_over(offer, &leaders);
    }
    if EligibleReplicasBehind::is_among(&wanted.unknown_tagged_fields) {
        change = change.without_eligible();
    }
    let Some(change) = change.build(&leaders) else { return Ok(partition.clone()) };
    let next = partition.merged(&change);
    let moves = change.leader != leader && change.leader != NO_LEADER_CHANGE;
    records.push(change.into());
    // The new ISR completed a reassignment, or the leader has transferred its leadership. The change is written, but the sender
    // must stop leading.
    if moves { Err(ErrorCode::NewLeaderElected) } else { Ok(next) }
}

fn members(wanted: &AskedPartition, version: i16) -> Vec<ProposedMember> {
    if version >= VERSION_WITH_EPOCHS {
        let members = wanted.new_isr_with_epochs.iter();
        members
            .map(|state| ProposedMember { id: state.broker_id, epoch: state.broker_epoch })
            .collect()
    } else {
        wanted.new_isr.iter().map(|id| ProposedMember { id: *id, epoch: ANY_EPOCH }).collect()
    }
}

/// The checks of Kafka's controller, in the same order, and an additional check of the replicas' log directories.
fn check(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    leader: i32,
    partition: &PartitionRegistration,
    wanted: &AskedPartition,
    members: &[ProposedMember],
) -> Result<(), ErrorCode> {
    // The request has newer epochs than this controller, so another controller must be active.
    if wanted.leader_epoch > partition.leader_epoch
        || wanted.partition_epoch > partition.partition_epoch
    {
        return Err(ErrorCode::NotController);
    }
    if wanted.leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if partition.leader != leader {
        return Err(ErrorCode::InvalidRequest);
    }
    if wanted.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let ids: Vec<i32> = members.iter().map(|member| member.id).collect();
    let is_replica_once =
        |(at, id): (usize, &i32)| partition.replicas.contains(id) && !ids[..at].contains(id);
    let is_isr = !ids.is_empty() && ids.iter().enumerate().all(is_replica_once);
    let recovers = wanted.leader_recovery_state == RECOVERING;
    if !is_isr
        || !ids.contains(&leader)
        || !matches!(wanted.leader_recovery_state, RECOVERED | RECOVERING)
        || (recovers && ids.len() > 1)
        || (recovers && partition.leader_recovery_state == RECOVERED)
    {
        return Err(ErrorCode::InvalidRequest);
    }
    let may_join = |one: &ProposedMember| {
        is_eligible(image.brokers.get(one.id), *one)
            && (partition.isr.contains(&one.id) || has_disk(image, soft, partition, one.id))
    };
    match members.iter().all(may_join) {
        true => Ok(()),
        false => Err(ErrorCode::IneligibleReplica),
    }
}

/// Whether the replica's log directory is known to be online, which it must be to join the ISR.
///
/// The leader proposes a follower based on its last fetch, which may be from before its disk failed. A new controller learns of the
/// failure only from a heartbeat. A replica on a new disk joins once its broker has reported that directory.
fn has_disk(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    partition: &PartitionRegistration,
    id: i32,
) -> bool {
    image.brokers.get(id).is_some_and(|broker| {
        soft.logs.failed_dirs(broker).is_some()
            && partition.directory(id).is_none_or(|directory| broker.has_online_dir(directory))
    })
}

fn is_eligible(broker: Option<&BrokerRegistration>, member: ProposedMember) -> bool {
    broker.is_some_and(|broker| {
        let is_up = broker.is_active() || planted(Plant::FencedReplicaAdmitted);
        let is_current = member.epoch == ANY_EPOCH || member.epoch == broker.epoch;
        is_up && (is_current || planted(Plant::FormerLifeAdmitted))
    })
}
