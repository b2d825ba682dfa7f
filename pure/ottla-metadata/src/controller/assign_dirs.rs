//! AssignReplicasToDirs: a broker with several log directories reports the directories of its replicas
//! (KIP-858).

use ottla_plant::{Plant, planted};
use ottla_protocol::messages::assign_replicas_to_dirs_response::{
    DirectoryData, PartitionData, TopicData,
};
use ottla_protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use ottla_protocol::{ErrorCode, Uuid};

use super::heartbeat;
use super::leaders::{Leaders, TopicRules};
use super::partition_change::PartitionChange;
use super::{ControllerDecision, ControllerReply, ControllerSoftState, RECORDS_MAX};
use crate::image::{BrokerRegistration, MetadataImage, PartitionId};
use crate::record::MetadataRecord;

pub(super) fn assign(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    request: &AssignReplicasToDirsRequest,
) -> ControllerDecision {
    let failed = |code: ErrorCode| {
        let error_code = code.code();
        let response = AssignReplicasToDirsResponse { error_code, ..Default::default() };
        ControllerDecision::answer(ControllerReply::AssignReplicasToDirs(response))
    };
    if !image.features.has_directories() {
        return failed(ErrorCode::UnsupportedVersion);
    }
    let broker = match heartbeat::registered(image, request.broker_id, request.broker_epoch) {
        Ok(broker) => broker,
        Err(refusal) => return failed(refusal.code),
    };
    let mut records = Vec::new();
    let mut directories = Vec::with_capacity(request.directories.len());
    for asked in &request.directories {
        let mut topics = Vec::with_capacity(asked.topics.len());
        for topic in &asked.topics {
            let answers = topic.partitions.iter().map(|partition| {
                let partition_index = partition.partition_index;
                let id = PartitionId { topic_id: topic.topic_id, partition: partition_index };
                let code = match assign_one(image, soft, broker, id, asked.id, &mut records) {
                    Ok(()) => ErrorCode::None,
                    Err(code) => code,
                };
                PartitionData { partition_index, error_code: code.code(), ..Default::default() }
            });
            let partitions = answers.collect();
            topics.push(TopicData { topic_id: topic.topic_id, partitions, ..Default::default() });
        }
        directories.push(DirectoryData { id: asked.id, topics, ..Default::default() });
    }
    let response = AssignReplicasToDirsResponse { directories, ..Default::default() };
    ControllerDecision { records, reply: ControllerReply::AssignReplicasToDirs(response) }
}

fn assign_one(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    broker: &BrokerRegistration,
    id: PartitionId,
    directory: Uuid,
    records: &mut Vec<MetadataRecord>,
) -> Result<(), ErrorCode> {
    let topic = image.topics.by_id(id.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    let partition =
        topic.partitions.get(&id.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !partition.replicas.contains(&broker.id) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    if records.len() >= RECORDS_MAX {
        return Err(ErrorCode::RequestTimedOut);
    }
    let sender = Some(broker.id);
    let rules = TopicRules::of(image, soft, topic);
    let mut change = PartitionChange::new(partition, id, rules).directory(broker.id, directory);
    let mut leaders = Leaders::of(image, soft);
    let was_lost = partition.directory(broker.id).is_some_and(|old| !broker.has_online_dir(old));
    let has_caught_up = partition.has_leader() && partition.isr.contains(&broker.id);
    if !broker.has_online_dir(directory) {
        change = change.election_by_rules().without(sender);
        leaders = leaders.without(sender);
    } else if was_lost && !has_caught_up && !planted(Plant::NewDirectoryTrusted) {
        // The replica's records were in the lost directory, so the replica in the new directory must not be assumed to have them.
        change = change.replaced(broker.id);
        leaders = leaders.without(sender);
    }
    records.extend(change.build(&leaders).map(MetadataRecord::from));
    Ok(())
}
