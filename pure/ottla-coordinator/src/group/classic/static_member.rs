//! A restarted static member replaces its previous member id, which is then fenced (KIP-345).

use ottla_plant::{Plant, planted};
use ottla_protocol::messages::{JoinGroupResponse, SyncGroupResponse};
use ottla_protocol::{ErrorCode, Str};

use super::group::ClassicGroup;
use super::join::{self, Join};
use super::state::GroupState;
use super::subscription::subscribed_topics;
use crate::group::command::GroupReply;
use crate::group::event::MemberEventKind;
use crate::group::hard::Hard;
use crate::group::records;
use crate::group::step::GroupStep;

impl ClassicGroup {
    /// Gives the member a new id. A stable group needs no rebalance if its protocol stays the same.
    pub(super) fn replace_static_member(
        &mut self,
        step: &mut GroupStep,
        join: &Join,
        former_id: &Str,
        new_id: Str,
    ) {
        let former_leader = self.leader.clone().unwrap_or_default();
        self.rename_member(step, former_id, &new_id);
        let update = join.update();
        step.schedule(self.heartbeat_timer(&new_id), update.session_timeout_ms);
        self.hold_join(step, &new_id, update);
        match self.state {
            GroupState::Stable if self.select_protocol() == self.protocol => {
                self.subscribed_topics = subscribed_topics(self);
                let metadata = self.to_metadata();
                step.append(records::group_metadata(&self.group_id, &metadata));
                self.answer_replaced(step, join.version, &new_id, former_leader);
            }
            // In CompletingRebalance the leader may have the former id already, and would assign partitions to a member
            // that does not exist.
            GroupState::Stable | GroupState::CompletingRebalance => {
                self.report(step, &new_id, MemberEventKind::Restarted);
                self.prepare_rebalance(step);
            }
            GroupState::PreparingRebalance | GroupState::Empty => self.try_complete_join(step),
        }
    }

    /// Rewrites the group's last record with the current member ids of its static members. The next rebalance may not come for a
    /// long time, and a new coordinator that loaded the old ids would fence the running members.
    pub(crate) fn store_static_ids(&self, hard: &Hard, step: &mut GroupStep) {
        let Some(stored) = hard.classic_group(&self.group_id) else { return };
        let mut renamed = stored.clone();
        for member in &mut renamed.members {
            let holder = member.instance_id.as_ref().and_then(|id| self.static_members.get(id));
            let Some(holder) = holder else { continue };
            if renamed.leader.as_ref() == Some(&member.member_id) {
                renamed.leader = Some(holder.clone());
            }
            member.member_id = holder.clone();
        }
        if renamed != *stored {
            step.append(records::group_metadata(&self.group_id, &renamed));
        }
    }

    fn rename_member(&mut self, step: &mut GroupStep, former_id: &Str, new_id: &Str) {
        if let Some(token) = self.take_join(former_id) {
            step.complete(token, join::failed(former_id.clone(), ErrorCode::FencedInstanceId));
        }
        let Some(mut member) = self.members.remove(former_id) else { return };
        if let Some(token) = member.waiting_sync.take() {
            let error_code = ErrorCode::FencedInstanceId.code();
            let response = SyncGroupResponse { error_code, ..SyncGroupResponse::default() };
            step.complete(token, GroupReply::SyncGroup(response));
        }
        step.timers.cancel(&self.heartbeat_timer(former_id));
        self.pending_sync.remove(former_id);
        member.member_id = new_id.clone();
        member.is_new = false;
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), new_id.clone());
        }
        if self.is_leader(former_id) {
            self.leader = Some(new_id.clone());
        }
        if planted(Plant::FencingForgotten) {
            self.members.insert(former_id.clone(), member.clone());
        }
        self.members.insert(new_id.clone(), member);
    }

    /// From KIP-814 on, the response tells a restarted leader to keep the assignment. Older clients get the leader's
    /// former id: they then act as followers and fetch their old assignment.
    fn answer_replaced(&mut self, step: &mut GroupStep, version: i16, new_id: &Str, former: Str) {
        let is_leader = self.is_leader(new_id);
        let response = if version >= join::SKIP_ASSIGNMENT_VERSION {
            let response = self.join_response(new_id, is_leader);
            JoinGroupResponse { skip_assignment: is_leader, ..response }
        } else {
            JoinGroupResponse { leader: former, ..self.join_response(new_id, false) }
        };
        if let Some(token) = self.take_join(new_id) {
            step.complete(token, GroupReply::JoinGroup(response));
        }
    }
}
