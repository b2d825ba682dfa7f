//! JoinGroup: adds a member, or updates one that joins again. Answers immediately only if no rebalance is needed.

use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use ottla_protocol::{ErrorCode, Str};

use super::group::{ClassicGroup, Update};
use super::member::{self, ClassicMember, same_protocols};
use super::state::GroupState;
use crate::group::command::{GroupClient, GroupReply, GroupToken};
use crate::group::consumer::{GroupDraft, classic_requests};
use crate::group::event::{MemberEventKind, client_reason};
use crate::group::hard::{Hard, StoredGroup};
use crate::group::records;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::group::streams;
use crate::timers::Timer;

/// From this version on a dynamic member first gets its id, and joins again with it (KIP-394).
pub(crate) const MEMBER_ID_REQUIRED_VERSION: i16 = 4;
/// From this version on the response can tell a restarted static leader to keep the assignment (KIP-814).
pub(super) const SKIP_ASSIGNMENT_VERSION: i16 = 9;

/// The maximum number of protocols of one member. Clients have a few, and each is compared with all others.
const PROTOCOLS_MAX: usize = 100;

/// One JoinGroup request.
pub(crate) struct Join {
    pub(crate) token: GroupToken,
    pub(crate) client: GroupClient,
    pub(crate) version: i16,
    pub(crate) member_suffix: Str,
    pub(crate) request: JoinGroupRequest,
}

impl Join {
    /// The session timeout replaces a rebalance timeout that is missing (version 0) or not positive. Without this, the
    /// member would be removed as soon as it joins.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        match self.request.rebalance_timeout_ms {
            timeout if self.version >= 1 && timeout > 0 => timeout,
            _ => self.request.session_timeout_ms,
        }
    }

    /// A new member id: the instance id or client id, and a random suffix. The prefix is truncated if the id would exceed the
    /// longest string of the protocol.
    pub(crate) fn new_member_id(&self) -> Str {
        let prefix = self.request.group_instance_id.as_ref().unwrap_or(&self.client.client_id);
        let room = Str::BYTES_MAX.saturating_sub(self.member_suffix.len() + 1);
        let prefix = &prefix[..prefix.floor_char_boundary(room)];
        Str::from(format!("{prefix}-{}", self.member_suffix))
    }

    pub(super) fn update(&self) -> Update {
        Update {
            token: self.token,
            rebalance_timeout_ms: self.rebalance_timeout_ms(),
            session_timeout_ms: self.request.session_timeout_ms,
            protocols: member::protocols(&self.request.protocols),
        }
    }

    fn fail(&self, step: &mut GroupStep, member_id: &Str, error: ErrorCode) {
        if error != ErrorCode::MemberIdRequired {
            let kind = MemberEventKind::JoinRefused { error };
            step.report(&self.request.group_id, member_id, &self.client, kind);
        }
        step.complete(self.token, failed(member_id.clone(), error));
    }

    fn names(&self) -> impl Iterator<Item = &Str> {
        self.request.protocols.iter().map(|p: &JoinGroupRequestProtocol| &p.name)
    }
}

/// Error response.
pub(super) fn failed(member_id: Str, error: ErrorCode) -> GroupReply {
    GroupReply::JoinGroup(JoinGroupResponse {
        member_id,
        error_code: error.code(),
        protocol_name: None,
        ..JoinGroupResponse::default()
    })
}

/// Handles the request. A new group gets a record even if it has no members yet, so that it exists after a failover.
pub(crate) fn join(groups: &mut LiveGroups, hard: &Hard, step: &mut GroupStep, join: &Join) {
    let request = &join.request;
    if request.group_id.is_empty() {
        return join.fail(step, &request.member_id, ErrorCode::InvalidGroupId);
    }
    let allowed = step.settings.min_session_timeout_ms..=step.settings.max_session_timeout_ms;
    if !allowed.contains(&request.session_timeout_ms) {
        return join.fail(step, &request.member_id, ErrorCode::InvalidSessionTimeout);
    }
    if request.protocols.len() > PROTOCOLS_MAX {
        return join.fail(step, &request.member_id, ErrorCode::InconsistentGroupProtocol);
    }
    match hard.streams_group(&request.group_id) {
        Some(group) if !group.is_empty() => {
            return join.fail(step, &request.member_id, ErrorCode::InconsistentGroupProtocol);
        }
        Some(group) if request.member_id.is_empty() => {
            streams::delete(groups, step, &request.group_id, group);
        }
        _ => {}
    }
    if let Some(mut draft) = GroupDraft::open(hard, &request.group_id) {
        if !draft.is_empty() {
            match classic_requests::join(draft, groups, step, join) {
                Ok(response) => step.complete(join.token, GroupReply::JoinGroup(response)),
                Err(error) => join.fail(step, &request.member_id, error),
            }
            return;
        }
        // The consumer group (KIP-848) has no members, so a new classic member may replace it with a classic group.
        if request.member_id.is_empty() {
            draft.remove_group();
            draft.finish(groups, step);
        }
    }
    let is_new_group = match hard.groups().get(&request.group_id) {
        Some(StoredGroup::Classic(_)) => false,
        Some(StoredGroup::Share(_)) => {
            return join.fail(step, &Str::default(), ErrorCode::InconsistentGroupProtocol);
        }
        _ => !groups.live.contains_key(&request.group_id),
    };
    let is_new_instance = request.group_instance_id.is_some() && request.member_id.is_empty();
    // Keep a copy of the group, to restore it if the write fails, only if this request may write a record. That is the case for a
    // new group, and when a static member of a stable group is replaced.
    let writes = |live: &ClassicGroup| is_new_instance && live.state == GroupState::Stable;
    if groups.live.get(&request.group_id).is_none_or(writes) {
        groups.save(&request.group_id);
    }
    if is_new_group {
        if !request.member_id.is_empty() {
            return join.fail(step, &request.member_id, ErrorCode::UnknownMemberId);
        }
        let id = request.group_id.detach();
        groups.live.insert(id.clone(), ClassicGroup::new(id, step.now));
    }
    let group = groups.get_or_load(hard, &request.group_id).expect("it exists by now");
    let records_before = step.decision.records.len();
    group.join(step, join);
    if is_new_group && step.decision.records.len() == records_before {
        let mut metadata = group.to_metadata();
        (metadata.protocol_type, metadata.protocol, metadata.leader) = (None, None, None);
        metadata.members.clear();
        step.append(records::group_metadata(&group.group_id, &metadata));
    } else if is_new_instance && group.state != GroupState::Stable && is_stored(hard, request) {
        // A timer writes the record in a separate step, because the rebalance must go on even if that write fails.
        step.schedule(Timer::StaticIds { group: group.group_id.clone() }, 0);
    }
}

/// Whether the group's record has a member with the instance id of the request.
fn is_stored(hard: &Hard, request: &JoinGroupRequest) -> bool {
    let mut members = hard.classic_group(&request.group_id).into_iter().flat_map(|g| &g.members);
    members.any(|member| member.instance_id == request.group_instance_id)
}

impl ClassicGroup {
    fn join(&mut self, step: &mut GroupStep, join: &Join) {
        let member_id = &join.request.member_id;
        if !self.accepts(step, member_id) {
            self.drop_member(step, member_id);
            join.fail(step, &Str::default(), ErrorCode::GroupMaxSizeReached);
            // This member may have been the last one that the join phase waited for.
            return self.try_complete_join(step);
        }
        if !self.supports(&join.request.protocol_type, join.names()) {
            return join.fail(step, member_id, ErrorCode::InconsistentGroupProtocol);
        }
        if member_id.is_empty() {
            self.join_unknown(step, join);
        } else if self.pending_members.contains(member_id) {
            if join.request.group_instance_id.is_some() {
                // The member id was handed out to a dynamic member, so a static member must not use it.
                return join.fail(step, member_id, ErrorCode::UnknownMemberId);
            }
            self.add_member(step, join, member_id.detach());
        } else {
            self.join_known(step, join);
        }
    }

    /// Whether `group.max.size` and the limit of pending members leave room. In PreparingRebalance only members that
    /// have joined count: a group above the limit rejects the members that join last.
    fn accepts(&self, step: &GroupStep, member_id: &str) -> bool {
        let known = self.members.get(member_id);
        let room = match self.state {
            GroupState::Empty => true,
            GroupState::PreparingRebalance => {
                known.is_some_and(|member| member.waiting_join.is_some())
                    || self.members_joined() < step.settings.max_size
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                known.is_some() || self.members.len() < step.settings.max_size
            }
        };
        room && (!member_id.is_empty()
            || self.pending_members.len() < step.settings.pending_members_max)
    }

    fn join_unknown(&mut self, step: &mut GroupStep, join: &Join) {
        let new_member_id = join.new_member_id();
        if let Some(instance_id) = &join.request.group_instance_id {
            match self.static_members.get(instance_id).cloned() {
                Some(holder) => self.replace_static_member(step, join, &holder, new_member_id),
                None => self.add_member(step, join, new_member_id),
            }
        } else if join.version >= MEMBER_ID_REQUIRED_VERSION {
            self.pending_members.insert(new_member_id.clone());
            let timer =
                Timer::Heartbeat { group: self.group_id.clone(), member: new_member_id.clone() };
            step.schedule(timer, join.request.session_timeout_ms);
            join.fail(step, &new_member_id, ErrorCode::MemberIdRequired);
        } else {
            self.add_member(step, join, new_member_id);
        }
    }

    fn join_known(&mut self, step: &mut GroupStep, join: &Join) {
        let JoinGroupRequest { member_id, group_instance_id, protocols, .. } = &join.request;
        if let Err(error) = self.validate_member(member_id, group_instance_id.as_ref()) {
            return join.fail(step, member_id, error);
        }
        let unchanged = same_protocols(&self.members[member_id].protocols, protocols);
        match self.state {
            // An empty group has no members.
            GroupState::Empty => join.fail(step, member_id, ErrorCode::UnknownMemberId),
            // The member joins again without a change, perhaps because the response to its earlier JoinGroup was lost.
            GroupState::CompletingRebalance if unchanged => self.answer_current(step, join),
            // Only a follower gets the current generation again. A leader rejoins to start a rebalance, for example because topics
            // have changed.
            GroupState::Stable if unchanged && !self.is_leader(member_id) => {
                self.answer_current(step, join);
            }
            state => {
                // During a rebalance all members join again, so such a join is not reported as the cause of a rebalance.
                if state != GroupState::PreparingRebalance {
                    let kind = match client_reason(join.request.reason.as_ref()) {
                        None if !unchanged => MemberEventKind::SubscriptionChanged,
                        reason => MemberEventKind::Rejoined { reason },
                    };
                    self.report(step, member_id, kind);
                }
                self.hold_join(step, &member_id.clone(), join.update());
                self.rebalance_or_complete_join(step);
            }
        }
    }

    /// Keeps a JoinGroup request until the join phase ends. An earlier request of the same member gets an error.
    pub(super) fn hold_join(&mut self, step: &mut GroupStep, member_id: &Str, update: Update) {
        if let Some(superseded) = self.update_member(member_id, update) {
            step.complete(superseded, failed(member_id.clone(), ErrorCode::RebalanceInProgress));
        }
    }

    /// Answers with the current generation, so that the member goes on with SyncGroup.
    fn answer_current(&self, step: &mut GroupStep, join: &Join) {
        let member_id = &join.request.member_id;
        let with_members =
            self.state == GroupState::CompletingRebalance && self.is_leader(member_id);
        step.complete(
            join.token,
            GroupReply::JoinGroup(self.join_response(member_id, with_members)),
        );
    }

    fn add_member(&mut self, step: &mut GroupStep, join: &Join, member_id: Str) {
        if self.state == GroupState::PreparingRebalance && self.previous_state == GroupState::Empty
        {
            self.new_member_added = true;
        }
        self.insert(ClassicMember {
            member_id: member_id.clone(),
            instance_id: join.request.group_instance_id.as_ref().map(Str::detach),
            client_id: join.client.client_id.detach(),
            client_host: join.client.client_host.detach(),
            rebalance_timeout_ms: join.rebalance_timeout_ms(),
            session_timeout_ms: join.request.session_timeout_ms,
            protocol_type: join.request.protocol_type.detach(),
            protocols: member::protocols(&join.request.protocols),
            assignment: bytes::Bytes::new(),
            waiting_join: Some(join.token),
            waiting_sync: None,
            is_new: true,
        });
        self.report(step, &member_id, MemberEventKind::Joined);
        // Limit how long a new member's JoinGroup may wait. The member cannot send heartbeats before it knows its id, so the
        // coordinator cannot tell whether its client still runs.
        let timer = Timer::Heartbeat { group: self.group_id.clone(), member: member_id };
        step.schedule(timer, step.settings.new_member_join_timeout_ms);
        self.rebalance_or_complete_join(step);
    }
}
