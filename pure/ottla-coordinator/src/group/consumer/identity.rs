//! Finds the member that a request comes from. A static member that rejoins replaces the previous member with its instance id.

use std::sync::Arc;

use ottla_protocol::{ErrorCode, Str};

use super::draft::{GroupDraft, GroupRefusal, refuse};
use super::member::{AWAY_EPOCH, ConsumerMember};
use super::records::ConsumerChange;

impl GroupDraft {
    /// The member with this id. If the request names an instance, the member must be its current holder.
    pub(super) fn existing_member(
        &self,
        member_id: &Str,
        instance_id: Option<&Str>,
    ) -> Result<Arc<ConsumerMember>, GroupRefusal> {
        let instance =
            instance_id.map(|id| (id, self.group.static_member(id).map(|one| &one.member_id)));
        identified(&self.group_id, member_id, instance, self.group.member(member_id))
    }

    /// The existing state of a member that joins; `None` if it is new. `is_classic` says which protocol it uses.
    pub(super) fn joining_member(
        &mut self,
        member_id: &Str,
        instance_id: Option<&Str>,
        is_classic: bool,
    ) -> Result<Option<ConsumerMember>, GroupRefusal> {
        let holder = instance_id.and_then(|instance_id| self.group.static_member(instance_id));
        let Some(holder) = holder.filter(|holder| holder.member_id != *member_id).cloned() else {
            return Ok(self.group.member(member_id).map(|known| ConsumerMember::clone(known)));
        };
        let is_away = holder.epoch == AWAY_EPOCH;
        if !is_away && !is_classic && holder.classic.is_none() {
            return unreleased(member_id, instance_id, &holder.member_id);
        }
        let member = ConsumerMember {
            member_id: member_id.clone(),
            epoch: 0,
            previous_epoch: 0,
            ..ConsumerMember::clone(&holder)
        };
        let target = self.group.target(&holder.member_id).cloned().unwrap_or_default();
        self.remove_member(&holder.member_id);
        self.put(ConsumerChange::Subscription(Box::new(member.clone())));
        let partitions = (*target).clone();
        self.put(ConsumerChange::Target { member_id: member_id.clone(), partitions });
        self.put_current(&member);
        Ok(Some(member))
    }
}

/// Checks the identity of a member in a group of any kind, and returns `member`, which was looked up by `member_id`. `instance` is
/// the instance id in the request, with the id of the member that holds it.
pub(crate) fn identified<M>(
    group_id: &Str,
    member_id: &Str,
    instance: Option<(&Str, Option<&Str>)>,
    member: Option<&Arc<M>>,
) -> Result<Arc<M>, GroupRefusal> {
    let unknown = |message| refuse(ErrorCode::UnknownMemberId, message);
    match (instance, member) {
        (Some((id, None)), _) => unknown(format!("Instance id {id} is unknown.")),
        (Some((id, Some(holder))), _) if holder != member_id => refuse(
            ErrorCode::FencedInstanceId,
            format!(
                "Static member {member_id} with instance id {id} was fenced by member {holder}."
            ),
        ),
        (_, Some(member)) => Ok(Arc::clone(member)),
        (_, None) => unknown(format!("Member {member_id} is not a member of group {group_id}.")),
    }
}

/// Refuses a static member whose instance id is in use.
pub(crate) fn unreleased<T>(
    member_id: &Str,
    instance_id: Option<&Str>,
    holder: &Str,
) -> Result<T, GroupRefusal> {
    let instance_id = instance_id.map(Str::as_str).unwrap_or_default();
    let message = format!(
        "Static member {member_id} with instance id {instance_id} cannot join the group \
         because the instance id is owned by {holder} member."
    );
    refuse(ErrorCode::UnreleasedInstanceId, message)
}
