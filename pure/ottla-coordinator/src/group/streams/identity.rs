//! Finds the member that a request comes from. A static member that rejoins replaces the previous member with its instance id.

use std::sync::Arc;

use ottla_protocol::messages::StreamsGroupHeartbeatRequest;
use ottla_protocol::{ErrorCode, Str};

use super::draft::StreamsDraft;
use super::member::{AWAY_EPOCH, StreamsMember, TaskProgress};
use super::records::StreamsRecord;
use crate::group::consumer::{GroupRefusal, identified, refuse, unreleased};

impl StreamsDraft {
    /// The request's member. If the request names an instance, the member must be its current holder.
    pub(super) fn existing_member(
        &self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Arc<StreamsMember>, GroupRefusal> {
        let member_id = &request.member_id;
        let instance_id = request.instance_id.as_ref();
        let instance =
            instance_id.map(|id| (id, self.group.static_member(id).map(|one| &one.member_id)));
        identified(&self.group_id, member_id, instance, self.group.members.get(member_id))
    }

    /// The existing state of a member that joins; `None` if it is new. A new member is rejected if the group has `size_max`
    /// members.
    pub(super) fn joining_member(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        size_max: usize,
    ) -> Result<Option<Arc<StreamsMember>>, GroupRefusal> {
        let member_id = &request.member_id;
        let holder = request.instance_id.as_ref().and_then(|id| self.group.static_member(id));
        match holder.cloned() {
            Some(holder) if holder.progress.epoch == AWAY_EPOCH => self.replace(&holder, member_id),
            Some(holder) if holder.member_id != *member_id => {
                return unreleased(member_id, request.instance_id.as_ref(), &holder.member_id);
            }
            _ => {}
        }
        let known = self.group.members.get(member_id).cloned();
        if known.is_none() && self.group.member_count() >= size_max {
            let message = format!(
                "The streams group has reached its maximum capacity of {size_max} members."
            );
            return refuse(ErrorCode::GroupMaxSizeReached, message);
        }
        Ok(known)
    }

    /// Gives the tasks and the target of `holder` to the member with this id.
    fn replace(&mut self, holder: &StreamsMember, member_id: &Str) {
        let target = self.group.targets.get(&holder.member_id).cloned().unwrap_or_default();
        let progress = TaskProgress { epoch: 0, previous_epoch: 0, ..holder.progress.clone() };
        if holder.member_id != *member_id {
            self.remove_member(&holder.member_id);
            self.put(StreamsRecord::Member(member_id.clone(), Some(holder.profile.clone())));
            self.put(StreamsRecord::target(member_id, &target));
        }
        self.put(StreamsRecord::current(member_id, &progress));
    }
}
