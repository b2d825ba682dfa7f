//! State of a streams group, as its records describe it. All of it is replicated.

use std::ops::Bound;
use std::sync::Arc;

use ottla_protocol::Str;
use ottla_protocol::messages::StreamsGroupMetadataValue;
use ottla_trees::SharedMap;

use super::member::{StreamsMember, TaskProgress};
use super::records::{self, StreamsRecord};
use super::task::{TaskKey, TaskRole, TaskRoles};
use super::topology::AppTopology;

/// Group epoch and assignment epoch of a group before its first member.
pub(super) const NEW_GROUP_EPOCH: i32 = 1;

/// Invariants: `instances` has exactly the members with an instance id; `actives` and `copies` count the tasks that
/// members hold. Clones share memory.
#[derive(Debug, Clone, PartialEq)]
pub struct StreamsGroup {
    /// The group epoch, with the hash of the topics and the settings that applied when the epoch began.
    pub(super) metadata: StreamsGroupMetadataValue,
    /// Group epoch for which the target assignment was computed.
    pub(super) assignment_epoch: i32,
    /// When the target assignment was computed, or when the group lost its last member. 0 if unknown.
    pub(super) assignment_time_ms: i64,
    pub(super) topology: Option<Arc<AppTopology>>,
    pub(super) members: SharedMap<Str, Arc<StreamsMember>>,
    pub(super) targets: SharedMap<Str, Arc<TaskRoles>>,
    /// Instance id and member id. A compacted log may show two holders of an instance id for a while.
    instances: SharedMap<(Str, Str), ()>,
    /// Number of members that have a task as active. It is 1, except while a log is being replayed.
    actives: SharedMap<TaskKey, u32>,
    /// For each task and process, the number of times that members of the process hold the task, in any role.
    copies: SharedMap<(TaskKey, Str), u32>,
}

impl Default for StreamsGroup {
    fn default() -> Self {
        Self {
            metadata: StreamsGroupMetadataValue { epoch: NEW_GROUP_EPOCH, ..Default::default() },
            assignment_epoch: NEW_GROUP_EPOCH,
            assignment_time_ms: 0,
            topology: None,
            members: SharedMap::new(),
            targets: SharedMap::new(),
            instances: SharedMap::new(),
            actives: SharedMap::new(),
            copies: SharedMap::new(),
        }
    }
}

impl StreamsGroup {
    /// Kafka's name of the group's state.
    pub fn state(&self) -> &'static str {
        let validated = self.metadata.validated_topology_epoch;
        if self.is_empty() {
            "Empty"
        } else if self.topology.as_ref().is_none_or(|topology| topology.epoch != validated) {
            "NotReady"
        } else if self.metadata.epoch > self.assignment_epoch {
            "Assigning"
        } else if self.members.values().all(|one| one.progress.has_reached(self.assignment_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// When the group lost its last member, if it has none and the time is known.
    pub(crate) fn empty_since_ms(&self) -> Option<i64> {
        Some(self.assignment_time_ms).filter(|time_ms| self.is_empty() && *time_ms != 0)
    }

    /// The topics that the group's members read.
    pub fn subscribed_topics(&self) -> impl Iterator<Item = &Str> {
        self.topology
            .iter()
            .flat_map(|topology| topology.readers.keys())
            .filter(|topic| self.is_subscribed_to(topic))
    }

    /// An empty group counts as subscribed to nothing, so that its offsets expire.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.topology.as_ref().is_some_and(|t| t.readers.contains_key(topic))
    }

    pub(super) fn static_member(&self, instance_id: &Str) -> Option<&Arc<StreamsMember>> {
        let first = (instance_id.clone(), Str::default());
        let ((found, member_id), ()) = self.instances.iter_from(Bound::Included(&first)).next()?;
        if found == instance_id { self.members.get(member_id) } else { None }
    }

    /// Whether no other member keeps `member` from having the task in this role. The threads of a process share one
    /// directory for the task's state.
    pub(super) fn is_free(&self, task: &TaskKey, role: TaskRole, member: &StreamsMember) -> bool {
        let own = || member.progress.holdings(task);
        let actives = self.actives.get(task).copied().unwrap_or(0) as usize;
        let in_process = (task.clone(), member.profile.process_id.clone());
        let copies = self.copies.get(&in_process).copied().unwrap_or(0) as usize;
        let own_actives = own().filter(|held| held.role == TaskRole::Active).count();
        copies <= own().count() && (role != TaskRole::Active || actives <= own_actives)
    }

    /// Applies one record. A tombstone may be the first record that is left of a member.
    pub(crate) fn apply(&mut self, record: StreamsRecord) {
        match record {
            StreamsRecord::Metadata(value) => self.metadata = value.unwrap_or_default(),
            StreamsRecord::Topology(value) => {
                self.topology = value.map(|value| Arc::new(AppTopology::of(&value)));
            }
            StreamsRecord::AssignmentEpoch(value) => {
                (self.assignment_epoch, self.assignment_time_ms) = value
                    .map_or((NEW_GROUP_EPOCH, 0), |v| (v.assignment_epoch, v.assignment_timestamp));
            }
            StreamsRecord::Target(member_id, Some(value)) => {
                self.targets.insert(member_id, Arc::new(records::target_of(&value)));
            }
            StreamsRecord::Target(member_id, None) => drop(self.targets.remove(&member_id)),
            StreamsRecord::Member(member_id, Some(profile)) => {
                let known = self.take(&member_id).unwrap_or_default();
                self.put(StreamsMember { member_id, profile, ..known });
            }
            StreamsRecord::Member(member_id, None) => drop(self.take(&member_id)),
            StreamsRecord::Current(member_id, Some(value)) => {
                let known = self.take(&member_id).unwrap_or_default();
                let progress = records::progress_of(&value);
                self.put(StreamsMember { member_id, progress, ..known });
            }
            StreamsRecord::Current(member_id, None) => {
                if let Some(known) = self.take(&member_id) {
                    let gone = TaskProgress { epoch: -1, previous_epoch: -1, ..Default::default() };
                    self.put(StreamsMember { progress: gone, ..known });
                }
            }
        }
    }

    fn put(&mut self, member: StreamsMember) {
        if let Some(instance_id) = &member.profile.instance_id {
            self.instances.insert((instance_id.clone(), member.member_id.clone()), ());
        }
        self.count_tasks(&member, 1);
        self.members.insert(member.member_id.clone(), Arc::new(member));
    }

    fn take(&mut self, member_id: &str) -> Option<StreamsMember> {
        let member = self.members.remove(member_id)?;
        if let Some(instance_id) = &member.profile.instance_id {
            self.instances.remove(&(instance_id.clone(), member.member_id.clone()));
        }
        self.count_tasks(&member, -1);
        Some(Arc::unwrap_or_clone(member))
    }

    fn count_tasks(&mut self, member: &StreamsMember, change: i32) {
        for (task, held) in member.progress.held() {
            if held.role == TaskRole::Active {
                add(&mut self.actives, task.clone(), change);
            }
            add(&mut self.copies, (task.clone(), member.profile.process_id.clone()), change);
        }
    }
}

fn add<K: Ord + Clone>(counts: &mut SharedMap<K, u32>, key: K, change: i32) {
    match counts.get(&key).copied().unwrap_or(0).saturating_add_signed(change) {
        0 => counts.remove(&key),
        count => counts.insert(key, count),
    };
}
