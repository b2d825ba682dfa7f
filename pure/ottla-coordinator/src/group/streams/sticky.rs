//! The `sticky` assignor of streams groups. The numbers of active tasks of any two members differ by at most one. Within that
//! limit, a task goes to a member that already has its state. A process never gets the same task twice, whether as active or as
//! standby.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;
use ottla_trees::CollectTree;

use super::task::{TaskKey, TaskRole, TaskRoles};

/// The name in `group.streams.assignors`.
pub(super) const NAME: &str = "sticky";

/// A member as the assignor sees it.
pub(super) struct AssignorMember<'a> {
    pub(super) process_id: &'a Str,
    /// The member's tasks in the last target assignment.
    pub(super) former: Option<&'a TaskRoles>,
    /// The changelog offset of each task's state on the member's disk.
    pub(super) offsets: Option<&'a BTreeMap<TaskKey, i64>>,
}

/// Returns the tasks of each member. `tasks` are sorted, and each says whether it has state.
pub(super) fn assign(
    members: &[AssignorMember],
    tasks: &[(TaskKey, bool)],
    standbys: usize,
) -> Vec<TaskRoles> {
    if members.is_empty() {
        return Vec::new();
    }
    let mut assignment = StickyAssignment::new(members, tasks);
    // Go through the tasks by partition number, so that a member that loses tasks keeps the same partitions of all subtopologies.
    let mut by_partition: Vec<usize> = (0..tasks.len()).collect();
    by_partition.sort_by_key(|task| tasks[*task].0.1);
    assignment.assign_role(&by_partition, 1, TaskRole::Active);
    let standbys = standbys.min(assignment.processes.len() - 1);
    let stateful = by_partition.into_iter().rev().filter(|task| tasks[*task].1);
    assignment.assign_role(&stateful.collect::<Vec<_>>(), 1 + standbys, TaskRole::Standby);
    assignment.shares
}

/// An assignment under construction. Members, processes and tasks are identified by their indexes.
struct StickyAssignment<'a> {
    tasks: &'a [(TaskKey, bool)],
    shares: Vec<TaskRoles>,
    process_of: Vec<usize>,
    processes: Vec<ProcessLoad>,
    /// The load and the index of each process, the least loaded first.
    by_load: BTreeSet<((usize, u64), usize)>,
    /// For each task, the members that had it: the active one first.
    former: Vec<Vec<(TaskRole, usize)>>,
    /// For each task, the processes that have its state on disk: the most complete one first.
    stored: Vec<BTreeSet<(Reverse<i64>, usize)>>,
    /// For each task, the processes to which it has been assigned so far.
    holders: Vec<BTreeSet<usize>>,
    /// Every member has room for `quota` tasks, and `extras` members for one more.
    quota: usize,
    extras: usize,
}

#[derive(Default)]
struct ProcessLoad {
    /// The number of tasks and the index of each member.
    members: BTreeSet<(usize, usize)>,
    tasks: u64,
}

impl ProcessLoad {
    /// The number of tasks and the index of the process's least loaded member.
    fn least_loaded(&self) -> (usize, usize) {
        self.members.first().copied().unwrap_or_default()
    }

    fn rank(&self) -> (usize, u64) {
        (self.least_loaded().0, (self.tasks << 20) / self.members.len().max(1) as u64)
    }
}

impl<'a> StickyAssignment<'a> {
    fn new(members: &[AssignorMember], tasks: &'a [(TaskKey, bool)]) -> Self {
        let position = |task: &TaskKey| tasks.binary_search_by(|(other, _)| other.cmp(task)).ok();
        let mut positions = BTreeMap::new();
        let mut process_of = Vec::new();
        let mut processes: Vec<ProcessLoad> = Vec::new();
        let mut former = vec![Vec::new(); tasks.len()];
        let mut stored = vec![BTreeSet::new(); tasks.len()];
        for (member, seeker) in members.iter().enumerate() {
            let process = *positions.entry(seeker.process_id).or_insert(processes.len());
            processes.resize_with(positions.len(), ProcessLoad::default);
            processes[process].members.insert((0, member));
            process_of.push(process);
            for (task, role) in seeker.former.into_iter().flatten() {
                position(task).into_iter().for_each(|task| former[task].push((*role, member)));
            }
            for (task, offset) in seeker.offsets.into_iter().flatten() {
                if let Some(task) = position(task) {
                    stored[task].insert((Reverse(*offset), process));
                }
            }
        }
        former.iter_mut().for_each(|members| members.sort_unstable());
        Self {
            tasks,
            shares: vec![TaskRoles::new(); members.len()],
            process_of,
            by_load: processes.iter().map(ProcessLoad::rank).zip(0..).collect_set(),
            processes,
            former,
            stored,
            holders: vec![BTreeSet::new(); tasks.len()],
            quota: 0,
            extras: 0,
        }
    }

    /// Gives out the tasks in this role, until each has `copies` holders.
    fn assign_role(&mut self, tasks: &[usize], copies: usize, role: TaskRole) {
        let given: usize = self.shares.iter().map(TaskRoles::len).sum();
        let open: usize = tasks.iter().map(|task| copies - self.holders[*task].len()).sum();
        let total = given + open;
        let members = self.shares.len();
        self.quota = total / members;
        let above = self.shares.iter().filter(|share| share.len() > self.quota).count();
        self.extras = (total % members).saturating_sub(above);
        // Tasks that can stay with their member are assigned first, so that a task that must move anyway does not use up that
        // member's quota.
        for &task in tasks {
            let same = self.former[task].iter().filter(|(had, _)| *had == role);
            self.offer(task, same.map(|(_, member)| *member).collect(), copies, role);
        }
        for &task in tasks {
            let mut near: Vec<usize> = self.former[task].iter().map(|(_, one)| *one).collect();
            near.sort_by_key(|member| self.shares[*member].len());
            let stored = self.stored[task].iter();
            near.extend(stored.map(|(_, process)| self.processes[*process].least_loaded().1));
            self.offer(task, near, copies, role);
        }
        let mut by_subtopology = tasks.to_vec();
        by_subtopology.sort_unstable();
        for task in by_subtopology {
            while self.holders[task].len() < copies {
                let mut processes = self.by_load.iter().map(|(_, process)| *process);
                let free = processes.find(|process| !self.holders[task].contains(process));
                let Some(process) = free else { break };
                self.give(task, self.processes[process].least_loaded().1, role);
            }
        }
    }

    /// Gives the task to the first of the members that have room for it.
    fn offer(&mut self, task: usize, members: Vec<usize>, copies: usize, role: TaskRole) {
        for member in members {
            let count = self.shares[member].len();
            let has_room = count < self.quota || (count == self.quota && self.extras > 0);
            let holders = &self.holders[task];
            if has_room && holders.len() < copies && !holders.contains(&self.process_of[member]) {
                self.give(task, member, role);
            }
        }
    }

    fn give(&mut self, task: usize, member: usize, role: TaskRole) {
        let count = self.shares[member].len();
        let position = self.process_of[member];
        if count == self.quota {
            self.extras = self.extras.saturating_sub(1);
        }
        self.shares[member].insert(self.tasks[task].0.clone(), role);
        self.holders[task].insert(position);
        let process = &mut self.processes[position];
        self.by_load.remove(&(process.rank(), position));
        process.members.remove(&(count, member));
        process.members.insert((count + 1, member));
        process.tasks += 1;
        self.by_load.insert((process.rank(), position));
    }
}
