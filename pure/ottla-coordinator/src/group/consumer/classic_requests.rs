//! Requests of classic members to a group that uses the protocol of KIP-848. Their generation is their member epoch, and
//! they join again for every change of their partitions.

use std::collections::BTreeSet;

use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::{
    ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::advance::{Advance, MemberUpdate};
use super::draft::{self, GroupDraft};
use super::embedded;
use super::group::ConsumerGroup;
use super::member::{ClassicSupport, ConsumerMember, MemberState};
use super::migrate;
use crate::group::classic::join::{Join, MEMBER_ID_REQUIRED_VERSION};
use crate::group::classic::{Protocol, protocols};
use crate::group::command::GroupClient;
use crate::group::event::{MemberEventKind, client_reason};
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::timers::MemberWait;

/// Handles JoinGroup. Unlike in a classic group, the response does not wait for other members.
pub(crate) fn join(
    mut draft: GroupDraft,
    groups: &mut LiveGroups,
    step: &mut GroupStep,
    join: &Join,
) -> Result<JoinGroupResponse, ErrorCode> {
    let request = &join.request;
    let image = groups.image.clone();
    let instance_id = request.group_instance_id.as_ref();
    let is_unknown = request.member_id.is_empty();
    let member_id = if is_unknown { join.new_member_id() } else { request.member_id.detach() };
    let is_known = draft.group.member(&member_id).is_some()
        || instance_id.is_some_and(|id| draft.group.static_member(id).is_some());
    if !is_known && draft.group.member_count() >= step.settings.consumer_max_size {
        return Err(ErrorCode::GroupMaxSizeReached);
    }
    let protocols = protocols(&request.protocols);
    let is_shared = |name: &Str| supported_by_all(&draft.group, name);
    if request.protocol_type != embedded::PROTOCOL_TYPE
        || !protocols.iter().any(|protocol| is_shared(&protocol.name))
    {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    if is_unknown && instance_id.is_none() && join.version >= MEMBER_ID_REQUIRED_VERSION {
        let error_code = ErrorCode::MemberIdRequired.code();
        return Ok(JoinGroupResponse { member_id, error_code, ..JoinGroupResponse::default() });
    }
    keep_alive(&draft, step, &member_id);
    let before = if instance_id.is_some() && !is_unknown {
        let known = draft.existing_member(&member_id, instance_id);
        let known = known.map_err(|refusal| refusal.code)?;
        Some(ConsumerMember::clone(&known))
    } else {
        let joining = draft.joining_member(&member_id, instance_id, true);
        joining.map_err(|refusal| refusal.code)?
    };
    let subscription = embedded::subscription(&protocols[0].metadata)
        .ok_or(ErrorCode::InconsistentGroupProtocol)?;
    let member = updated(before.as_ref(), &member_id, join, &subscription, protocols);
    let reported = embedded::reported(&subscription, &image);
    let update = MemberUpdate {
        before: before.as_ref(),
        member: &member,
        reported: Some(&reported),
        requester: None,
        advance: Advance::Group,
    };
    // No assignment interval applies: SyncGroup sends a classic member back to JoinGroup until it has the newest target assignment,
    // so the member cannot wait for it.
    let interval_ms = 0;
    let advanced = draft.advance(groups, step, &image, interval_ms, &update);
    let next = advanced.map_err(|refusal| refusal.code)?;
    let response = JoinGroupResponse {
        generation_id: next.epoch,
        protocol_type: Some(Str::from(embedded::PROTOCOL_TYPE)),
        protocol_name: first_protocol(&next).cloned(),
        member_id,
        ..JoinGroupResponse::default()
    };
    let replaced_last = before.is_some_and(|before| before.classic.is_none());
    if replaced_last && migrate::may_downgrade(&draft, step.settings) {
        migrate::downgrade(draft, groups, step, &image);
    } else {
        start_timers(step, &draft.group_id, &next, request.session_timeout_ms);
        draft.finish(groups, step);
    }
    Ok(response)
}

/// The member, updated with the fields of its request.
fn updated(
    before: Option<&ConsumerMember>,
    member_id: &Str,
    join: &Join,
    subscription: &ConsumerProtocolSubscription,
    protocols: Vec<Protocol>,
) -> ConsumerMember {
    let session_timeout_ms = join.request.session_timeout_ms;
    ConsumerMember {
        instance_id: join.request.group_instance_id.as_ref().map(Str::detach),
        rack_id: subscription.rack_id.as_ref().map(Str::detach),
        client: GroupClient {
            client_id: join.client.client_id.detach(),
            client_host: join.client.client_host.detach(),
        },
        topics: subscription.topics.iter().map(Str::detach).collect_set(),
        pattern: None,
        rebalance_timeout_ms: join.rebalance_timeout_ms(),
        assignor: None,
        classic: Some(ClassicSupport { session_timeout_ms, protocols }),
        ..before.cloned().unwrap_or_else(|| ConsumerMember::new(member_id.clone()))
    }
}

fn start_timers(step: &mut GroupStep, group_id: &Str, member: &ConsumerMember, session_ms: i32) {
    let member_id = &member.member_id;
    step.timers.cancel(&draft::timer(group_id, member_id, MemberWait::Join));
    draft::wait(step, group_id, member_id, MemberWait::Session, session_ms);
    draft::wait(step, group_id, member_id, MemberWait::Sync, member.rebalance_timeout_ms);
}

fn supported_by_all(group: &ConsumerGroup, name: &Str) -> bool {
    let mut classic = group.members().filter_map(|member| member.classic.as_ref());
    classic.all(|classic| classic.protocols.iter().any(|protocol| protocol.name == *name))
}

fn first_protocol(member: &ConsumerMember) -> Option<&Str> {
    Some(&member.classic.as_ref()?.protocols.first()?.name)
}

/// SyncGroup: returns the partitions that the member got with its last JoinGroup.
pub(crate) fn sync(
    draft: &GroupDraft,
    groups: &LiveGroups,
    step: &mut GroupStep,
    request: &SyncGroupRequest,
) -> Result<SyncGroupResponse, ErrorCode> {
    let member = classic_member(draft, &request.member_id, request.group_instance_id.as_ref())?;
    if request.generation_id != member.epoch {
        return Err(ErrorCode::IllegalGeneration);
    }
    let is_other_type =
        request.protocol_type.as_ref().is_some_and(|kind| *kind != embedded::PROTOCOL_TYPE);
    let is_other_protocol =
        request.protocol_name.as_ref().is_some_and(|name| Some(name) != first_protocol(&member));
    if is_other_type || is_other_protocol {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    let must_rejoin =
        draft.group.epoch != member.epoch && member.state != MemberState::UnrevokedPartitions;
    if must_rejoin {
        expect_join(draft, step, &member);
        return Err(ErrorCode::RebalanceInProgress);
    }
    step.timers.cancel(&draft::timer(&draft.group_id, &member.member_id, MemberWait::Sync));
    extend_session(draft, step, &member);
    Ok(SyncGroupResponse {
        protocol_type: request.protocol_type.clone(),
        protocol_name: request.protocol_name.clone(),
        assignment: embedded::encode_assignment(&member, &groups.image),
        ..Default::default()
    })
}

/// Heartbeat: tells the member to join again if its partitions are about to change.
pub(crate) fn heartbeat(
    draft: &GroupDraft,
    step: &mut GroupStep,
    request: &HeartbeatRequest,
) -> Result<(), ErrorCode> {
    let member = classic_member(draft, &request.member_id, request.group_instance_id.as_ref())?;
    if request.generation_id != member.epoch {
        return Err(ErrorCode::IllegalGeneration);
    }
    extend_session(draft, step, &member);
    let must_rejoin = member.epoch != draft.group.epoch
        || match member.state {
            MemberState::Stable => false,
            MemberState::UnrevokedPartitions => true,
            MemberState::UnreleasedPartitions => !waits_for_others(&draft.group, &member),
        };
    if must_rejoin {
        expect_join(draft, step, &member);
        return Err(ErrorCode::RebalanceInProgress);
    }
    Ok(())
}

/// Whether any partition of the member's target still belongs to another member.
fn waits_for_others(group: &ConsumerGroup, member: &ConsumerMember) -> bool {
    let target = group.target(&member.member_id);
    let target = target.iter().flat_map(|target| target.iter());
    let mut wanted = target.flat_map(|(topic, indexes)| indexes.iter().map(|i| (*topic, *i)));
    wanted.any(|(topic, index)| {
        member.assignment_epoch(topic, index).is_none() && group.is_owned(topic, index)
    })
}

/// LeaveGroup: returns one result per identity, in the same order. Administrators can also remove members that do not
/// use the classic protocol.
pub(crate) fn leave(
    draft: GroupDraft,
    groups: &mut LiveGroups,
    step: &mut GroupStep,
    identities: &[MemberIdentity],
) -> Vec<Result<(), ErrorCode>> {
    let mut leaving = BTreeSet::new();
    let results = identities.iter().map(|identity| {
        let instance_id = identity.group_instance_id.as_ref();
        // An administrator can name a static member by its instance id alone.
        let holder = if identity.member_id.is_empty() { instance_id } else { None };
        let holder = holder.and_then(|instance_id| draft.group.static_member(instance_id));
        let member_id = holder.map_or(&identity.member_id, |holder| &holder.member_id);
        let member =
            draft.existing_member(member_id, instance_id).map_err(|refusal| refusal.code)?;
        let kind = MemberEventKind::Left { reason: client_reason(identity.reason.as_ref()) };
        step.report(&draft.group_id, &member.member_id, &member.client, kind);
        leaving.insert(member.member_id.clone());
        Ok(())
    });
    let results = results.collect();
    if !leaving.is_empty() {
        let image: std::sync::Arc<MetadataImage> = groups.image.clone();
        let leaving: Vec<Str> = leaving.into_iter().collect();
        draft.fence(groups, step, &image, &leaving);
    }
    results
}

fn classic_member(
    draft: &GroupDraft,
    member_id: &Str,
    instance_id: Option<&Str>,
) -> Result<std::sync::Arc<ConsumerMember>, ErrorCode> {
    let member = draft.existing_member(member_id, instance_id).map_err(|refusal| refusal.code)?;
    if member.classic.is_some() { Ok(member) } else { Err(ErrorCode::UnknownMemberId) }
}

/// Extends the session of a known member. The extension stays in effect even if the request's records cannot be written.
fn keep_alive(draft: &GroupDraft, step: &mut GroupStep, member_id: &Str) {
    if let Some(known) = draft.group.member(member_id) {
        extend_session(draft, step, known);
        step.timers.keep_changes();
    }
}

fn extend_session(draft: &GroupDraft, step: &mut GroupStep, member: &ConsumerMember) {
    if let Some(classic) = &member.classic {
        let session_ms = classic.session_timeout_ms;
        draft::wait(step, &draft.group_id, &member.member_id, MemberWait::Session, session_ms);
    }
}

/// Starts the timer that removes the member unless it joins again within its rebalance timeout.
fn expect_join(draft: &GroupDraft, step: &mut GroupStep, member: &ConsumerMember) {
    let timer = draft::timer(&draft.group_id, &member.member_id, MemberWait::Join);
    if step.timers.deadline_of(&timer).is_none() {
        step.schedule(timer, member.rebalance_timeout_ms);
    }
}
