//! Reconciles a member with its target assignment, one step at a time: it first revokes tasks, and then takes those that are free.

use super::group::StreamsGroup;
use super::member::{HeldTask, HeldTasks, StreamsMember, TaskProgress};
use super::task::{ReportedTasks, TaskRole, TaskRoles};
use crate::group::consumer::MemberState;

/// The member's next state; `None` if it stays as it is. Without `reported`, the client may still have all its tasks.
pub(super) fn next(
    group: &StreamsGroup,
    member: &StreamsMember,
    reported: Option<&ReportedTasks>,
) -> Option<TaskProgress> {
    let now = &member.progress;
    let has_any = |tasks: &HeldTasks| {
        let mut tasks = tasks.iter().map(|(task, held)| (task.clone(), held.role));
        reported.is_none_or(|reported| tasks.any(|task| reported.contains(&task)))
    };
    let epoch = match now.state {
        _ if now.has_reached(group.assignment_epoch) => return None,
        MemberState::UnrevokedPartitions if has_any(&now.revoking) => return None,
        MemberState::UnrevokedPartitions => now.epoch.saturating_add(1),
        MemberState::Stable | MemberState::UnreleasedPartitions => now.epoch,
    };
    let none = TaskRoles::new();
    let target = group.targets.get(&member.member_id).map_or(&none, |target| target);
    let (mut assigned, revoking) = give_up(&now.assigned, target);
    let (state, epoch, revoking) = if !revoking.is_empty() && has_any(&revoking) {
        // A static member that has rejoined must not keep epoch 0, because a heartbeat with that epoch means a new join.
        (MemberState::UnrevokedPartitions, epoch.max(1), revoking)
    } else {
        let mut state = MemberState::Stable;
        for (task, role) in target {
            if assigned.get(task).is_some_and(|held| held.role == *role) {
                continue;
            }
            if group.is_free(task, *role, member) {
                assigned.insert(task.clone(), HeldTask::new(*role, group.assignment_epoch));
            } else {
                state = MemberState::UnreleasedPartitions;
            }
        }
        (state, group.assignment_epoch, HeldTasks::new())
    };
    let previous_epoch = if epoch == now.epoch { now.previous_epoch } else { now.epoch };
    Some(TaskProgress { epoch, previous_epoch, state, assigned, revoking })
        .filter(|next| next != now)
}

/// Returns the tasks that stay, and those that the member must give up. A task that only changes its role stays, so that the client
/// keeps its state. An active task becomes a standby at once. A standby stays one until the task's active owner has released it.
fn give_up(assigned: &HeldTasks, target: &TaskRoles) -> (HeldTasks, HeldTasks) {
    let mut kept = HeldTasks::new();
    let mut revoking = HeldTasks::new();
    for (task, held) in assigned {
        let next = target.get(task).map(|role| match role {
            TaskRole::Active => *held,
            role => HeldTask::new(*role, 0),
        });
        if next.is_none_or(|next| held.role == TaskRole::Active && next.role != held.role) {
            revoking.insert(task.clone(), *held);
        }
        kept.extend(next.map(|next| (task.clone(), next)));
    }
    (kept, revoking)
}
