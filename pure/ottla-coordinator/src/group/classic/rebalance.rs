//! Starts rebalances, and ends the join phase as soon as all members have joined.

use ottla_protocol::{ErrorCode, Str};

use super::group::ClassicGroup;
use super::state::GroupState;
use crate::group::command::GroupClient;
use crate::group::event::MemberEventKind;
use crate::group::step::GroupStep;
use crate::timers::Timer;

impl ClassicGroup {
    /// Reports a member event, which explains a rebalance. Pending members take no part in the assignment, so nothing is reported
    /// for them.
    pub(super) fn report(&self, step: &mut GroupStep, member_id: &Str, kind: MemberEventKind) {
        let Some(member) = self.members.get(member_id) else { return };
        let client = GroupClient {
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
        };
        step.report(&self.group_id, member_id, &client, kind);
    }

    /// Starts a rebalance because the group needs a new assignment, and not because a member has joined, left or changed.
    pub(crate) fn rebalance_for_assignment(&mut self, step: &mut GroupStep) {
        let kind = MemberEventKind::AssignmentLost;
        step.report(&self.group_id, &Str::default(), &GroupClient::default(), kind);
        self.prepare_rebalance(step);
    }

    /// Starts a rebalance. If the join phase is already in progress, ends it if all members have joined.
    pub(super) fn rebalance_or_complete_join(&mut self, step: &mut GroupStep) {
        if self.state == GroupState::PreparingRebalance {
            self.try_complete_join(step);
        } else {
            self.prepare_rebalance(step);
        }
    }

    /// Asks all members to join again. The first rebalance of a group waits for more members.
    pub(crate) fn prepare_rebalance(&mut self, step: &mut GroupStep) {
        if self.state == GroupState::CompletingRebalance {
            self.fail_waiting_syncs(step, ErrorCode::RebalanceInProgress);
        }
        self.pending_sync.clear();
        step.timers.cancel(&Timer::Sync { group: self.group_id.clone() });
        let is_first = self.state == GroupState::Empty;
        self.transition(step.now, GroupState::PreparingRebalance);
        if is_first {
            let delay_ms = step.settings.initial_rebalance_delay_ms.max(0);
            let left_ms = self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0);
            self.initial_delay = (delay_ms, left_ms);
            self.new_member_added = false;
            step.schedule(self.join_timer(), delay_ms);
        } else if self.has_all_members_joined() {
            self.complete_join(step);
        } else {
            step.schedule(self.join_timer(), self.rebalance_timeout_ms());
        }
    }

    /// Ends the join phase if all members have joined. The first rebalance always waits for its full delay.
    pub(super) fn try_complete_join(&mut self, step: &mut GroupStep) {
        let is_first = self.previous_state == GroupState::Empty;
        if self.state == GroupState::PreparingRebalance
            && !is_first
            && self.has_all_members_joined()
        {
            self.complete_join(step);
        }
    }

    /// The join timer has expired. If members joined during the first rebalance's delay, the delay is extended, up to
    /// the rebalance timeout.
    pub(crate) fn join_timeout(&mut self, step: &mut GroupStep) {
        if self.state != GroupState::PreparingRebalance {
            return;
        }
        let (delay_ms, left_ms) = self.initial_delay;
        if self.previous_state == GroupState::Empty && self.new_member_added && left_ms != 0 {
            self.new_member_added = false;
            let next_ms = step.settings.initial_rebalance_delay_ms.max(0).min(left_ms);
            self.initial_delay = (next_ms, left_ms.saturating_sub(delay_ms).max(0));
            step.schedule(self.join_timer(), next_ms);
        } else {
            self.complete_join(step);
        }
    }

    pub(super) fn join_timer(&self) -> Timer {
        Timer::Join { group: self.group_id.clone() }
    }
}
