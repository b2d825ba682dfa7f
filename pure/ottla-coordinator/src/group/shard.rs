//! `GroupShard`: the group coordinator's state machine for one partition of `__consumer_offsets`. `handle` makes decisions, and
//! only `replay` changes the replicated state. Neither blocks.

use std::sync::Arc;

use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::leave_group_response::MemberResponse;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_protocol::messages::{
    HeartbeatRequest, HeartbeatResponse, LeaveGroupRequest, LeaveGroupResponse, SyncGroupRequest,
};
use ottla_protocol::{ErrorCode, Str};

use crate::group::classic::join::{self, Join};
use crate::group::classic::sync;
use crate::group::classic::{ClassicGroup, GroupState};
use crate::group::command::{GroupReply, GroupToken, MemberHeartbeat, ShardCommand};
use crate::group::consumer::{self, Advance, GroupDraft, classic_requests};
use crate::group::event::MemberEvent;
use crate::group::hard::{Hard, StoredGroup};
use crate::group::metadata::GroupMetadata;
use crate::group::offsets;
use crate::group::offsets::commit::Commit;
use crate::group::soft::{GroupSoftState, LiveGroups};
use crate::group::step::GroupStep;
use crate::group::undo::{AfterUndo, GroupDecision, GroupUndo};
use crate::group::{delete, describe, list, share, streams};
use crate::machine::CoordinatorMachine;
use crate::now::Now;
use crate::record::{CoordinatorRecord, GroupRecordError};
use crate::settings::GroupSettings;
use crate::timers::Timer;

/// If the records of a timer could not be appended, the timer fires again after this pause.
const RETRY_PAUSE_MS: i32 = 1_000;

/// The replicated state of one shard, and the rules for changing it.
#[derive(Debug, Clone)]
pub struct GroupShard {
    settings: GroupSettings,
    hard: Hard,
}

impl GroupShard {
    pub fn new(settings: GroupSettings) -> Self {
        Self { settings, hard: Hard::default() }
    }

    pub fn hard(&self) -> &Hard {
        &self.hard
    }

    /// All groups with their states and types. Changes that are not committed yet are included.
    pub fn groups(&self, soft: &GroupSoftState) -> Vec<ListedGroup> {
        list::list(&soft.groups, &self.hard, &[], &[])
    }

    /// Applies the control record that ends a producer's transaction.
    pub fn replay_end_transaction(&mut self, producer_id: i64, commit: bool) {
        self.hard.replay_end_transaction(producer_id, commit);
    }

    /// Starts the shard after its log has been replayed. Each member has a full session timeout to send its next
    /// heartbeat.
    pub fn start(&self, soft: &mut GroupSoftState, now: Now) -> GroupDecision {
        self.step(soft, now, |groups, step| {
            for (id, group) in self.hard.groups() {
                match group {
                    StoredGroup::Classic(known) if known.members.is_empty() => {}
                    StoredGroup::Streams(_) => streams::expect_all(groups, &self.hard, step, id),
                    StoredGroup::Classic(_) => self.load(groups, step, id),
                    StoredGroup::Consumer(_) if planted(Plant::DeadConsumerStays) => {}
                    StoredGroup::Consumer(known) => {
                        consumer::heartbeat::expect_all(step, id, known)
                    }
                    StoredGroup::Share(_) if planted(Plant::ShareDeadMemberStays) => {}
                    StoredGroup::Share(known) => share::expect_all(step, id, known),
                }
            }
            groups.expiry_checked = now;
            let check_ms = self.settings.offsets_retention_check_interval_ms;
            step.timers.schedule(now, Timer::ExpireOffsets, check_ms);
        })
    }

    /// Runs one step, and saves the previous in-memory state in the decision, so that the step can be undone.
    fn step(
        &self,
        soft: &mut GroupSoftState,
        now: Now,
        act: impl FnOnce(&mut LiveGroups, &mut GroupStep),
    ) -> GroupDecision {
        let mut decision = GroupDecision::default();
        let GroupSoftState { groups, timers } = soft;
        act(
            groups,
            &mut GroupStep { now, settings: &self.settings, timers, decision: &mut decision },
        );
        decision.undo.groups = std::mem::take(&mut groups.saved);
        decision.undo.share_jobs = std::mem::take(&mut groups.share_jobs.saved);
        match decision.records.is_empty() {
            true => timers.keep_changes(),
            false => decision.undo.timers = timers.take_changes(),
        }
        decision
    }

    fn carry_out(&self, groups: &mut LiveGroups, step: &mut GroupStep, command: ShardCommand) {
        match command {
            ShardCommand::JoinGroup { token, client, version, member_suffix, request, .. } => {
                let join = Join { token, client, version, member_suffix, request };
                join::join(groups, &self.hard, step, &join);
                groups.forget_idle(&join.request.group_id);
            }
            ShardCommand::SyncGroup { token, request, .. } => {
                self.sync(groups, step, token, &request)
            }
            ShardCommand::Heartbeat { token, request } => {
                self.answer_heartbeat(groups, step, token, &request)
            }
            ShardCommand::Streams { token, command, .. } => {
                streams::carry_out(groups, &self.hard, step, token, command)
            }
            ShardCommand::LeaveGroup { token, version, request, .. } => {
                let response = self.leave(groups, step, version, &request);
                step.complete(token, GroupReply::LeaveGroup(response));
                groups.forget_idle(&request.group_id);
            }
            ShardCommand::ConsumerGroupHeartbeat { token, beat, .. } => {
                self.heartbeat_with_fallback(groups, step, token, beat)
            }
            ShardCommand::ConsumerGroupDescribe { token, image, groups: ids } => {
                let found = consumer::describe::describe(&self.hard, &self.settings, &image, &ids);
                step.complete(token, GroupReply::ConsumerGroupDescribe(found));
            }
            ShardCommand::Share { token, group, command, .. } => {
                let reply = share::carry_out(groups, &self.hard, step, token, &group, command);
                step.complete(token, GroupReply::Share(reply));
            }
            ShardCommand::OffsetCommit { token, version, request, log_starts } => {
                let commit = Commit { token, version, request, log_starts };
                offsets::commit::commit(groups, &self.hard, step, &commit);
                groups.forget_idle(&commit.request.group_id);
            }
            ShardCommand::TransactionalOffsetCommit {
                token,
                version,
                producer,
                request,
                log_starts,
            } => {
                let commit = Commit { token, version, request, log_starts };
                offsets::commit::commit_in_transaction(groups, &self.hard, step, producer, &commit);
                groups.forget_idle(&commit.request.group_id);
            }
            ShardCommand::OffsetFetch { token, image, require_stable, group } => {
                let response = offsets::fetch::fetch(&self.hard, &image, require_stable, &group);
                step.complete(token, GroupReply::OffsetFetch(response));
            }
            ShardCommand::OffsetDelete { token, request } => {
                let response = offsets::delete::delete(groups, &self.hard, step, &request);
                step.complete(token, GroupReply::OffsetDelete(response));
                groups.forget_idle(&request.group_id);
            }
            ShardCommand::DeleteGroups { token, groups: ids } => {
                let results = delete::delete(groups, &self.hard, step, &ids);
                step.complete(token, GroupReply::DeleteGroups(results));
            }
            ShardCommand::ListGroups { token, states, types } => {
                let listed = list::list(groups, &self.hard, &states, &types);
                step.complete(token, GroupReply::ListGroups(listed));
            }
            ShardCommand::DescribeGroups { token, version, groups: ids } => {
                let described = describe::describe(groups, &self.hard, version, &ids);
                step.complete(token, GroupReply::DescribeGroups(described));
            }
            ShardCommand::TopicsDeleted { topics } => {
                offsets::delete::topics_deleted(&self.hard, step, &topics);
                share::topics_deleted(groups, &self.hard, step, &topics);
            }
            ShardCommand::Timeout { .. } => self.timeout(groups, step),
            ShardCommand::Unload => Self::unload(groups, step),
        }
    }

    fn answer_heartbeat(
        &self,
        groups: &mut LiveGroups,
        step: &mut GroupStep,
        token: GroupToken,
        request: &HeartbeatRequest,
    ) {
        let result = self.heartbeat(groups, step, request);
        let error_code = result.err().unwrap_or(ErrorCode::None).code();
        let response = HeartbeatResponse { error_code, ..Default::default() };
        step.complete(token, GroupReply::Heartbeat(response));
    }

    fn heartbeat_with_fallback(
        &self,
        groups: &mut LiveGroups,
        step: &mut GroupStep,
        token: GroupToken,
        beat: MemberHeartbeat,
    ) {
        self.beat(groups, step, token, &beat, Advance::Group);
        if !step.decision.records.is_empty() && beat.request.member_epoch >= 0 {
            step.decision.undo.after_undo = Some(AfterUndo::Heartbeat(token, Box::new(beat)));
        }
    }

    fn beat(
        &self,
        groups: &mut LiveGroups,
        step: &mut GroupStep,
        token: GroupToken,
        beat: &MemberHeartbeat,
        advance: Advance,
    ) {
        let image = groups.image.clone(); // A later request may have brought newer metadata.
        let beat = consumer::heartbeat::heartbeat(groups, &self.hard, step, &image, beat, advance);
        step.complete(token, GroupReply::ConsumerGroupHeartbeat(beat));
    }

    fn sync(
        &self,
        groups: &mut LiveGroups,
        step: &mut GroupStep,
        token: GroupToken,
        request: &SyncGroupRequest,
    ) {
        if request.group_id.is_empty() {
            return step.complete(token, sync::failed(ErrorCode::InvalidGroupId));
        }
        if let Some(draft) = GroupDraft::open(&self.hard, &request.group_id) {
            let synced = classic_requests::sync(&draft, groups, step, request);
            return step.complete(token, synced.map_or_else(sync::failed, GroupReply::SyncGroup));
        }
        let assigns = |group: &ClassicGroup| {
            group.state() == GroupState::CompletingRebalance && group.is_leader(&request.member_id)
        };
        if groups.live.get(&request.group_id).is_some_and(assigns) {
            groups.save(&request.group_id);
            step.decision.undo.after_undo = Some(AfterUndo::Rebalance(request.group_id.clone()));
            offsets::replaced_topics::note_assignment(groups, &request.group_id);
        }
        match groups.live.get_mut(&request.group_id) {
            Some(group) => group.sync(step, token, request),
            None => step.complete(token, sync::failed(ErrorCode::UnknownMemberId)),
        }
    }

    fn heartbeat(
        &self,
        groups: &mut LiveGroups,
        step: &mut GroupStep,
        request: &HeartbeatRequest,
    ) -> Result<(), ErrorCode> {
        if request.group_id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        if let Some(draft) = GroupDraft::open(&self.hard, &request.group_id) {
            return classic_requests::heartbeat(&draft, step, request);
        }
        let group = groups.live.get(&request.group_id).ok_or(ErrorCode::UnknownMemberId)?;
        group.heartbeat(step, request)
    }

    /// Handles LeaveGroup. Before version 3 a request names a single member, in a top-level field.
    fn leave(
        &self,
        groups: &mut LiveGroups,
        step: &mut GroupStep,
        version: i16,
        request: &LeaveGroupRequest,
    ) -> LeaveGroupResponse {
        if request.group_id.is_empty() {
            let error_code = ErrorCode::InvalidGroupId.code();
            return LeaveGroupResponse { error_code, ..Default::default() };
        }
        let one = [MemberIdentity { member_id: request.member_id.clone(), ..Default::default() }];
        let identities = if version < 3 { &one[..] } else { &request.members[..] };
        groups.save_before_leaving(&request.group_id, identities.len());
        let results = if let Some(draft) = GroupDraft::open(&self.hard, &request.group_id) {
            classic_requests::leave(draft, groups, step, identities)
        } else if let Some(group) = groups.live.get_mut(&request.group_id) {
            group.leave(step, identities)
        } else {
            vec![Err(ErrorCode::UnknownMemberId); identities.len()]
        };
        let members = identities.iter().zip(results).map(|(identity, result)| MemberResponse {
            member_id: identity.member_id.clone(),
            group_instance_id: identity.group_instance_id.clone(),
            error_code: result.err().unwrap_or(ErrorCode::None).code(),
            ..Default::default()
        });
        LeaveGroupResponse { members: members.collect(), ..Default::default() }
    }

    fn timeout(&self, groups: &mut LiveGroups, step: &mut GroupStep) {
        let Some(timer) = step.timers.take_due(step.now) else { return };
        step.decision.undo.after_undo = Some(AfterUndo::Timer(timer.clone()));
        let group_id = match timer {
            Timer::ExpireOffsets => {
                let check_ms = self.settings.offsets_retention_check_interval_ms;
                step.timers.schedule(step.now, Timer::ExpireOffsets, check_ms);
                // If the write fails, do not retry early: the next periodic check is soon enough.
                step.timers.keep_changes();
                step.decision.undo.after_undo = None;
                return offsets::expire::expire(groups, &self.hard, step);
            }
            Timer::Heartbeat { group: id, member } => {
                groups.save_before_leaving(&id, 1);
                with_group(groups, &id, |group| group.session_timeout(step, &member));
                id
            }
            Timer::FirstTasks { group: id } => {
                return streams::end_first_delay(groups, &self.hard, step, &id);
            }
            Timer::Member { group: id, member, .. } if self.hard.streams_group(&id).is_some() => {
                return streams::timeout(groups, &self.hard, step, &id, &member);
            }
            Timer::Member { group: id, member, wait } => {
                return consumer::leave::timeout(groups, &self.hard, step, &id, &member, wait);
            }
            Timer::ShareSession { group, member } => {
                return share::timeout(groups, &self.hard, step, &group, &member);
            }
            Timer::Join { group: id } => {
                groups.save(&id);
                with_group(groups, &id, |group| group.join_timeout(step));
                id
            }
            Timer::StaticIds { group: id } => {
                with_group(groups, &id, |group| group.store_static_ids(&self.hard, step));
                id
            }
            Timer::Sync { group: id } => {
                groups.save(&id);
                with_group(groups, &id, |group| group.sync_timeout(step));
                id
            }
        };
        groups.forget_idle(&group_id);
    }

    fn unload(groups: &mut LiveGroups, step: &mut GroupStep) {
        for group in groups.live.values_mut() {
            group.fail_all(step, ErrorCode::NotCoordinator);
        }
        groups.live.clear();
        step.timers.cancel(&Timer::ExpireOffsets);
    }

    /// Loads a group and starts its members' sessions. If the group exceeds `group.max.size`, it rebalances first: all
    /// members can commit their offsets before some are removed.
    fn load(&self, groups: &mut LiveGroups, step: &mut GroupStep, id: &Str) {
        let must_rebalance = self.hard.classic_group(id).is_some_and(GroupMetadata::must_rebalance);
        let Some(group) = groups.get_or_load(&self.hard, id) else { return };
        let member_ids: Vec<Str> = group.members.keys().cloned().collect();
        for member_id in &member_ids {
            group.extend_session(step, member_id);
        }
        if must_rebalance || member_ids.len() > self.settings.max_size {
            group.rebalance_for_assignment(step);
        }
    }
}

impl CoordinatorMachine for GroupShard {
    type Settings = GroupSettings;
    type Soft = GroupSoftState;
    type Command = ShardCommand;
    type Reply = GroupReply;
    type Effect = MemberEvent;
    type Undo = GroupUndo;
    type RecordError = GroupRecordError;

    fn create(settings: GroupSettings) -> Self {
        GroupShard::new(settings)
    }

    fn replay(
        &mut self,
        record_offset: i64,
        producer_id: i64,
        record: &CoordinatorRecord,
    ) -> Result<(), GroupRecordError> {
        self.hard.replay(record_offset, producer_id, record)
    }

    fn end_transaction(&mut self, producer_id: i64, commit: bool) {
        self.replay_end_transaction(producer_id, commit);
    }

    fn begin(&self, soft: &mut GroupSoftState, now: Now) -> GroupDecision {
        self.start(soft, now)
    }

    fn handle(&self, soft: &mut GroupSoftState, now: Now, command: ShardCommand) -> GroupDecision {
        soft.groups.learn(command.image());
        self.step(soft, now, |groups, step| self.carry_out(groups, step, command))
    }

    fn revert(
        &self,
        soft: &mut GroupSoftState,
        now: Now,
        undo: GroupUndo,
        error: ErrorCode,
    ) -> GroupDecision {
        soft.groups.restore(undo.groups);
        soft.groups.share_jobs.restore(undo.share_jobs);
        soft.timers.restore(undo.timers);
        self.step(soft, now, |groups, step| match undo.after_undo {
            None => {}
            Some(AfterUndo::Timer(timer)) => step.schedule(timer, RETRY_PAUSE_MS),
            Some(AfterUndo::Rebalance(id)) => {
                with_group(groups, &id, |group| group.lose_assignment(step, error));
            }
            Some(AfterUndo::Heartbeat(token, beat)) => {
                self.beat(groups, step, token, &beat, Advance::Member);
            }
        })
    }

    fn deadline(soft: &GroupSoftState) -> Option<i64> {
        soft.deadline()
    }

    fn timeout(image: Arc<MetadataImage>) -> ShardCommand {
        ShardCommand::Timeout { image }
    }

    fn unload() -> ShardCommand {
        ShardCommand::Unload
    }
}

fn with_group(groups: &mut LiveGroups, id: &Str, act: impl FnOnce(&mut ClassicGroup)) {
    if let Some(group) = groups.live.get_mut(id) {
        act(group);
    }
}
