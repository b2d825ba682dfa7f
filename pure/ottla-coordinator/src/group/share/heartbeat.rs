//! ShareGroupHeartbeat: a member joins, gets its partitions, or leaves.

use std::sync::Arc;

use ottla_metadata::controller::Refusal;
use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::messages::share_group_heartbeat_response::{
    Assignment, TopicPartitions as AssignedTopic,
};
use ottla_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::command::{ShareGroupAnswer, ShareGroupReply, ShareHeartbeat};
use super::draft::ShareDraft;
use super::group::{ShareAssignment, ShareChange, ShareGroup, ShareMember, ShareProfile};
use crate::assignor::TopicPartitions;
use crate::group::hard::Hard;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::machine::RequestToken;
use crate::timers::Timer;

const LEAVE_EPOCH: i32 = -1;
/// Limit for the length of a member id. Clients use a UUID.
const MEMBER_ID_CHARS_MAX: usize = 36;
/// The minimum heartbeat interval of a member that waits for the share coordinators to initialize the state of its partitions.
const FAST_HEARTBEAT_MS: i64 = 5;

pub(super) fn heartbeat(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    token: RequestToken,
    beat: &ShareHeartbeat,
) -> ShareGroupReply {
    let image = Arc::clone(&groups.image);
    let request = &beat.request;
    check_request(request)?;
    let mut draft = ShareDraft::open(groups, hard, &request.group_id, request.member_epoch == 0)?;
    let before = check_member(&draft, step, request)?;
    let member_id = request.member_id.detach();
    let mut response =
        ShareGroupHeartbeatResponse { member_id: Some(member_id.clone()), ..Default::default() };
    if request.member_epoch == LEAVE_EPOCH {
        draft.remove_member(step, &image, &member_id);
        response.member_epoch = LEAVE_EPOCH;
        return Ok((ShareGroupAnswer::Heartbeat(response), None));
    }
    expect(step, &draft.id, &member_id, beat.times.session_timeout_ms);
    if before.is_some() {
        // Keep the extension of the member's session even if the records of this heartbeat cannot be written, because the member is
        // alive.
        step.timers.keep_changes();
    }
    if before.is_none() && planted(Plant::ShareInitializedAgain) {
        draft.change_topics(step, &image, |topics| topics.initialized.clear());
    }
    let before = before.unwrap_or_default();
    let current = draft.advance(step, &image, &member_id, &before, beat);
    let is_full = request.subscribed_topic_names.is_some();
    if is_full || current.partitions != before.current.partitions {
        response.assignment = Some(assignment(&current.partitions));
    }
    response.member_epoch = current.epoch;
    response.heartbeat_interval_ms = beat.times.heartbeat_interval_ms;

    let own = if beat.starts_at_beginning { draft.group.members.get(&member_id) } else { None };
    let missing = draft.missing(&image, own.map(|own| &*own.profile.topics));
    let mut job = None;
    if !missing.is_empty() {
        // Shorten the heartbeat interval, so that the member gets its partitions soon after their state is initialized. The
        // interval doubles for as long as the job runs.
        let age_ms = groups.share_jobs.age_ms(&draft.id, step.now);
        let pause_ms =
            i32::try_from(age_ms.unwrap_or(0).max(FAST_HEARTBEAT_MS)).unwrap_or(i32::MAX);
        response.heartbeat_interval_ms = response.heartbeat_interval_ms.min(pause_ms);
        if age_ms.is_none() {
            let (delete, initialize) = draft.prepare(step, &image, missing);
            job = groups.share_jobs.begin(step, &draft, token, delete, initialize);
        }
    }
    Ok((ShareGroupAnswer::Heartbeat(response), job))
}

/// Starts the sessions of all members of a group, after the coordinator has loaded the group from its log.
pub(crate) fn expect_all(step: &mut GroupStep, group_id: &Str, group: &ShareGroup) {
    let settings = &step.settings.share;
    let session_ms = settings
        .own_session_timeouts_ms
        .get(group_id)
        .copied()
        .unwrap_or(settings.session_timeout_ms);
    for member_id in group.members.keys() {
        expect(step, group_id, member_id, session_ms);
    }
}

/// The session of a member has ended.
pub(crate) fn timeout(
    groups: &LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    group_id: &Str,
    member_id: &Str,
) {
    let Ok(mut draft) = ShareDraft::open(groups, hard, group_id, false) else { return };
    if draft.group.members.contains_key(member_id) {
        draft.remove_member(step, &groups.image, member_id);
    }
}

impl ShareDraft {
    /// Stores the member's changes, brings the group's target assignment up to date, and gives the member its part of it.
    fn advance(
        &mut self,
        step: &mut GroupStep,
        image: &MetadataImage,
        member_id: &Str,
        before: &ShareMember,
        beat: &ShareHeartbeat,
    ) -> ShareAssignment {
        let topics = beat.request.subscribed_topic_names.as_ref();
        let topics = topics.map(|names| Arc::new(names.iter().cloned().collect_set()));
        let profile = ShareProfile {
            rack_id: beat.request.rack_id.clone().or_else(|| before.profile.rack_id.clone()),
            client_id: beat.client_id.clone(),
            client_host: beat.client_host.clone(),
            topics: topics.unwrap_or_else(|| Arc::clone(&before.profile.topics)),
        };
        let has_other_topics = profile.topics != before.profile.topics;
        if profile != before.profile {
            self.put(step, ShareChange::Profile(member_id.clone(), Some(profile)));
        }
        let is_changed = has_other_topics || self.metadata_hash(image) != self.group.metadata_hash;
        if is_changed {
            self.begin_epoch_after(step, image, self.group.epoch);
        }
        // If the subscriptions or the topics have changed, compute the assignment at once. If members have only left, the new
        // assignment waits for the assignment interval.
        let pause_ms = step.now.wall_ms.saturating_sub(self.group.assignment_time_ms);
        let is_due = !(0..i64::from(beat.times.assignment_interval_ms)).contains(&pause_ms);
        if is_changed || is_due && self.group.assignment_epoch != self.group.epoch {
            self.assign(step, image);
        }
        if before.current.epoch == self.group.assignment_epoch {
            return before.current.clone();
        }
        let current = ShareAssignment {
            epoch: self.group.assignment_epoch,
            previous_epoch: before.current.epoch,
            partitions: self.group.targets.get(member_id).cloned().unwrap_or_default(),
        };
        self.put(step, ShareChange::Current(member_id.clone(), Some(current.clone())));
        current
    }

    /// Removes a member. Kafka can replay the tombstones only in this order.
    fn remove_member(&mut self, step: &mut GroupStep, image: &MetadataImage, member_id: &Str) {
        self.put(step, ShareChange::Current(member_id.clone(), None));
        self.put(step, ShareChange::Target(member_id.clone(), None));
        self.put(step, ShareChange::Profile(member_id.clone(), None));
        if !planted(Plant::ShareDepartureUnnoticed) {
            self.begin_epoch_after(step, image, self.group.epoch);
        }
        step.timers
            .cancel(&Timer::ShareSession { group: self.id.clone(), member: member_id.clone() });
    }
}

fn expect(step: &mut GroupStep, group: &Str, member: &Str, session_ms: i32) {
    step.schedule(Timer::ShareSession { group: group.clone(), member: member.clone() }, session_ms);
}

fn check_request(request: &ShareGroupHeartbeatRequest) -> Result<(), Refusal> {
    let is_blank = |text: &Str| text.trim().is_empty();
    let has_topics = request.subscribed_topic_names.as_ref().is_some_and(|names| !names.is_empty());
    let faults = [
        (is_blank(&request.member_id), "The member id must not be empty."),
        (
            request.member_id.chars().count() > MEMBER_ID_CHARS_MAX,
            "The member id may have at most 36 characters.",
        ),
        (is_blank(&request.group_id), "The group id must not be empty."),
        (request.rack_id.as_ref().is_some_and(is_blank), "The rack id must not be empty."),
        (request.member_epoch == 0 && !has_topics, "A member that joins must name its topics."),
        (request.member_epoch < LEAVE_EPOCH, "The member epoch must be -1 or higher."),
    ];
    let fault = faults.into_iter().find(|(is_faulty, _)| *is_faulty);
    fault.map_or(Ok(()), |(_, message)| Err(Refusal::new(ErrorCode::InvalidRequest, message)))
}

/// Returns the member, or `None` for one that joins.
fn check_member(
    draft: &ShareDraft,
    step: &GroupStep,
    request: &ShareGroupHeartbeatRequest,
) -> Result<Option<Arc<ShareMember>>, Refusal> {
    let id = &request.member_id;
    let epoch = request.member_epoch;
    let limit = step.settings.share.max_size;
    let (code, message) = match draft.group.members.get(id) {
        Some(member)
            if [LEAVE_EPOCH, 0, member.current.epoch, member.current.previous_epoch]
                .contains(&epoch) =>
        {
            return Ok(Some(Arc::clone(member)));
        }
        Some(member) => (
            ErrorCode::FencedMemberEpoch,
            format!(
                "The member's epoch is {}, not {epoch}. It must join again.",
                member.current.epoch
            ),
        ),
        None if epoch != LEAVE_EPOCH && draft.group.members.len() >= limit => (
            ErrorCode::GroupMaxSizeReached,
            format!("The share group has {limit} members, which is group.share.max.size."),
        ),
        None if epoch == 0 => return Ok(None),
        None => (ErrorCode::UnknownMemberId, format!("Member {id} is not in group {}.", draft.id)),
    };
    Err(Refusal::new(code, message))
}

fn assignment(partitions: &TopicPartitions) -> Assignment {
    let topics = partitions.iter().map(|(topic_id, partitions)| AssignedTopic {
        topic_id: *topic_id,
        partitions: partitions.iter().copied().collect(),
        ..Default::default()
    });
    Assignment { topic_partitions: topics.collect(), ..Default::default() }
}
