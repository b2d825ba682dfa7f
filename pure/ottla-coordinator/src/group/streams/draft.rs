//! `StreamsDraft`: a pending change of one streams group while a command is handled. It is discarded if the request is rejected.

use std::sync::Arc;

use ottla_protocol::messages::StreamsGroupMetadataValue;
use ottla_protocol::{ErrorCode, Str};

use super::group::{NEW_GROUP_EPOCH, StreamsGroup};
use super::memory::StreamsMemory;
use super::records::StreamsRecord;
use crate::group::classic::GroupState;
use crate::group::consumer::{GroupRefusal, refuse};
use crate::group::hard::Hard;
use crate::group::records::group_tombstone;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::record::CoordinatorRecord;
use crate::timers::{MemberWait, Timer};

/// The new state of the group, and the records that produce it. Each record is applied by the same code that replays the log, so
/// the two cannot differ.
pub(super) struct StreamsDraft {
    pub(super) group_id: Str,
    pub(super) group: Arc<StreamsGroup>,
    pub(super) memory: StreamsMemory,
    records: Vec<CoordinatorRecord>,
    /// Removed members, whose timers must be cancelled.
    removed: Vec<Str>,
    replaces_classic: bool,
}

/// Limit for the length of an error message or a status text. Both may quote strings from a request, which can have the protocol's
/// maximum length.
const TEXT_BYTES_MAX: usize = 4_096;

impl StreamsDraft {
    pub(super) fn open(
        groups: &LiveGroups,
        hard: &Hard,
        group_id: &Str,
    ) -> Result<Self, GroupRefusal> {
        match hard.streams_group(group_id) {
            Some(group) => Ok(Self::new(groups, group_id, Arc::clone(group))),
            None if hard.groups().contains_key(group_id) => other_kind(group_id),
            None => {
                refuse(ErrorCode::GroupIdNotFound, format!("Streams group {group_id} not found."))
            }
        }
    }

    /// Opens the group for a member that joins, and creates it if needed. It may replace a classic group without members, whose
    /// offsets stay.
    pub(super) fn open_or_create(
        groups: &LiveGroups,
        hard: &Hard,
        group_id: &Str,
    ) -> Result<Self, GroupRefusal> {
        let has_members = match (groups.live.get(group_id), hard.classic_group(group_id)) {
            (Some(live), _) => live.state() != GroupState::Empty,
            (None, Some(stored)) => !stored.members.is_empty(),
            (None, None) if hard.groups().contains_key(group_id) => {
                return Self::open(groups, hard, group_id);
            }
            (None, None) => return Ok(Self::new(groups, group_id, Arc::default())),
        };
        if has_members {
            return other_kind(group_id);
        }
        let new = Self::new(groups, group_id, Arc::default());
        Ok(Self { records: vec![group_tombstone(group_id)], replaces_classic: true, ..new })
    }

    fn new(groups: &LiveGroups, group_id: &Str, group: Arc<StreamsGroup>) -> Self {
        Self {
            group_id: group_id.detach(),
            group,
            memory: groups.streams.get(group_id).cloned().unwrap_or_default(),
            records: Vec::new(),
            removed: Vec::new(),
            replaces_classic: false,
        }
    }

    pub(super) fn put(&mut self, record: StreamsRecord) {
        self.records.push(record.encode(&self.group_id));
        Arc::make_mut(&mut self.group).apply(record);
    }

    /// Starts the next group epoch, for the topics and settings in `metadata`.
    pub(super) fn advance_epoch(&mut self, metadata: StreamsGroupMetadataValue) {
        let next = self.group.metadata.epoch.checked_add(1);
        if next.is_none() {
            // If the epoch would overflow, it restarts like that of a new group. Members accept any epoch that differs from theirs.
            self.put(StreamsRecord::assignment_epoch(NEW_GROUP_EPOCH, 0));
        }
        let epoch = next.unwrap_or(NEW_GROUP_EPOCH + 1);
        self.put(StreamsRecord::Metadata(Some(StreamsGroupMetadataValue { epoch, ..metadata })));
    }

    /// Removes a member, and frees its tasks. Kafka requires this order of the tombstones.
    pub(super) fn remove_member(&mut self, member_id: &Str) {
        self.put(StreamsRecord::Current(member_id.clone(), None));
        self.put(StreamsRecord::Target(member_id.clone(), None));
        self.put(StreamsRecord::Member(member_id.clone(), None));
        self.memory.offsets.remove(member_id);
        self.removed.push(member_id.clone());
    }

    pub(super) fn timer(&self, member_id: &str, wait: MemberWait) -> Timer {
        Timer::Member { group: self.group_id.clone(), member: Str::copy_from(member_id), wait }
    }

    pub(super) fn first_delay(&self) -> Timer {
        Timer::FirstTasks { group: self.group_id.clone() }
    }

    /// Completes the draft: its records are added to those that the command writes, and its in-memory state replaces that of the
    /// group.
    pub(super) fn finish(self, groups: &mut LiveGroups, step: &mut GroupStep) {
        if self.replaces_classic {
            groups.save(&self.group_id);
            if let Some(mut classic) = groups.live.remove(&self.group_id) {
                classic.fail_all(step, ErrorCode::UnknownMemberId);
            }
        }
        for member_id in &self.removed {
            step.timers.cancel(&self.timer(member_id, MemberWait::Session));
            step.timers.cancel(&self.timer(member_id, MemberWait::Revocation));
        }
        groups.set_streams(&self.group_id, Some(self.memory));
        step.decision.records.extend(self.records);
    }
}

/// Deletes a group that has no members. Its offsets are left to the caller.
pub(crate) fn delete(
    groups: &mut LiveGroups,
    step: &mut GroupStep,
    group_id: &Str,
    group: &Arc<StreamsGroup>,
) {
    // In a compacted log, a target assignment may remain although its member is gone.
    let targets = group.targets.keys().map(|id| StreamsRecord::Target(id.clone(), None));
    let own = [
        StreamsRecord::AssignmentEpoch(None),
        StreamsRecord::Metadata(None),
        StreamsRecord::Topology(None),
    ];
    targets.chain(own).for_each(|record| step.append(record.encode(group_id)));
    step.timers.cancel(&Timer::FirstTasks { group: group_id.clone() });
    groups.set_streams(group_id, None);
}

pub(super) fn shortened(text: &str) -> Str {
    Str::copy_from(&text[..text.floor_char_boundary(TEXT_BYTES_MAX)])
}

fn other_kind<T>(group_id: &str) -> Result<T, GroupRefusal> {
    refuse(ErrorCode::GroupIdNotFound, format!("Group {group_id} is not a streams group."))
}
