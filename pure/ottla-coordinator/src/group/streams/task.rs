//! Tasks, and the roles in which members have them.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;
use ottla_protocol::messages::StreamsGroupHeartbeatRequest;

/// A subtopology id, and the partition number that the task reads from each of its input topics.
pub(super) type TaskKey = (Str, i32);

/// Tasks of one member. It has each in one role.
pub(super) type TaskRoles = BTreeMap<TaskKey, TaskRole>;

/// The tasks that a client says it has.
pub(super) type ReportedTasks = BTreeSet<(TaskKey, TaskRole)>;

/// The maximum number of tasks of a group, because all of them are assigned in one step of the coordinator.
pub(super) const TASKS_MAX: usize = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TaskRole {
    /// The member processes the task's records.
    Active,
    /// The member keeps a copy of the task's state.
    Standby,
    /// A standby for a limited time. The protocol has it, but no assignor gives it out.
    Warmup,
}

impl TaskRole {
    /// In the order of their fields in messages.
    pub(super) const ALL: [Self; 3] = [Self::Active, Self::Standby, Self::Warmup];
}

/// The partitions of each subtopology, as messages list them. `tasks` must be sorted.
pub(super) fn by_subtopology<'a>(tasks: impl Iterator<Item = &'a TaskKey>) -> Vec<(Str, Vec<i32>)> {
    let mut lists: Vec<(Str, Vec<i32>)> = Vec::new();
    for (subtopology, partition) in tasks {
        match lists.last_mut() {
            Some((last, partitions)) if last == subtopology => partitions.push(*partition),
            _ => lists.push((subtopology.clone(), vec![*partition])),
        }
    }
    lists
}

/// The lists of active, standby and warm-up tasks. Each message has its own type for an entry.
pub(super) fn lists<T>(tasks: &TaskRoles, entry: impl Fn(Str, Vec<i32>) -> T) -> [Vec<T>; 3] {
    TaskRole::ALL.map(|role| {
        let of_role = tasks.iter().filter(|(_, own)| **own == role).map(|(task, _)| task);
        by_subtopology(of_role).into_iter().map(|(id, partitions)| entry(id, partitions)).collect()
    })
}

/// `None` if the request does not say which tasks the client has.
pub(super) fn reported(request: &StreamsGroupHeartbeatRequest) -> Option<ReportedTasks> {
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let mut tasks = ReportedTasks::new();
    for (list, role) in lists.into_iter().zip(TaskRole::ALL) {
        for ids in list.as_ref()? {
            let task = |partition: &i32| ((ids.subtopology_id.clone(), *partition), role);
            tasks.extend(ids.partitions.iter().map(task));
        }
    }
    Some(tasks)
}
