//! Removes members that leave or time out. A static member may leave temporarily and keep its tasks.

use ottla_protocol::Str;
use ottla_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::draft::StreamsDraft;
use super::member::{AWAY_EPOCH, HeldTasks, StreamsMember};
use super::records::StreamsRecord;
use crate::group::consumer::GroupRefusal;
use crate::group::hard::Hard;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;

/// Handles the heartbeat with which a member leaves. Its epoch says whether a static member leaves only temporarily.
pub(super) fn leave(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, GroupRefusal> {
    let mut draft = StreamsDraft::open(groups, hard, &request.group_id)?;
    let member = draft.existing_member(request)?;
    draft.memory.note_shutdown(request);
    if request.member_epoch == AWAY_EPOCH {
        let mut away = StreamsMember::clone(&member);
        (away.progress.epoch, away.progress.revoking) = (AWAY_EPOCH, HeldTasks::new());
        // Reset the tasks' assignment epochs, because the member that rejoins with this instance id starts at epoch 0.
        away.progress.assigned.values_mut().for_each(|held| held.since = 0);
        draft.put(StreamsRecord::current(&away.member_id, &away.progress));
        draft.limit_revocation(step, &away);
        // Clear the shutdown request once all members have left. Otherwise an application of static members could not start again
        // until all their sessions have expired.
        if draft.group.members.values().all(|member| member.progress.epoch == AWAY_EPOCH) {
            draft.memory.shutdown_by = None;
        }
    } else {
        draft.fence(step, &member);
    }
    draft.finish(groups, step);
    Ok(StreamsGroupHeartbeatResponse {
        member_id: request.member_id.clone(),
        member_epoch: request.member_epoch,
        status: Some(Vec::new()),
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
) {
    let Ok(mut draft) = StreamsDraft::open(groups, hard, group_id) else { return };
    let Some(member) = draft.group.members.get(member_id).cloned() else { return };
    draft.fence(step, &member);
    draft.finish(groups, step);
}

impl StreamsDraft {
    fn fence(&mut self, step: &GroupStep, member: &StreamsMember) {
        self.remove_member(&member.member_id);
        self.advance_epoch(self.group.metadata.clone());
        self.memory.has_lost_endpoint |= member.profile.user_endpoint.is_some();
        if self.group.is_empty() {
            // The group is empty, so there is nothing to assign and the assignment is up to date. The retention of its offsets
            // starts at this time.
            self.put(StreamsRecord::assignment_epoch(self.group.metadata.epoch, step.now.wall_ms));
            self.memory.shutdown_by = None;
        }
    }
}
