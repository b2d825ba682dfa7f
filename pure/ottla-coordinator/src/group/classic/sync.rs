//! SyncGroup: the leader sends the assignment, and each member fetches its part.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_plant::{Plant, planted};
use ottla_protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::group::ClassicGroup;
use super::state::GroupState;
use crate::group::command::{GroupReply, GroupToken};
use crate::group::records;
use crate::group::step::GroupStep;
use crate::timers::Timer;

/// Error response.
pub(crate) fn failed(error: ErrorCode) -> GroupReply {
    GroupReply::SyncGroup(SyncGroupResponse { error_code: error.code(), ..Default::default() })
}

impl ClassicGroup {
    pub(crate) fn sync(
        &mut self,
        step: &mut GroupStep,
        token: GroupToken,
        request: &SyncGroupRequest,
    ) {
        if let Err(error) = self.validate_sync(request) {
            return step.complete(token, failed(error));
        }
        let member_id = &request.member_id;
        self.pending_sync.remove(member_id);
        if self.pending_sync.is_empty() {
            step.timers.cancel(&Timer::Sync { group: self.group_id.clone() });
        }
        match self.state {
            GroupState::Empty | GroupState::PreparingRebalance => {
                step.complete(token, failed(ErrorCode::RebalanceInProgress));
            }
            GroupState::CompletingRebalance => {
                let member = self.members.get_mut(member_id).expect("validated above");
                if let Some(superseded) = member.waiting_sync.replace(token) {
                    step.complete(superseded, failed(ErrorCode::RebalanceInProgress));
                }
                if self.is_leader(member_id) {
                    self.assign(step, request);
                }
            }
            GroupState::Stable => {
                let response = self.sync_response(self.members[member_id].assignment.clone());
                step.complete(token, response);
            }
        }
    }

    fn validate_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        self.validate_member(&request.member_id, request.group_instance_id.as_ref())?;
        if !planted(Plant::OldGenerationAccepted) {
            self.validate_generation(request.generation_id)?;
        }
        if differs(request.protocol_type.as_ref(), self.protocol_type.as_ref())
            || differs(request.protocol_name.as_ref(), self.protocol.as_ref())
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if self.state == GroupState::PreparingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Stores the leader's assignment. The driver sends the responses only after the record is committed. As in Kafka,
    /// the record has the time of the previous state change.
    fn assign(&mut self, step: &mut GroupStep, request: &SyncGroupRequest) {
        let given: BTreeMap<&Str, &Bytes> =
            request.assignments.iter().map(|a| (&a.member_id, &a.assignment)).collect_map();
        for member in self.members.values_mut() {
            let share = given.get(&member.member_id).copied();
            member.assignment = share.map(|s| Bytes::copy_from_slice(s)).unwrap_or_default();
        }
        let metadata = self.to_metadata();
        step.append(records::group_metadata(&self.group_id, &metadata));
        self.transition(step.now, GroupState::Stable);
        self.answer_waiting_syncs(step);
    }

    /// The leader's assignment could not be stored. As in Kafka, all members join again.
    pub(crate) fn lose_assignment(&mut self, step: &mut GroupStep, error: ErrorCode) {
        self.fail_waiting_syncs(step, error);
        self.rebalance_for_assignment(step);
    }

    fn answer_waiting_syncs(&mut self, step: &mut GroupStep) {
        let member_ids: Vec<Str> = self.members.keys().cloned().collect();
        for member_id in &member_ids {
            let member = self.members.get_mut(member_id).expect("its id was just listed");
            let Some(token) = member.waiting_sync.take() else { continue };
            let session_timeout_ms = member.session_timeout_ms;
            let response = self.sync_response(self.members[member_id].assignment.clone());
            step.complete(token, response);
            // Restart the member's session timer, because it may have fired without effect while the SyncGroup request was waiting.
            step.schedule(self.heartbeat_timer(member_id), session_timeout_ms);
        }
    }

    /// Answers waiting SyncGroup requests with `error`, because this generation gets no assignment.
    pub(super) fn fail_waiting_syncs(&mut self, step: &mut GroupStep, error: ErrorCode) {
        let member_ids: Vec<Str> = self.members.keys().cloned().collect();
        for member_id in &member_ids {
            let member = self.members.get_mut(member_id).expect("its id was just listed");
            member.assignment = Bytes::new();
            let Some(token) = member.waiting_sync.take() else { continue };
            let session_timeout_ms = member.session_timeout_ms;
            step.complete(token, failed(error));
            step.schedule(self.heartbeat_timer(member_id), session_timeout_ms);
        }
    }

    fn sync_response(&self, assignment: Bytes) -> GroupReply {
        GroupReply::SyncGroup(SyncGroupResponse {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            assignment,
            ..SyncGroupResponse::default()
        })
    }
}

/// Old clients do not send these fields, so a missing value counts as equal.
fn differs(asked: Option<&Str>, known: Option<&Str>) -> bool {
    matches!((asked, known), (Some(asked), Some(known)) if asked != known)
}
