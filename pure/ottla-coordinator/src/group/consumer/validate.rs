//! Validates ConsumerGroupHeartbeat requests, with Kafka's error codes and messages.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ConsumerGroupHeartbeatRequest;

use super::draft::{GroupRefusal, refuse};
use super::member::{AWAY_EPOCH, ConsumerMember};
use crate::assignor::ServerAssignor;

/// From this version on a member chooses its own id, also for its first request (KIP-1082).
const OWN_ID_VERSION: i16 = 1;

/// Checks the fields of the request, without looking at the group. `offered` lists the assignors that this broker has enabled.
pub(super) fn check_request(
    version: i16,
    request: &ConsumerGroupHeartbeatRequest,
    offered: &[ServerAssignor],
) -> Result<(), GroupRefusal> {
    let invalid = |message: &str| refuse(ErrorCode::InvalidRequest, message.to_owned());
    let is_blank = |text: &str| text.trim().is_empty();
    let needs_id =
        version >= OWN_ID_VERSION || request.member_epoch > 0 || request.member_epoch == -1;
    if needs_id && is_blank(&request.member_id) {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&request.group_id) {
        return invalid("GroupId can't be empty.");
    }
    if request.instance_id.as_deref().is_some_and(is_blank) {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack_id.as_deref().is_some_and(is_blank) {
        return invalid("RackId can't be empty.");
    }
    match request.member_epoch {
        0 => check_join(request)?,
        AWAY_EPOCH if request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        AWAY_EPOCH.. => {}
        _ => return invalid("MemberEpoch is invalid."),
    }
    match &request.server_assignor {
        Some(name) if !ServerAssignor::named(name).is_some_and(|a| offered.contains(&a)) => {
            let names: Vec<&str> = offered.iter().map(|assignor| assignor.name()).collect();
            let names = names.join(", ");
            refuse(
                ErrorCode::UnsupportedAssignor,
                format!("ServerAssignor {name} is not supported. Supported assignors: {names}."),
            )
        }
        _ => Ok(()),
    }
}

fn check_join(request: &ConsumerGroupHeartbeatRequest) -> Result<(), GroupRefusal> {
    let invalid = |message: &str| refuse(ErrorCode::InvalidRequest, message.to_owned());
    if request.rebalance_timeout_ms == -1 {
        return invalid("RebalanceTimeoutMs must be provided in first request.");
    }
    if request.topic_partitions.as_ref().is_none_or(|topics| !topics.is_empty()) {
        return invalid("TopicPartitions must be empty when (re-)joining.");
    }
    if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
        return invalid(
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when \
             (re-)joining.",
        );
    }
    Ok(())
}

/// Checks the member epoch of a heartbeat. A member with the previous epoch may have missed a response, and is accepted if it
/// reports only partitions that it owns. Epoch 0, a rejoin, is always accepted.
pub(super) fn check_epoch(
    member: &ConsumerMember,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), GroupRefusal> {
    let asked = request.member_epoch;
    let known = member.epoch;
    if asked == 0 || asked == known {
        return Ok(());
    }
    let has_only_its_own = request.topic_partitions.as_ref().is_some_and(|topics| {
        topics.iter().all(|topic| {
            let own = member.assigned.get(&topic.topic_id);
            own.is_some_and(|own| topic.partitions.iter().all(|index| own.contains_key(index)))
        })
    });
    if asked < known && asked == member.previous_epoch && has_only_its_own {
        return Ok(());
    }
    let relation = if asked > known { "greater" } else { "smaller" };
    refuse(
        ErrorCode::FencedMemberEpoch,
        format!(
            "The consumer group member has a {relation} member epoch ({asked}) than the one known by \
             the group coordinator ({known}). The member must abandon all its partitions and rejoin."
        ),
    )
}
