//! Checks that a request comes from a member of this group, in this generation.

use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Str};

use super::group::ClassicGroup;
use super::state::GroupState;

impl ClassicGroup {
    /// A static member must be the current holder of its instance id.
    pub(crate) fn validate_member(
        &self,
        member_id: &str,
        instance_id: Option<&Str>,
    ) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(holder) if holder != member_id && !planted(Plant::FencingForgotten) => {
                    return Err(ErrorCode::FencedInstanceId);
                }
                Some(_) => {}
            }
        }
        if self.members.contains_key(member_id) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }

    pub(crate) fn validate_generation(&self, generation: i32) -> Result<(), ErrorCode> {
        if generation == self.generation { Ok(()) } else { Err(ErrorCode::IllegalGeneration) }
    }

    /// Consumers without group management commit with generation -1. This is allowed while the group is empty.
    pub(crate) fn validate_offset_commit(
        &self,
        member_id: &str,
        instance_id: Option<&Str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        if generation < 0 && self.state == GroupState::Empty {
            return Ok(());
        }
        if generation < 0 && member_id.is_empty() && instance_id.is_none() {
            // The group has members, and the client is not one of them.
            return Err(ErrorCode::UnknownMemberId);
        }
        self.validate_member(member_id, instance_id)?;
        self.validate_generation(generation)?;
        if self.state == GroupState::CompletingRebalance {
            // Reject the commit while the group waits for its new assignment, because the partition may already belong to another
            // member.
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }
}
