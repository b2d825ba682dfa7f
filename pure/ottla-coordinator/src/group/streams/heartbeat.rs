//! StreamsGroupHeartbeat: a member joins, reports its tasks, and gets its next ones and the status of the group.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::streams_group_heartbeat_request::Topology;
use ottla_protocol::messages::streams_group_heartbeat_response::{Status, TaskIds};
use ottla_protocol::messages::streams_group_member_metadata_value::{Endpoint, KeyValue};
use ottla_protocol::messages::{StreamsGroupHeartbeatResponse, StreamsGroupMemberMetadataValue};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::command::StreamsHeartbeat;
use super::draft::{StreamsDraft, shortened};
use super::layout::TaskLayout;
use super::member::{AWAY_EPOCH, StreamsMember};
use super::records::StreamsRecord;
use super::task::{self, ReportedTasks};
use super::topology::{self, AppTopology};
use super::{endpoints, leave, reconcile, validate};
use crate::group::consumer::{GroupRefusal, MemberState, refuse};
use crate::group::hard::Hard;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::timers::MemberWait;

/// Status codes of the response. The codes about topics are in `layout`.
const STALE_TOPOLOGY: i8 = 0;
const SHUTDOWN_APPLICATION: i8 = 4;
const ASSIGNMENT_DELAYED: i8 = 5;
const MISSING_CLIENT_TAGS: i8 = 6;
/// Clients of earlier versions do not know the status code about client tags.
const CLIENT_TAGS_VERSION: i16 = 1;

type HeartbeatOutcome = (StreamsGroupHeartbeatResponse, Vec<CreatableTopic>);

/// Handles the heartbeat. Returns the response, and the internal topics that are missing.
pub(super) fn heartbeat(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    beat: &StreamsHeartbeat,
) -> HeartbeatOutcome {
    let request = &beat.request;
    let handled = validate::check_request(request).and_then(|()| match request.member_epoch {
        -1 | AWAY_EPOCH => Ok((leave::leave(groups, hard, step, request)?, Vec::new())),
        _ => stay(groups, hard, step, beat),
    });
    handled.unwrap_or_else(|refusal| {
        let error_code = refusal.code.code();
        let error_message = Some(shortened(&refusal.message));
        (StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() }, vec![])
    })
}

fn stay(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    beat: &StreamsHeartbeat,
) -> Result<HeartbeatOutcome, GroupRefusal> {
    let StreamsHeartbeat { options, request, .. } = beat;
    let image = Arc::clone(&groups.image);
    let member_id = &request.member_id;
    let reported = task::reported(request);
    let (mut draft, before) = if request.member_epoch == 0 {
        let mut draft = StreamsDraft::open_or_create(groups, hard, &request.group_id)?;
        let before = draft.joining_member(request, step.settings.streams.max_size)?;
        (draft, before)
    } else {
        let draft = StreamsDraft::open(groups, hard, &request.group_id)?;
        let known = draft.existing_member(request)?;
        validate::check_epoch(&known.progress, request.member_epoch, reported.as_ref())?;
        (draft, Some(known))
    };
    let must_assign = draft.store_profile(before.as_deref(), beat);
    let topology = draft.agree_on_topology(request.topology.as_ref())?;
    let layout = draft.memory.layout(&topology, &image)?;
    if let (Some(before), Some(reported), true) = (&before, &reported, layout.is_ready()) {
        validate::check_tasks(&layout, &before.progress, reported)?;
    }

    let stored = hard.streams_group(&request.group_id);
    step.schedule(draft.timer(member_id, MemberWait::Session), options.session_timeout_ms);
    if stored.is_some_and(|group| group.members.contains_key(member_id)) {
        // Keep the extension of the member's session even if the records of this heartbeat cannot be written, because the member is
        // alive.
        step.timers.keep_changes();
    }
    let is_first = stored.is_none_or(|group| group.is_empty());
    let is_delayed = step.timers.deadline_of(&draft.first_delay()).is_some();
    if is_first && !is_delayed && options.initial_rebalance_delay_ms > 0 {
        step.schedule(draft.first_delay(), options.initial_rebalance_delay_ms);
    }
    draft.memory.note_offsets(request);
    draft.memory.note_shutdown(request);
    draft.follow_changes(&topology, &layout, options, must_assign);
    let delay = draft.assign_if_due(step, &topology, &layout, options.assignment_interval_ms);
    let member = draft.reconcile(step, member_id, reported.as_ref());

    let mut response = answer(beat, before.as_deref(), &member, reported);
    response.status = Some(draft.statuses(beat, &member, &topology, &layout, delay));
    draft.note_endpoint(before.as_deref(), &member);
    draft.send_endpoints(&mut response, beat, &topology, &image, stored.is_none());
    draft.finish(groups, step);
    Ok((response, layout.missing.clone()))
}

/// Starts the timers of all members of a group, after the coordinator has loaded the group from its log.
pub(crate) fn expect_all(groups: &mut LiveGroups, hard: &Hard, step: &mut GroupStep, id: &Str) {
    let Ok(mut draft) = StreamsDraft::open(groups, hard, id) else { return };
    let settings = &step.settings.streams;
    let own_ms = settings.own_session_timeouts_ms.get(id).copied();
    let session_ms = own_ms.unwrap_or(settings.session_timeout_ms);
    for member in draft.group.members.values() {
        step.schedule(draft.timer(&member.member_id, MemberWait::Session), session_ms);
        draft.limit_revocation(step, member);
    }
    // The members still have endpoint epochs from the previous coordinator. Start at an arbitrary value, because counting from 0
    // again could produce an epoch that a member already has.
    draft.memory.endpoint_epoch = step.now.wall_ms.rem_euclid(1 << 30) as i32;
    draft.finish(groups, step);
}

impl StreamsDraft {
    /// Stores the member's metadata. Returns whether the group needs a new assignment. A static member that only moves to another
    /// host needs none.
    fn store_profile(&mut self, before: Option<&StreamsMember>, beat: &StreamsHeartbeat) -> bool {
        let old = before.map(|before| &before.profile);
        let new = updated(old, beat);
        if old == Some(&new) {
            return false;
        }
        let keeps_place = |old: &StreamsGroupMemberMetadataValue| {
            beat.request.instance_id.is_some()
                && (old.topology_epoch, &old.process_id) == (new.topology_epoch, &new.process_id)
                && (&old.rack_id, tags(old)) == (&new.rack_id, tags(&new))
        };
        let must_assign = !old.is_some_and(keeps_place);
        self.put(StreamsRecord::Member(beat.request.member_id.clone(), Some(new)));
        must_assign
    }

    /// The first member sets the topology. Later ones must have the same, or one of an earlier epoch.
    fn agree_on_topology(
        &mut self,
        asked: Option<&Topology>,
    ) -> Result<Arc<AppTopology>, GroupRefusal> {
        match (&self.group.topology, asked.map(topology::value_of)) {
            (None, Some(value)) => self.put(StreamsRecord::Topology(Some(value))),
            (Some(own), Some(value))
                if value.epoch >= own.epoch && **own != AppTopology::of(&value) =>
            {
                let message = "Topology updates are not supported yet.".to_owned();
                return refuse(ErrorCode::InvalidRequest, message);
            }
            _ => {}
        }
        let message = || "The group has no topology. The member must rejoin.".to_owned();
        let topology = self.group.topology.clone();
        topology.map_or_else(|| refuse(ErrorCode::FencedMemberEpoch, message()), Ok)
    }

    /// Returns the member in its next state.
    fn reconcile(
        &mut self,
        step: &mut GroupStep,
        member_id: &Str,
        reported: Option<&ReportedTasks>,
    ) -> Arc<StreamsMember> {
        let stored = |draft: &Self| draft.group.members.get(member_id).cloned().unwrap_or_default();
        let member = stored(self);
        let Some(next) = reconcile::next(&self.group, &member, reported) else { return member };
        self.put(StreamsRecord::current(member_id, &next));
        let member = stored(self);
        self.limit_revocation(step, &member);
        member
    }

    /// Starts the timer that removes a member unless it gives up its revoked tasks within its rebalance timeout.
    pub(super) fn limit_revocation(&self, step: &mut GroupStep, member: &StreamsMember) {
        let timer = self.timer(&member.member_id, MemberWait::Revocation);
        let progress = &member.progress;
        if progress.state == MemberState::UnrevokedPartitions && progress.epoch != AWAY_EPOCH {
            step.schedule(timer, member.profile.rebalance_timeout_ms);
        } else {
            step.timers.cancel(&timer);
        }
    }

    /// The statuses of the group. Every response has this list, even if it is empty, because a client keeps its last status until
    /// it gets a new list.
    fn statuses(
        &self,
        beat: &StreamsHeartbeat,
        member: &StreamsMember,
        topology: &AppTopology,
        layout: &TaskLayout,
        delay: Option<&str>,
    ) -> Vec<Status> {
        let mut statuses = Vec::new();
        let mut add = |status_code, text: &str| {
            let status_detail = shortened(text);
            statuses.push(Status { status_code, status_detail, ..Default::default() });
        };
        let own = member.profile.topology_epoch;
        let current = topology.epoch;
        if own < current {
            let text = format!(
                "The member's topology epoch {own} is behind the group's topology epoch {current}."
            );
            add(STALE_TOPOLOGY, &text);
        }
        delay.into_iter().for_each(|text| add(ASSIGNMENT_DELAYED, text));
        layout.obstacle.iter().for_each(|(code, text)| add(*code, text));
        if let Some(id) = &self.memory.shutdown_by {
            let text = format!(
                "Streams group member {id} encountered a fatal error and requested a shutdown for \
                 the entire application."
            );
            add(SHUTDOWN_APPLICATION, &text);
        }
        let wanted = beat.options.rack_aware_tags.iter().map(String::as_str);
        let has = |tag: &str| member.profile.client_tags.iter().any(|own| own.key == tag);
        let missing: Vec<&str> = wanted.filter(|tag| !has(tag)).collect();
        if beat.version >= CLIENT_TAGS_VERSION && !missing.is_empty() {
            let text = format!(
                "Missing required client tags for rack-aware standby assignment: [{}]. Configure \
                 them via 'client.tag.<tagKey>' in your Streams config.",
                missing.join(", ")
            );
            add(MISSING_CLIENT_TAGS, &text);
        }
        statuses
    }

    /// Bumps the endpoint epoch if a member's endpoint, or the tasks that it serves there, have changed.
    fn note_endpoint(&mut self, before: Option<&StreamsMember>, member: &StreamsMember) {
        let endpoint = member.profile.user_endpoint.as_ref();
        let has_moved = before.and_then(|one| one.profile.user_endpoint.as_ref()) != endpoint;
        let has_other_tasks = endpoint.is_some() && has_other_tasks(before, member);
        if std::mem::take(&mut self.memory.has_lost_endpoint) || has_moved || has_other_tasks {
            self.memory.endpoint_epoch = self.memory.endpoint_epoch.checked_add(1).unwrap_or(0);
        }
    }

    fn send_endpoints(
        &mut self,
        response: &mut StreamsGroupHeartbeatResponse,
        beat: &StreamsHeartbeat,
        topology: &AppTopology,
        image: &MetadataImage,
        is_new_group: bool,
    ) {
        if self.memory.endpoint_epoch != beat.request.endpoint_information_epoch {
            let all = endpoints::all(&self.group, topology, image, &beat.request.member_id);
            response.partitions_by_user_endpoint = Some(all);
        }
        if is_new_group {
            // As in Kafka, the endpoint epoch starts counting after the first heartbeat.
            self.memory.endpoint_epoch = 0;
        }
        response.endpoint_information_epoch = self.memory.endpoint_epoch;
    }
}

fn answer(
    beat: &StreamsHeartbeat,
    before: Option<&StreamsMember>,
    member: &StreamsMember,
    reported: Option<ReportedTasks>,
) -> StreamsGroupHeartbeatResponse {
    let request = &beat.request;
    // A client that reports other tasks than it was assigned may have missed a response, so send the assignment again. Kafka does
    // not.
    let assigned = member.progress.assigned.iter().map(|(task, held)| (task.clone(), held.role));
    let is_behind = reported.is_some_and(|reported| !assigned.eq(reported));
    let is_told = request.member_epoch == 0 || is_behind || has_other_tasks(before, member);
    let entry =
        |subtopology_id, partitions| TaskIds { subtopology_id, partitions, ..Default::default() };
    let lists = is_told.then(|| task::lists(&member.progress.roles(), entry).map(Some));
    let [active_tasks, standby_tasks, warmup_tasks] = lists.unwrap_or_default();
    StreamsGroupHeartbeatResponse {
        member_id: member.member_id.clone(),
        member_epoch: member.progress.epoch,
        heartbeat_interval_ms: beat.options.heartbeat_interval_ms,
        task_offset_interval_ms: beat.options.task_offset_interval_ms,
        acceptable_recovery_lag: beat.options.acceptable_recovery_lag,
        active_tasks,
        standby_tasks,
        warmup_tasks,
        ..Default::default()
    }
}

fn has_other_tasks(before: Option<&StreamsMember>, member: &StreamsMember) -> bool {
    let assigned = &member.progress.assigned;
    before.map_or(!assigned.is_empty(), |before| {
        !std::ptr::eq(before, member) && before.progress.assigned != *assigned
    })
}

/// The member, updated with the fields of the request. A field that the request leaves out has not changed, except that a join
/// without an endpoint clears it.
fn updated(
    old: Option<&StreamsGroupMemberMetadataValue>,
    beat: &StreamsHeartbeat,
) -> StreamsGroupMemberMetadataValue {
    let request = &beat.request;
    let blank = || StreamsGroupMemberMetadataValue {
        instance_id: None,
        rack_id: None,
        ..Default::default()
    };
    let mut new = old.cloned().unwrap_or_else(blank);
    new.instance_id = request.instance_id.clone().or(new.instance_id);
    new.rack_id = request.rack_id.clone().or(new.rack_id);
    new.process_id = request.process_id.clone().unwrap_or(new.process_id);
    new.topology_epoch = request.topology.as_ref().map_or(new.topology_epoch, |t| t.epoch);
    new.client_id = beat.client.client_id.clone();
    new.client_host = beat.client.client_host.clone();
    if request.rebalance_timeout_ms != -1 {
        new.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if request.user_endpoint.is_some() || request.member_epoch == 0 {
        new.user_endpoint = request.user_endpoint.as_ref().map(|endpoint| Endpoint {
            host: endpoint.host.clone(),
            port: endpoint.port,
            ..Default::default()
        });
    }
    if let Some(asked) = &request.client_tags {
        let asked: BTreeMap<&Str, &Str> =
            asked.iter().map(|tag| (&tag.key, &tag.value)).collect_map();
        if asked != tags(&new) {
            let tag = |(key, value): (&Str, &Str)| KeyValue {
                key: key.clone(),
                value: value.clone(),
                ..Default::default()
            };
            new.client_tags = asked.into_iter().map(tag).collect();
        }
    }
    new
}

fn tags(profile: &StreamsGroupMemberMetadataValue) -> BTreeMap<&Str, &Str> {
    profile.client_tags.iter().map(|tag| (&tag.key, &tag.value)).collect_map()
}
