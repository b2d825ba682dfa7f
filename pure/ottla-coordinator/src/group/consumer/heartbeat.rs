//! ConsumerGroupHeartbeat: a member joins, reports its partitions, gets its assignment, or leaves.

use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::consumer_group_heartbeat_response::{
    Assignment, TopicPartitions as AssignedTopic,
};
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use ottla_protocol::{ErrorCode, Str};

use super::advance::{Advance, MemberUpdate};
use super::draft::{self, GroupDraft, GroupRefusal, refuse};
use super::group::ConsumerGroup;
use super::leave;
use super::member::{AWAY_EPOCH, ConsumerMember, without_epochs};
use super::migrate;
use super::validate::{check_epoch, check_request};
use crate::assignor::TopicPartitions;
use crate::group::command::{GroupClient, MemberHeartbeat};
use crate::group::event::MemberEventKind;
use crate::group::hard::Hard;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::timers::MemberWait;

pub(crate) fn heartbeat(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    image: &MetadataImage,
    beat: &MemberHeartbeat,
    advance: Advance,
) -> ConsumerGroupHeartbeatResponse {
    let checked = check_request(beat.version, &beat.request, &step.settings.consumer_assignors);
    let handled = checked.and_then(|()| match beat.request.member_epoch {
        -1 | AWAY_EPOCH => leave::leave(groups, hard, step, image, &beat.request),
        _ => stay(groups, hard, step, image, beat, advance),
    });
    if let Err(refusal) = &handled
        && beat.request.member_epoch == 0
    {
        let ConsumerGroupHeartbeatRequest { group_id, member_id, .. } = &beat.request;
        let kind = MemberEventKind::JoinRefused { error: refusal.code };
        step.report(group_id, member_id, &beat.client, kind);
    }
    handled.unwrap_or_else(|refusal| ConsumerGroupHeartbeatResponse {
        error_code: refusal.code.code(),
        error_message: Some(Str::from(refusal.message)),
        ..Default::default()
    })
}

fn stay(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    image: &MetadataImage,
    beat: &MemberHeartbeat,
    advance: Advance,
) -> Result<ConsumerGroupHeartbeatResponse, GroupRefusal> {
    let MemberHeartbeat { times, request, .. } = beat;
    let joins = request.member_epoch == 0;
    let mut draft = migrate::open(groups, hard, step, image, &request.group_id, joins)?;
    let member_id = match request.member_id.is_empty() {
        true => beat.new_member_id.clone(),
        false => request.member_id.detach(),
    };
    check_size(&draft, step, &member_id, request)?;
    let instance_id = request.instance_id.as_ref();
    let before = if joins {
        draft.joining_member(&member_id, instance_id, false)?
    } else {
        let known = draft.existing_member(&member_id, instance_id)?;
        check_epoch(&known, request)?;
        Some(ConsumerMember::clone(&known))
    };
    let session_ms = times.session_timeout_ms;
    let stored = hard.consumer_group(&request.group_id);
    if stored.is_some_and(|group| group.member(&member_id).is_some()) {
        // Extend the member's session even if the records of this heartbeat cannot be written, because the member is alive.
        draft::wait(step, &draft.group_id, &member_id, MemberWait::Session, session_ms);
        step.timers.keep_changes();
    }

    let member = updated(before.as_ref(), member_id, beat);
    let reported = request.topic_partitions.as_ref().map(|topics| {
        let topics = topics.iter().map(|t| (t.topic_id, t.partitions.iter().copied().collect()));
        topics.collect::<TopicPartitions>()
    });
    let update = MemberUpdate {
        before: before.as_ref(),
        member: &member,
        reported: reported.as_ref(),
        requester: beat.requester.as_deref(),
        advance,
    };
    let next = draft.advance(groups, step, image, times.assignment_interval_ms, &update)?;
    draft::wait(step, &draft.group_id, &next.member_id, MemberWait::Session, session_ms);
    draft.finish(groups, step);

    let is_full = request.rebalance_timeout_ms != -1
        && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
        && request.topic_partitions.is_some();
    let assigned = without_epochs(&next.assigned);
    let has_changed = before.is_none_or(|before| without_epochs(&before.assigned) != assigned);
    Ok(ConsumerGroupHeartbeatResponse {
        member_id: Some(next.member_id.clone()),
        member_epoch: next.epoch,
        heartbeat_interval_ms: times.heartbeat_interval_ms,
        assignment: (joins || is_full || has_changed).then(|| assignment(assigned)),
        ..Default::default()
    })
}

/// Starts the timers of all members of a group, after the coordinator has loaded the group from its log.
pub(crate) fn expect_all(step: &mut GroupStep, group_id: &Str, group: &ConsumerGroup) {
    let own_ms = step.settings.own_session_timeouts_ms.get(group_id).copied();
    for member in group.members() {
        let session_ms = match &member.classic {
            Some(classic) => classic.session_timeout_ms,
            None => own_ms.unwrap_or(step.settings.consumer_times.session_timeout_ms),
        };
        draft::wait(step, group_id, &member.member_id, MemberWait::Session, session_ms);
        draft::limit_revocation(step, group_id, member);
    }
}

fn assignment(partitions: TopicPartitions) -> Assignment {
    let topics = partitions.into_iter().map(|(topic_id, partitions)| AssignedTopic {
        topic_id,
        partitions: partitions.into_iter().collect(),
        ..Default::default()
    });
    Assignment { topic_partitions: topics.collect(), ..Default::default() }
}

/// Checks `group.consumer.max.size`, which applies only to new members. A member that takes over an instance id is not new.
fn check_size(
    draft: &GroupDraft,
    step: &GroupStep,
    member_id: &str,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), GroupRefusal> {
    let limit = step.settings.consumer_max_size;
    let instance = request.instance_id.as_ref();
    let is_known = draft.group.member(member_id).is_some()
        || instance.is_some_and(|instance| draft.group.static_member(instance).is_some());
    if is_known || draft.group.member_count() < limit {
        return Ok(());
    }
    let message =
        format!("The consumer group has reached its maximum capacity of {limit} members.");
    refuse(ErrorCode::GroupMaxSizeReached, message)
}

/// The member, updated with the fields of the request. A field that the request leaves out has not changed.
fn updated(
    before: Option<&ConsumerMember>,
    member_id: Str,
    beat: &MemberHeartbeat,
) -> ConsumerMember {
    let request = &beat.request;
    let new = || ConsumerMember::new(member_id);
    let mut member = before.cloned().unwrap_or_else(new);
    let set = |field: &mut Option<Str>, value: &Option<Str>| {
        if let Some(value) = value {
            *field = Some(value.detach());
        }
    };
    set(&mut member.instance_id, &request.instance_id);
    set(&mut member.rack_id, &request.rack_id);
    set(&mut member.assignor, &request.server_assignor);
    set(&mut member.pattern, &request.subscribed_topic_regex);
    member.pattern = member.pattern.filter(|pattern| !pattern.is_empty());
    if let Some(topics) = &request.subscribed_topic_names {
        member.topics = topics.iter().map(Str::detach).collect();
    }
    if request.rebalance_timeout_ms != -1 {
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    member.client = GroupClient {
        client_id: beat.client.client_id.detach(),
        client_host: beat.client.client_host.detach(),
    };
    member.classic = None;
    member
}
