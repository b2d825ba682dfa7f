//! Timers of a group: members that sent no heartbeats, and members that never sent SyncGroup.

use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Str};

use super::group::ClassicGroup;
use super::join;
use super::state::GroupState;
use super::sync;
use crate::group::event::MemberEventKind;
use crate::group::step::GroupStep;
use crate::timers::Timer;

impl ClassicGroup {
    /// Removes a member whose session has ended, or a pending member that did not join in time.
    pub(crate) fn session_timeout(&mut self, step: &mut GroupStep, member_id: &Str) {
        if self.pending_members.contains(member_id) {
            self.remove(member_id);
            if self.state == GroupState::PreparingRebalance && self.has_all_members_joined() {
                self.complete_join(step);
            }
            return;
        }
        let Some(member) = self.members.get(member_id) else { return };
        if member.has_satisfied_heartbeat() || planted(Plant::DeadMemberStays) {
            return;
        }
        let timeout_ms = Some(member.session_timeout_ms);
        let is_static = member.instance_id.is_some();
        self.report(step, member_id, MemberEventKind::SessionTimeout { timeout_ms, is_static });
        self.drop_member(step, member_id);
        match self.state {
            GroupState::Stable | GroupState::CompletingRebalance => self.prepare_rebalance(step),
            GroupState::PreparingRebalance if self.has_all_members_joined() => {
                self.complete_join(step);
            }
            GroupState::PreparingRebalance | GroupState::Empty => {}
        }
    }

    /// Removes members that joined this generation and did not send SyncGroup in time.
    pub(crate) fn sync_timeout(&mut self, step: &mut GroupStep) {
        if self.pending_sync.is_empty()
            || !matches!(self.state, GroupState::CompletingRebalance | GroupState::Stable)
        {
            return;
        }
        for member_id in std::mem::take(&mut self.pending_sync) {
            self.report(step, &member_id, MemberEventKind::SyncTimeout);
            self.drop_member(step, &member_id);
        }
        self.prepare_rebalance(step);
    }

    /// Answers all waiting requests with `error` and cancels the group's timers. The caller then drops the group.
    pub(crate) fn fail_all(&mut self, step: &mut GroupStep, error: ErrorCode) {
        for member_id in self.members.keys().cloned().collect::<Vec<_>>() {
            step.timers.cancel(&self.heartbeat_timer(&member_id));
            if let Some(token) = self.take_join(&member_id) {
                step.complete(token, join::failed(member_id.clone(), error));
            }
            let member = self.members.get_mut(&member_id).expect("its id was just listed");
            if let Some(token) = member.waiting_sync.take() {
                step.complete(token, sync::failed(error));
            }
        }
        for member_id in &self.pending_members {
            step.timers.cancel(&self.heartbeat_timer(member_id));
        }
        step.timers.cancel(&self.join_timer());
        step.timers.cancel(&Timer::Sync { group: self.group_id.clone() });
        step.timers.cancel(&Timer::StaticIds { group: self.group_id.clone() });
    }
}
