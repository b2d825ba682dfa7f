//! `GroupDraft`: a pending change of one consumer group while a request is handled. It is discarded if the request is rejected.

use std::sync::Arc;

use ottla_protocol::{ErrorCode, Str};

use super::group::ConsumerGroup;
use super::member::{AWAY_EPOCH, ConsumerMember, MemberState};
use super::records::{self, ConsumerChange};
use crate::group::hard::Hard;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::record::CoordinatorRecord;
use crate::timers::{MemberWait, Timer};

/// The reason why a request is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupRefusal {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

pub(crate) fn refuse<T>(code: ErrorCode, message: String) -> Result<T, GroupRefusal> {
    Err(GroupRefusal { code, message })
}

/// The new state of the group, and the records that produce it. Each record is applied by the same code that replays the log, so
/// the two cannot differ.
pub(crate) struct GroupDraft {
    pub(super) group_id: Str,
    pub(super) group: Arc<ConsumerGroup>,
    pub(super) records: Vec<CoordinatorRecord>,
    /// True if the group was a classic group before this change.
    pub(super) replaces_classic: bool,
}

impl GroupDraft {
    pub(super) fn new(group_id: Str, group: Arc<ConsumerGroup>) -> Self {
        Self { group_id, group, records: Vec::new(), replaces_classic: false }
    }

    /// Starts a draft of the consumer group with this id. Returns `None` if there is no such group.
    pub(crate) fn open(hard: &Hard, group_id: &Str) -> Option<Self> {
        let (group_id, group) = hard.groups().get_key_value(group_id)?;
        Some(Self::new(group_id.clone(), Arc::clone(group.as_consumer()?)))
    }

    /// Deletes a group that has no members.
    pub(crate) fn delete(
        groups: &mut LiveGroups,
        step: &mut GroupStep,
        group_id: &Str,
        group: &Arc<ConsumerGroup>,
    ) {
        let mut draft = Self::new(group_id.clone(), Arc::clone(group));
        draft.remove_group();
        draft.finish(groups, step);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.group.is_empty()
    }

    pub(super) fn put(&mut self, change: ConsumerChange) {
        self.records.push(records::record(&self.group_id, &change));
        Arc::make_mut(&mut self.group).apply(change);
    }

    /// Stores the subscription of a member. If this draft has already copied a subscription record from the static member's
    /// previous id, that record is replaced, because it may be far larger than the request.
    pub(super) fn put_subscription(&mut self, member: &ConsumerMember) {
        let change = ConsumerChange::Subscription(Box::new(member.clone()));
        let record = records::record(&self.group_id, &change);
        match self.records.iter_mut().rfind(|earlier| earlier.key == record.key) {
            Some(earlier) if earlier.value.is_some() => *earlier = record,
            _ => self.records.push(record),
        }
        Arc::make_mut(&mut self.group).apply(change);
    }

    /// Adds a record that does not change this group.
    pub(super) fn add(&mut self, record: CoordinatorRecord) {
        self.records.push(record);
    }

    /// Stores the epochs and partitions of a member.
    pub(super) fn put_current(&mut self, member: &ConsumerMember) {
        self.put(ConsumerChange::Current {
            member_id: member.member_id.clone(),
            epoch: member.epoch,
            previous_epoch: member.previous_epoch,
            state: member.state,
            assigned: member.assigned.clone(),
            revoking: member.revoking.clone(),
        });
    }

    /// Removes a member, and frees its partitions.
    pub(super) fn remove_member(&mut self, member_id: &Str) {
        self.put(ConsumerChange::CurrentRemoved(member_id.clone()));
        self.put(ConsumerChange::TargetRemoved(member_id.clone()));
        self.put(ConsumerChange::MemberRemoved(member_id.clone()));
    }

    /// Removes the group.
    pub(crate) fn remove_group(&mut self) {
        let of_members = self.group.members().map(|member| member.member_id.clone());
        let mut member_ids: Vec<Str> = of_members.collect();
        // In a compacted log, a target assignment may remain although its member is gone.
        member_ids.extend(self.group.target_member_ids().cloned());
        member_ids.sort_unstable();
        member_ids.dedup();
        for member_id in &member_ids {
            self.remove_member(member_id);
        }
        let patterns: Vec<Str> =
            self.group.patterns().map(|(pattern, _)| pattern.clone()).collect();
        for pattern in patterns {
            self.put(ConsumerChange::PatternRemoved(pattern));
        }
        self.records.extend(records::group_tombstones(&self.group_id));
    }
}

/// Starts a timer of a member.
pub(super) fn wait(
    step: &mut GroupStep,
    group: &Str,
    member: &Str,
    wait: MemberWait,
    after_ms: i32,
) {
    step.schedule(timer(group, member, wait), after_ms);
}

pub(super) fn timer(group: &Str, member: &Str, wait: MemberWait) -> Timer {
    Timer::Member { group: group.clone(), member: member.clone(), wait }
}

/// Cancels all timers of a member that has left.
pub(super) fn forget_timers(step: &mut GroupStep, group: &Str, member: &Str) {
    for wait in MemberWait::ALL {
        step.timers.cancel(&timer(group, member, wait));
    }
}

/// Starts the timer that removes a member unless it gives up its revoked partitions within its rebalance timeout, or cancels the
/// timer if there are none. Members of the classic protocol have JoinGroup and SyncGroup timers instead.
pub(super) fn limit_revocation(step: &mut GroupStep, group: &Str, member: &ConsumerMember) {
    let revokes = member.state == MemberState::UnrevokedPartitions && member.classic.is_none();
    if revokes && member.epoch != AWAY_EPOCH {
        let limit_ms = member.rebalance_timeout_ms;
        wait(step, group, &member.member_id, MemberWait::Revocation, limit_ms);
    } else {
        step.timers.cancel(&timer(group, &member.member_id, MemberWait::Revocation));
    }
}
