//! TxnOffsetCommit (key 28): v0-6. Commits offsets of a group with the producer's transaction. They count when it is
//! committed.
//!
//! - v3+ (KIP-447) name the group's member, so that an old member is fenced.
//! - v5+ (KIP-890): the group's partition is added to the transaction here. Earlier clients have added it themselves.
//! - v6 (KIP-848) names topics by id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::{
    GroupReply, GroupShard, ShardCommand, TransactionPartitions, TransactionalProducer,
};
use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_protocol::messages::{
    OffsetCommitRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::api::context::RequestContext;
use crate::api::log_starts;
use crate::api::named_topic::NamedTopic;
use crate::drivers::coordinator::{CoordinatedTopic, LiveShard};
use crate::drivers::groups::Groups;
use crate::drivers::transactions::membership::{Participation, is_too_early};
use crate::log::TransactionRule;
use crate::node::Node;

/// First version that names topics by id.
pub(in crate::api) const TOPIC_ID_VERSION: i16 = 6;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let image = node.metadata.image();
    let by_id = context.version >= TOPIC_ID_VERSION;
    let named: Vec<_> = request.topics.iter().map(|topic| name(&image, by_id, topic)).collect();
    let known = named.iter().flatten().filter(|topic| !topic.partitions.is_empty());
    let topics: Vec<OffsetCommitRequestTopic> = known.cloned().collect();
    let outcome = match topics.is_empty() {
        true => Ok(BTreeMap::new()),
        false => commit(node, context.version, &request, topics).await,
    };
    let topics = request.topics.iter().zip(&named).map(|(topic, named)| {
        let existing = named.iter().flat_map(|named| &named.partitions);
        let existing: BTreeSet<i32> = existing.map(|partition| partition.partition_index).collect();
        let partitions = topic.partitions.iter().map(|partition| {
            let index = partition.partition_index;
            let error = match (named, &outcome) {
                (Err(unknown), _) => *unknown,
                (Ok(_), _) if !existing.contains(&index) => ErrorCode::UnknownTopicOrPartition,
                (Ok(_), Err(error)) => *error,
                (Ok(named), Ok(errors)) => {
                    let found = errors.get(&(named.name.clone(), index));
                    found.copied().unwrap_or(ErrorCode::UnknownServerError)
                }
            };
            TxnOffsetCommitResponsePartition {
                partition_index: index,
                error_code: error.code(),
                ..Default::default()
            }
        });
        TxnOffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: if by_id { topic.topic_id } else { Uuid::ZERO },
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

/// The topic with its name and id, and those of its partitions that exist.
fn name(
    image: &MetadataImage,
    by_id: bool,
    asked: &TxnOffsetCommitRequestTopic,
) -> Result<OffsetCommitRequestTopic, ErrorCode> {
    let named = NamedTopic::new(by_id, &asked.name, asked.topic_id);
    let known = named.in_cluster(image)?;
    let exists =
        asked.partitions.iter().filter(|p| known.partitions.get(&p.partition_index).is_some());
    let partitions = exists.map(|partition| OffsetCommitRequestPartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        committed_metadata: partition.committed_metadata.clone(),
        unknown_tagged_fields: partition.unknown_tagged_fields.clone(),
    });
    Ok(OffsetCommitRequestTopic {
        name: known.name.clone(),
        topic_id: known.id,
        partitions: partitions.collect(),
        ..Default::default()
    })
}

/// Returns the error of each partition.
async fn commit<E: Env>(
    node: &Arc<Node<E>>,
    version: i16,
    request: &TxnOffsetCommitRequest,
    topics: Vec<OffsetCommitRequestTopic>,
) -> Result<BTreeMap<(Str, i32), ErrorCode>, ErrorCode> {
    let group_id = request.group_id.clone();
    if group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let producer = TransactionalProducer { id: request.producer_id, epoch: request.producer_epoch };
    let index =
        node.coordinators.groups.partition_of(&group_id).ok_or(ErrorCode::NotCoordinator)?;
    // Check that this node coordinates the group before the partition is added to the transaction.
    let live = node.coordinators.groups.shard_at(index).await?;
    let participation = match version {
        ..=3 => Participation::Checked { absent: ErrorCode::InvalidTxnState },
        4 => Participation::Checked { absent: ErrorCode::TransactionAbortable },
        _ => Participation::Added,
    };
    let id = &request.transactional_id;
    let rule = confirm(node, &live, id, producer, index, participation).await?;
    let request = OffsetCommitRequest {
        group_id,
        generation_id_or_member_epoch: request.generation_id_or_member_epoch,
        member_id: request.member_id.clone(),
        group_instance_id: request.group_instance_id.clone(),
        topics,
        ..Default::default()
    };
    let log_starts = log_starts::of_commit(node, &live, &request).await;
    let command = |token| ShardCommand::TransactionalOffsetCommit {
        token,
        version,
        producer,
        request,
        log_starts,
    };
    match node.coordinators.groups.commit_in_shard(&live, rule, command).await? {
        GroupReply::OffsetCommit(response) => {
            let errors = response.topics.into_iter().flat_map(|topic| {
                let name = topic.name;
                topic.partitions.into_iter().map(move |partition| {
                    let error = ErrorCode::from_code_or_unknown(partition.error_code);
                    ((name.clone(), partition.partition_index), error)
                })
            });
            Ok(errors.collect())
        }
        _ => Err(ErrorCode::UnknownServerError),
    }
}

/// Asks the transaction coordinator whether the group's partition belongs to the open transaction. Returns the rule for the append,
/// which rejects the offsets if the transaction ends first. They would otherwise open a transaction that nobody ends.
async fn confirm<E: Env>(
    node: &Node<E>,
    live: &LiveShard<E, GroupShard>,
    id: &Str,
    producer: TransactionalProducer,
    index: i32,
    participation: Participation,
) -> Result<TransactionRule, ErrorCode> {
    let partitions = TransactionPartitions::from([(Str::from(Groups::TOPIC), vec![index])]);
    let mut patience = node.coordinators.membership.retry_backoff();
    loop {
        // The marker of the previous transaction invalidates a verification guard, so each attempt takes a new one.
        let Some(guard) = live.start_verification(producer) else {
            return Ok(TransactionRule::Open(None));
        };
        let checked = node
            .coordinators
            .membership
            .check(id, producer, partitions.clone(), participation)
            .await;
        let refused = checked.iter().find(|(.., error)| *error != ErrorCode::None);
        let Some((.., error)) = refused else { return Ok(TransactionRule::Open(Some(guard))) };
        live.clear_verification(producer);
        match error {
            error if is_too_early(*error) && patience.pause().await => {}
            // Translate the code: clients of this API retry after COORDINATOR_NOT_AVAILABLE, not after NOT_ENOUGH_REPLICAS.
            ErrorCode::NotEnoughReplicas => return Err(ErrorCode::CoordinatorNotAvailable),
            error => return Err(*error),
        }
    }
}
