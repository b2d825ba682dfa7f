//! OffsetCommit: from a member of the group, or from a consumer that assigns its own partitions.

use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use ottla_protocol::private_fields::ReliableEpoch;
use ottla_protocol::{ErrorCode, Str};

use crate::group::classic::GroupState;
use crate::group::command::{GroupReply, GroupToken};
use crate::group::committed::{CommittedOffset, LogStartOffsets};
use crate::group::hard::{Hard, StoredGroup};
use crate::group::offsets::fetch::is_same_topic;
use crate::group::offsets::replaced_topics;
use crate::group::records::OffsetEncoder;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::machine::TransactionalProducer;

/// From this version on the error for a missing group is GROUP_ID_NOT_FOUND (KIP-848).
const GROUP_ID_NOT_FOUND_VERSION: i16 = 9;
/// Like `GROUP_ID_NOT_FOUND_VERSION`, for TxnOffsetCommit.
const TRANSACTION_GROUP_ID_NOT_FOUND_VERSION: i16 = 6;
/// The request has no retention time: `offsets.retention.minutes` applies.
const DEFAULT_RETENTION: i64 = -1;
/// Limit for the names in the records of one commit. The request has each name once, but each record repeats it.
const NAMES_BYTES_MAX: usize = 16 << 20;

/// A request with its context.
pub(crate) struct Commit {
    pub(crate) token: GroupToken,
    pub(crate) version: i16,
    pub(crate) request: OffsetCommitRequest,
    pub(crate) log_starts: LogStartOffsets,
}

pub(crate) fn commit(groups: &mut LiveGroups, hard: &Hard, step: &mut GroupStep, commit: &Commit) {
    let valid = validate(groups, hard, step, commit.version, &commit.request);
    append_and_reply(hard, step, valid, commit);
}

/// Commits offsets as part of the producer's transaction (KIP-447). During a rebalance this is allowed: the offsets
/// belong to records that the member has processed already.
pub(crate) fn commit_in_transaction(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    producer: TransactionalProducer,
    commit: &Commit,
) {
    let request = &commit.request;
    // Old requests and some clients name no member. The producer's epoch then fences zombies.
    let names_member = request.generation_id_or_member_epoch >= 0
        || !request.member_id.is_empty()
        || request.group_instance_id.is_some();
    let valid = match validate(groups, hard, step, i16::MAX, request) {
        _ if !names_member && hard.share_group(&request.group_id).is_none() => Ok(()),
        Err(ErrorCode::RebalanceInProgress) => Ok(()),
        // Older producers do not know these errors, and would treat them as fatal.
        Err(ErrorCode::StaleMemberEpoch | ErrorCode::GroupIdNotFound)
            if commit.version < TRANSACTION_GROUP_ID_NOT_FOUND_VERSION =>
        {
            Err(ErrorCode::IllegalGeneration)
        }
        valid => valid,
    };
    step.decision.producer = Some(producer);
    append_and_reply(hard, step, valid, commit);
}

/// Appends the offsets of a valid request.
fn append_and_reply(
    hard: &Hard,
    step: &mut GroupStep,
    valid: Result<(), ErrorCode>,
    commit: &Commit,
) {
    let request = &commit.request;
    let answer = |topic: &OffsetCommitRequestTopic,
                  code: &dyn Fn(&CommitPartition) -> ErrorCode| {
        let partitions = topic.partitions.iter().map(|partition| OffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: code(partition).code(),
            ..Default::default()
        });
        OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        }
    };
    let topics = match valid.and_then(|()| check_size(request)) {
        Err(error) => request.topics.iter().map(|t| answer(t, &|_| error)).collect(),
        Ok(()) => {
            let limit = step.settings.offset_metadata_max;
            append_commits(hard, step, commit);
            request.topics.iter().map(|t| answer(t, &|p| metadata_error(p, limit))).collect()
        }
    };
    let response = OffsetCommitResponse { topics, ..Default::default() };
    step.complete(commit.token, GroupReply::OffsetCommit(response));
}

type CommitPartition = OffsetCommitRequestPartition;

/// Validates the request. A valid commit also extends the member's session.
fn validate(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    version: i16,
    request: &OffsetCommitRequest,
) -> Result<(), ErrorCode> {
    match hard.groups().get(&request.group_id) {
        Some(StoredGroup::Streams(group)) => return group.check_commit(version, request),
        Some(StoredGroup::Consumer(group)) => {
            return group.check_commit(version, &groups.image, request);
        }
        Some(StoredGroup::Share(_)) => return Err(ErrorCode::GroupIdNotFound),
        Some(StoredGroup::Classic(_)) | None => {}
    }
    let generation = request.generation_id_or_member_epoch;
    let Some(group) = groups.get_or_load(hard, &request.group_id) else {
        return match generation {
            // A consumer without group management: this commit creates the group.
            ..0 => Ok(()),
            _ if version >= GROUP_ID_NOT_FOUND_VERSION => Err(ErrorCode::GroupIdNotFound),
            _ => Err(ErrorCode::IllegalGeneration),
        };
    };
    let instance_id = request.group_instance_id.as_ref();
    group.validate_offset_commit(&request.member_id, instance_id, generation)?;
    if replaced_topics::is_late(group, request) {
        // A member that joins a stable group again gets its old generation, whose commits would go on to fail.
        if group.state() == GroupState::Stable {
            group.prepare_rebalance(step);
        }
        return Err(ErrorCode::IllegalGeneration);
    }
    if matches!(group.state(), GroupState::Stable | GroupState::PreparingRebalance) {
        group.extend_session(step, &request.member_id);
    }
    Ok(())
}

/// Rejects a commit before its records are built, if they would be far larger than the request.
fn check_size(request: &OffsetCommitRequest) -> Result<(), ErrorCode> {
    let names = |topic: &OffsetCommitRequestTopic| {
        (request.group_id.len() + topic.name.len()).saturating_mul(topic.partitions.len())
    };
    let bytes = request.topics.iter().map(names).fold(0, usize::saturating_add);
    if bytes > NAMES_BYTES_MAX { Err(ErrorCode::InvalidCommitOffsetSize) } else { Ok(()) }
}

fn append_commits(hard: &Hard, step: &mut GroupStep, commit: &Commit) {
    let Commit { request, log_starts, .. } = commit;
    let expire_timestamp_ms = match request.retention_time_ms {
        DEFAULT_RETENTION => None,
        retention_ms => Some(step.now.wall_ms.saturating_add(retention_ms)),
    };
    let committed = hard.offsets().committed().of_group(&request.group_id);
    for topic in &request.topics {
        let committed = committed.and_then(|topics| topics.get(&topic.name));
        let mut encoder =
            OffsetEncoder::new(&request.group_id, &topic.name, topic.partitions.len());
        step.decision.records.reserve(topic.partitions.len());
        for partition in &topic.partitions {
            if metadata_error(partition, step.settings.offset_metadata_max) != ErrorCode::None {
                continue;
            }
            let index = partition.partition_index;
            let log_start = log_starts.get(&(topic.topic_id, index)).copied().unwrap_or(0);
            let removed_unread = committed
                .and_then(|partitions| partitions.get(&index))
                .filter(|previous| is_same_topic(previous.topic_id, topic.topic_id))
                .map_or(0, |previous| {
                    previous.removed_unread_at(partition.committed_offset, log_start)
                });
            let offset = CommittedOffset {
                record_offset: -1,
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch.max(-1),
                has_reliable_epoch: ReliableEpoch::is_among(&partition.unknown_tagged_fields),
                metadata: partition.committed_metadata.clone().unwrap_or_default(),
                commit_timestamp_ms: step.now.wall_ms,
                expire_timestamp_ms,
                topic_id: topic.topic_id,
                removed_unread,
            };
            step.append(encoder.record(index, &offset));
        }
    }
}

/// Kafka counts the length of the metadata as Java does: in UTF-16 units.
fn metadata_error(partition: &CommitPartition, limit: usize) -> ErrorCode {
    let too_large =
        |metadata: &Str| metadata.len() > limit && metadata.as_str().encode_utf16().count() > limit;
    match &partition.committed_metadata {
        Some(metadata) if too_large(metadata) => ErrorCode::OffsetMetadataTooLarge,
        _ => ErrorCode::None,
    }
}
