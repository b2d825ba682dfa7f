//! End of the join phase: the members that joined form the next generation.

use ottla_plant::{Plant, planted};
use ottla_protocol::Str;
use ottla_protocol::messages::JoinGroupResponse;
use ottla_protocol::messages::join_group_response::JoinGroupResponseMember;
use ottla_trees::CollectTree;

use super::group::ClassicGroup;
use super::state::GroupState;
use super::subscription::subscribed_topics;
use crate::group::command::GroupReply;
use crate::group::event::MemberEventKind;
use crate::group::records;
use crate::group::step::GroupStep;
use crate::timers::Timer;

impl ClassicGroup {
    /// Removes dynamic members that did not join again. Static members stay, because they may be restarting.
    pub(super) fn complete_join(&mut self, step: &mut GroupStep) {
        step.timers.cancel(&self.join_timer());
        let absent = self.members.values().filter(|m| m.waiting_join.is_none());
        let gone = absent.filter(|m| m.instance_id.is_none());
        let gone: Vec<Str> = gone.map(|m| m.member_id.clone()).collect();
        for member_id in gone {
            let timeout_ms = self.members[&member_id].rebalance_timeout_ms;
            self.report(step, &member_id, MemberEventKind::RebalanceTimeout { timeout_ms });
            self.remove(&member_id);
            step.timers.cancel(&self.heartbeat_timer(&member_id));
        }
        if !self.elect_joined_leader() && !self.members.is_empty() {
            // The only members left are static ones that have not rejoined. Wait until one of them joins, or until the last session
            // ends.
            step.schedule(self.join_timer(), self.rebalance_timeout_ms());
            return;
        }
        self.next_generation(step);
        if self.members.is_empty() {
            let metadata = self.to_metadata();
            step.append(records::group_metadata(&self.group_id, &metadata));
        } else {
            self.answer_joins(step);
        }
    }

    /// The leader computes the assignment, so it must be a member that joined.
    fn elect_joined_leader(&mut self) -> bool {
        let joined = |member_id: &Str| {
            self.members.get(member_id).is_some_and(|member| member.waiting_join.is_some())
        };
        if self.leader.as_ref().is_some_and(joined) {
            return true;
        }
        let Some(next) = self.members.values().find(|member| member.waiting_join.is_some()) else {
            return false;
        };
        self.leader = Some(next.member_id.clone());
        true
    }

    fn next_generation(&mut self, step: &mut GroupStep) {
        if !planted(Plant::GenerationNotAdvanced) {
            self.generation = self.generation.checked_add(1).unwrap_or(1);
        }
        self.protocol = self.select_protocol();
        let next = if self.members.is_empty() {
            GroupState::Empty
        } else {
            GroupState::CompletingRebalance
        };
        self.transition(step.now, next);
        self.subscribed_topics = subscribed_topics(self);
        self.pending_sync.clear();
    }

    fn answer_joins(&mut self, step: &mut GroupStep) {
        let member_ids: Vec<Str> = self.members.keys().cloned().collect();
        for member_id in &member_ids {
            let response = self.join_response(member_id, self.is_leader(member_id));
            if let Some(token) = self.take_join(member_id) {
                step.complete(token, GroupReply::JoinGroup(response));
            }
            let member = self.members.get_mut(member_id).expect("its id was just listed");
            member.is_new = false;
            let session_timeout_ms = member.session_timeout_ms;
            step.schedule(self.heartbeat_timer(member_id), session_timeout_ms);
        }
        self.pending_sync = member_ids.collect_set();
        let timer = Timer::Sync { group: self.group_id.clone() };
        step.schedule(timer, self.rebalance_timeout_ms());
    }

    /// Response for `member_id`, with the current generation.
    pub(super) fn join_response(&self, member_id: &Str, with_members: bool) -> JoinGroupResponse {
        let protocol = self.protocol.clone().unwrap_or_default();
        let members = self.members.values().filter(|_| with_members);
        let members = members.map(|member| JoinGroupResponseMember {
            member_id: member.member_id.clone(),
            group_instance_id: member.instance_id.clone(),
            metadata: member.metadata(&protocol),
            ..Default::default()
        });
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            member_id: member_id.clone(),
            members: members.collect(),
            ..JoinGroupResponse::default()
        }
    }

    pub(super) fn heartbeat_timer(&self, member_id: &Str) -> Timer {
        Timer::Heartbeat { group: self.group_id.clone(), member: member_id.clone() }
    }
}
