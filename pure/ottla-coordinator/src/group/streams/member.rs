//! One member of a streams group: a thread of the application, and how far it has come towards its target assignment.

use std::collections::BTreeMap;

use ottla_protocol::Str;
use ottla_protocol::messages::StreamsGroupMemberMetadataValue;
use ottla_trees::CollectTree;

use super::task::{TaskKey, TaskRole, TaskRoles};
use crate::group::consumer::MemberState;

/// Epoch of a static member that has left temporarily and may rejoin within its session timeout.
pub(super) const AWAY_EPOCH: i32 = -2;

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct StreamsMember {
    pub(super) member_id: Str,
    pub(super) profile: StreamsGroupMemberMetadataValue,
    pub(super) progress: TaskProgress,
}

/// The current assignment of a member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct TaskProgress {
    pub(super) epoch: i32,
    /// The member's previous epoch. It may still use that epoch, because the response with the current one may have been lost.
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(super) assigned: HeldTasks,
    /// Tasks that the member must give up in these roles. They belong to it until it confirms that.
    pub(super) revoking: HeldTasks,
}

pub(super) type HeldTasks = BTreeMap<TaskKey, HeldTask>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct HeldTask {
    pub(super) role: TaskRole,
    /// Epoch in which the member got an active task; 0 for other roles.
    pub(super) since: i32,
}

impl HeldTask {
    pub(super) fn new(role: TaskRole, epoch: i32) -> Self {
        Self { role, since: if role == TaskRole::Active { epoch } else { 0 } }
    }
}

impl TaskProgress {
    pub(super) fn has_reached(&self, assignment_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == assignment_epoch
    }

    pub(super) fn roles(&self) -> TaskRoles {
        self.assigned.iter().map(|(task, held)| (task.clone(), held.role)).collect_map()
    }

    /// All tasks that count as the member's. A task that is changing from active to standby occurs twice.
    pub(super) fn held(&self) -> impl Iterator<Item = (&TaskKey, &HeldTask)> {
        self.assigned.iter().chain(&self.revoking)
    }

    /// The entries of one task in [`Self::held`].
    pub(super) fn holdings(&self, task: &TaskKey) -> impl Iterator<Item = &HeldTask> {
        self.assigned.get(task).into_iter().chain(self.revoking.get(task))
    }
}
