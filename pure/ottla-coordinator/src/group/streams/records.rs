//! Records of streams groups, byte for byte as Kafka 4 writes them.

use bytes::Bytes;
use ottla_protocol::messages::{
    StreamsGroupCurrentMemberAssignmentKey as CurrentKey,
    StreamsGroupCurrentMemberAssignmentValue as CurrentValue,
    StreamsGroupMemberMetadataKey as MemberKey, StreamsGroupMemberMetadataValue as MemberValue,
    StreamsGroupMetadataKey as MetadataKey, StreamsGroupMetadataValue as MetadataValue,
    StreamsGroupTargetAssignmentMemberKey as TargetKey,
    StreamsGroupTargetAssignmentMemberValue as TargetValue,
    StreamsGroupTargetAssignmentMetadataKey as AssignmentEpochKey,
    StreamsGroupTargetAssignmentMetadataValue as AssignmentEpochValue,
    StreamsGroupTopologyKey as TopologyKey, StreamsGroupTopologyValue as TopologyValue,
    streams_group_current_member_assignment_value as current,
    streams_group_target_assignment_member_value as target,
};
use ottla_protocol::{Decoder, Message, Record, Str};

use super::member::{HeldTask, HeldTasks, TaskProgress};
use super::task::{self, TaskRole, TaskRoles};
use crate::group::consumer::MemberState;
use crate::group::records::{decode_body, decode_value, encode};
use crate::record::{CoordinatorRecord, GroupRecordError};

/// A record of a group; those of a member have its id. Without a value it is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub enum StreamsRecord {
    /// The group's epoch and settings. The tombstone of this record removes the group.
    Metadata(Option<MetadataValue>),
    Topology(Option<TopologyValue>),
    AssignmentEpoch(Option<AssignmentEpochValue>),
    Member(Str, Option<MemberValue>),
    Target(Str, Option<TargetValue>),
    Current(Str, Option<CurrentValue>),
}

/// The types of the records.
pub(crate) const KINDS: [i16; 6] = [
    MetadataKey::KEY,
    TopologyKey::KEY,
    AssignmentEpochKey::KEY,
    MemberKey::KEY,
    TargetKey::KEY,
    CurrentKey::KEY,
];

/// Returns the id of the group, and the record.
pub(crate) fn decode(
    kind: i16,
    key: &mut Decoder,
    value: Option<&Bytes>,
) -> Result<(Str, StreamsRecord), GroupRecordError> {
    use StreamsRecord as R;
    Ok(match kind {
        MetadataKey::KEY => (read_key::<MetadataKey>(key)?.group_id, R::Metadata(read(value)?)),
        TopologyKey::KEY => (read_key::<TopologyKey>(key)?.group_id, R::Topology(read(value)?)),
        AssignmentEpochKey::KEY => {
            (read_key::<AssignmentEpochKey>(key)?.group_id, R::AssignmentEpoch(read(value)?))
        }
        MemberKey::KEY => {
            let MemberKey { group_id, member_id } = read_key(key)?;
            (group_id, R::Member(member_id.detach(), read(value)?))
        }
        TargetKey::KEY => {
            let TargetKey { group_id, member_id } = read_key(key)?;
            (group_id, R::Target(member_id.detach(), read(value)?))
        }
        CurrentKey::KEY => {
            let CurrentKey { group_id, member_id } = read_key(key)?;
            (group_id, R::Current(member_id.detach(), read(value)?))
        }
        _ => return Err(GroupRecordError::UnknownType(kind)),
    })
}

impl StreamsRecord {
    pub(crate) fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Metadata(None)
                | Self::Topology(None)
                | Self::AssignmentEpoch(None)
                | Self::Member(_, None)
                | Self::Target(_, None)
                | Self::Current(_, None)
        )
    }

    pub(super) fn encode(&self, group: &Str) -> CoordinatorRecord {
        let group_id = group.clone();
        match self {
            Self::Metadata(value) => pair(&MetadataKey { group_id }, value.as_ref()),
            Self::Topology(value) => pair(&TopologyKey { group_id }, value.as_ref()),
            Self::AssignmentEpoch(value) => pair(&AssignmentEpochKey { group_id }, value.as_ref()),
            Self::Member(id, value) => {
                pair(&MemberKey { group_id, member_id: id.clone() }, value.as_ref())
            }
            Self::Target(id, value) => {
                pair(&TargetKey { group_id, member_id: id.clone() }, value.as_ref())
            }
            Self::Current(id, value) => {
                pair(&CurrentKey { group_id, member_id: id.clone() }, value.as_ref())
            }
        }
    }

    pub(super) fn assignment_epoch(assignment_epoch: i32, assignment_timestamp: i64) -> Self {
        let value =
            AssignmentEpochValue { assignment_epoch, assignment_timestamp, ..Default::default() };
        Self::AssignmentEpoch(Some(value))
    }

    pub(super) fn target(member_id: &Str, tasks: &TaskRoles) -> Self {
        let [active_tasks, standby_tasks, warmup_tasks] =
            task::lists(tasks, |subtopology_id, partitions| target::TaskIds {
                subtopology_id,
                partitions,
                ..Default::default()
            });
        let value = TargetValue { active_tasks, standby_tasks, warmup_tasks, ..Default::default() };
        Self::Target(member_id.clone(), Some(value))
    }

    pub(super) fn current(member_id: &Str, progress: &TaskProgress) -> Self {
        let [active_tasks, standby_tasks, warmup_tasks] = with_epochs(&progress.assigned);
        let [active, standby, warmup] = with_epochs(&progress.revoking);
        let value = CurrentValue {
            member_epoch: progress.epoch,
            previous_member_epoch: progress.previous_epoch,
            state: progress.state as i8 + STATE_SHIFT,
            active_tasks,
            standby_tasks,
            warmup_tasks,
            active_tasks_pending_revocation: active,
            standby_tasks_pending_revocation: standby,
            warmup_tasks_pending_revocation: warmup,
            ..Default::default()
        };
        Self::Current(member_id.clone(), Some(value))
    }
}

/// Members of streams groups have the same states as those of consumer groups, but their codes start at 1.
const STATE_SHIFT: i8 = 1;

pub(super) fn target_of(value: &TargetValue) -> TaskRoles {
    let lists = [&value.active_tasks, &value.standby_tasks, &value.warmup_tasks];
    let mut tasks = TaskRoles::new();
    for (list, role) in lists.into_iter().zip(TaskRole::ALL).rev() {
        for ids in list {
            let id = ids.subtopology_id.detach();
            tasks.extend(ids.partitions.iter().map(|index| ((id.clone(), *index), role)));
        }
    }
    tasks
}

pub(super) fn progress_of(value: &CurrentValue) -> TaskProgress {
    let held = |lists: [&Vec<current::TaskIds>; 3]| {
        let mut tasks = HeldTasks::new();
        for (list, role) in lists.into_iter().zip(TaskRole::ALL).rev() {
            for ids in list {
                // Kafka before 4.2 does not store the epoch in which each task was assigned. Use the member epoch then, which is
                // the latest possible one.
                let epochs = ids.assignment_epochs.iter().flatten().copied();
                let epochs = epochs.chain(std::iter::repeat(value.member_epoch));
                let id = ids.subtopology_id.detach();
                for (index, epoch) in ids.partitions.iter().zip(epochs) {
                    tasks.insert((id.clone(), *index), HeldTask::new(role, epoch));
                }
            }
        }
        tasks
    };
    let state = MemberState::from_code(value.state.wrapping_sub(STATE_SHIFT));
    TaskProgress {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        // For an unknown state, written by a later release, assume that the member holds all tasks until it reports which it has.
        state: state.unwrap_or(MemberState::UnrevokedPartitions),
        assigned: held([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]),
        revoking: held([
            &value.active_tasks_pending_revocation,
            &value.standby_tasks_pending_revocation,
            &value.warmup_tasks_pending_revocation,
        ]),
    }
}

/// Only active tasks have epochs.
fn with_epochs(tasks: &HeldTasks) -> [Vec<current::TaskIds>; 3] {
    TaskRole::ALL.map(|role| {
        let of_role = || tasks.iter().filter(move |(_, held)| held.role == role);
        let mut epochs = of_role().map(|(_, held)| held.since);
        let entry = |(subtopology_id, partitions): (Str, Vec<i32>)| {
            let count = if role == TaskRole::Active { partitions.len() } else { 0 };
            let assignment_epochs = Some(epochs.by_ref().take(count).collect());
            current::TaskIds { subtopology_id, partitions, assignment_epochs, ..Default::default() }
        };
        task::by_subtopology(of_role().map(|(task, _)| task)).into_iter().map(entry).collect()
    })
}

fn read_key<K: Message>(key: &mut Decoder) -> Result<K, GroupRecordError> {
    decode_body(K::NAME, key, 0)
}

/// Reads from a copy. Strings that share the original would keep a whole chunk of the log in memory.
fn read<V: Message>(value: Option<&Bytes>) -> Result<Option<V>, GroupRecordError> {
    value.map(|value| decode_value(V::NAME, &Bytes::copy_from_slice(value))).transpose()
}

/// Encodes a key and its value as a record. All values of streams groups have version 0.
fn pair<K: Record, V: Record>(key: &K, value: Option<&V>) -> CoordinatorRecord {
    CoordinatorRecord { key: encode(K::KEY, key, 0), value: value.map(|value| encode(0, value, 0)) }
}
