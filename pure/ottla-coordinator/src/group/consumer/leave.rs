//! Removes members that leave or time out. A static member may leave temporarily and keep its partitions.

use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::Str;
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::draft::{GroupDraft, GroupRefusal, forget_timers, limit_revocation};
use super::member::{AWAY_EPOCH, ConsumerMember, MemberState, OwnedPartitions};
use super::migrate;
use super::records::ConsumerChange;
use crate::group::event::MemberEventKind;
use crate::group::hard::Hard;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::timers::MemberWait;

/// Handles the heartbeat with which a member leaves. Its epoch says whether a static member leaves only temporarily.
pub(super) fn leave(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    image: &MetadataImage,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, GroupRefusal> {
    let mut draft = migrate::open(groups, hard, step, image, &request.group_id, false)?;
    let member = draft.existing_member(&request.member_id, request.instance_id.as_ref())?;
    if request.member_epoch == AWAY_EPOCH {
        let away = ConsumerMember {
            epoch: AWAY_EPOCH,
            revoking: OwnedPartitions::new(),
            ..ConsumerMember::clone(&member)
        };
        let kind = MemberEventKind::LeftTemporarily;
        step.report(&request.group_id, &member.member_id, &member.client, kind);
        draft.put_current(&away);
        limit_revocation(step, &request.group_id, &away);
        draft.finish(groups, step);
    } else {
        let kind = MemberEventKind::Left { reason: None };
        step.report(&request.group_id, &member.member_id, &member.client, kind);
        draft.fence(groups, step, image, std::slice::from_ref(&member.member_id));
    }
    Ok(ConsumerGroupHeartbeatResponse {
        member_id: Some(request.member_id.clone()),
        member_epoch: request.member_epoch,
        ..Default::default()
    })
}

/// A timer of a member has expired.
pub(crate) fn timeout(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    group_id: &Str,
    member_id: &Str,
    wait: MemberWait,
) {
    let Some(draft) = GroupDraft::open(hard, group_id) else { return };
    let Some(member) = draft.group.member(member_id) else { return };
    if wait == MemberWait::Revocation && member.state != MemberState::UnrevokedPartitions {
        return;
    }
    let kind = match wait {
        MemberWait::Session => {
            let timeout_ms = member.classic.as_ref().map(|classic| classic.session_timeout_ms);
            MemberEventKind::SessionTimeout { timeout_ms, is_static: member.instance_id.is_some() }
        }
        MemberWait::Revocation | MemberWait::Join => {
            MemberEventKind::RebalanceTimeout { timeout_ms: member.rebalance_timeout_ms }
        }
        MemberWait::Sync => MemberEventKind::SyncTimeout,
    };
    step.report(group_id, member_id, &member.client, kind);
    let image = groups.image.clone();
    draft.fence(groups, step, &image, std::slice::from_ref(member_id));
}

impl GroupDraft {
    /// Removes members. If only members of the classic protocol remain, the group uses that protocol again.
    pub(super) fn fence(
        mut self,
        groups: &mut LiveGroups,
        step: &mut GroupStep,
        image: &MetadataImage,
        member_ids: &[Str],
    ) {
        let had_others = self.group.members().any(|member| member.classic.is_none());
        for member_id in member_ids {
            let pattern = self.group.member(member_id).and_then(|member| member.pattern.clone());
            self.remove_member(member_id);
            if let Some(pattern) = pattern {
                self.drop_unused_pattern(&pattern);
            }
            forget_timers(step, &self.group_id, member_id);
        }
        if had_others && migrate::may_downgrade(&self, step.settings) {
            return migrate::downgrade(self, groups, step, image);
        }
        self.advance_epoch(image, !planted(Plant::DepartureUnnoticed));
        if self.group.is_empty() {
            // The group is empty, so there is nothing to assign and the assignment is up to date. The retention of its offsets
            // starts at this time.
            let epoch = self.group.epoch;
            let time_ms = step.now.wall_ms;
            self.put(ConsumerChange::AssignmentEpoch { epoch, time_ms });
        }
        self.finish(groups, step);
    }
}
