//! LeaveGroup: members leave, or an administrator removes them. Each has its own result.

use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::{ErrorCode, Str};

use super::group::ClassicGroup;
use super::join;
use super::state::GroupState;
use crate::group::event::{MemberEventKind, client_reason};
use crate::group::step::GroupStep;

impl ClassicGroup {
    /// Returns one result per identity, in the same order.
    pub(crate) fn leave(
        &mut self,
        step: &mut GroupStep,
        identities: &[MemberIdentity],
    ) -> Vec<Result<(), ErrorCode>> {
        let results: Vec<_> =
            identities.iter().map(|identity| self.leave_one(step, identity)).collect();
        if results.iter().any(Result::is_ok) {
            match self.state {
                GroupState::Stable | GroupState::CompletingRebalance => {
                    self.prepare_rebalance(step)
                }
                GroupState::PreparingRebalance => self.try_complete_join(step),
                GroupState::Empty => {}
            }
        }
        results
    }

    /// An administrator can name a static member by its instance id alone.
    fn leave_one(
        &mut self,
        step: &mut GroupStep,
        identity: &MemberIdentity,
    ) -> Result<(), ErrorCode> {
        let instance_id = identity.group_instance_id.as_ref();
        let member_id = if identity.member_id.is_empty() {
            let holder = instance_id.and_then(|instance_id| self.static_members.get(instance_id));
            holder.cloned().ok_or(ErrorCode::UnknownMemberId)?
        } else {
            identity.member_id.clone()
        };
        if !self.pending_members.contains(&member_id) {
            self.validate_member(&member_id, instance_id)?;
        }
        let reason = client_reason(identity.reason.as_ref());
        self.report(step, &member_id, MemberEventKind::Left { reason });
        self.drop_member(step, &member_id);
        Ok(())
    }

    /// Removes a member or pending member. Its waiting requests get an error, so that a running client joins again.
    pub(super) fn drop_member(&mut self, step: &mut GroupStep, member_id: &Str) {
        step.timers.cancel(&self.heartbeat_timer(member_id));
        let sync = self.members.get_mut(member_id).and_then(|m| m.waiting_sync.take());
        if let Some(token) = sync {
            step.complete(token, super::sync::failed(ErrorCode::UnknownMemberId));
        }
        if let Some(token) = self.take_join(member_id) {
            step.complete(token, join::failed(Str::default(), ErrorCode::UnknownMemberId));
        }
        self.remove(member_id);
    }
}
