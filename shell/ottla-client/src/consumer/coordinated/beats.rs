//! Heartbeats of a member, and its reactions to the responses.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::state::{MemberFields, Reported, SharedMember};
use super::{MemberEvent, MemberProfile, WantedTopics};
use crate::client::{Client, CoordinatorKind, Lane, Target};
use crate::error::{Error, Result};

/// The member epochs with which a heartbeat leaves the group: permanently, or temporarily as a static member.
const LEAVE: i32 = -1;
const LEAVE_FOR_A_WHILE: i32 = -2;

/// Time of the next heartbeat, decided by the response to the last one.
#[derive(Debug, PartialEq, Eq)]
enum NextBeat {
    After(Duration),
    /// The coordinator has moved or does not answer: look for it, and try again soon.
    Retry,
}

/// Sends heartbeats until the task is aborted.
pub(super) async fn run<E: Env>(
    client: Client<E>,
    lane: Lane,
    profile: Arc<MemberProfile>,
    state: Arc<SharedMember>,
) {
    let env = client.env();
    let options = client.options();
    let mut coordinator = None;
    let mut pause = options.retry_backoff;
    loop {
        if is_stopped(&state) {
            state.until_due().await;
            continue;
        }
        let (request, reported) = state.with(|fields| next_request(&profile, fields));
        let next = match send(&client, lane, &profile, &mut coordinator, &request).await {
            Ok(answer) => state.with(|fields| react(&profile, fields, reported, answer)),
            Err(error) if error.is_retriable() => NextBeat::Retry,
            // A retry does not solve it, so the application must know.
            Err(error) => {
                state.with(|fields| fields.event = Some(MemberEvent::Refused(explained(error))));
                NextBeat::Retry
            }
        };
        state.wake_poll();
        match next {
            NextBeat::After(interval) => {
                pause = options.retry_backoff;
                tokio::select! {
                    biased;
                    () = state.until_due() => {}
                    () = env.sleep(interval) => {}
                }
            }
            NextBeat::Retry => {
                coordinator = None;
                // The coordinator may have missed a heartbeat, or the response was lost.
                state.with(|fields| fields.reported = None);
                env.sleep(pause).await;
                pause = (pause * 2).min(options.retry_backoff_max);
            }
        }
        let idle = state.with(|fields| env.now().since(fields.polled));
        if idle > profile.rebalance_timeout && !is_stopped(&state) {
            // The application has stopped polling, so leave the group and let other members take over its partitions.
            let _ =
                send(&client, lane, &profile, &mut coordinator, &farewell(&profile, &state)).await;
            state.with(|fields| fields.event = Some(MemberEvent::Lost));
            state.wake_poll();
        }
    }
}

/// Whether the next heartbeat must wait until the application has polled.
fn is_stopped(state: &SharedMember) -> bool {
    state.with(|fields| matches!(fields.event, Some(MemberEvent::Lost | MemberEvent::Refused(_))))
}

async fn send<E: Env>(
    client: &Client<E>,
    lane: Lane,
    profile: &MemberProfile,
    coordinator: &mut Option<i32>,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse> {
    let broker = match *coordinator {
        Some(broker) => broker,
        None => client.coordinator(CoordinatorKind::Group, &profile.group).await?,
    };
    *coordinator = Some(broker);
    client.call(Target::Broker(broker), lane, request, Duration::ZERO).await
}

/// Builds the next heartbeat, and returns it with the state that the coordinator will know afterwards. Fields that the coordinator
/// already knows are left out.
fn next_request(
    profile: &MemberProfile,
    fields: &mut MemberFields,
) -> (ConsumerGroupHeartbeatRequest, Reported) {
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: profile.group.clone(),
        member_id: fields.member_id.clone(),
        member_epoch: fields.epoch,
        instance_id: profile.instance_id.clone(),
        ..Default::default()
    };
    if fields.reported.is_none() {
        let timeout_ms = profile.rebalance_timeout.as_millis();
        request.rebalance_timeout_ms = i32::try_from(timeout_ms).unwrap_or(i32::MAX);
        request.rack_id = profile.rack.clone();
        request.server_assignor = profile.assignor.clone();
    }
    let known = fields.reported.as_ref();
    if known.map(|known| &known.topics) != Some(&fields.topics) {
        // When the subscription changes between topic names and a pattern, an empty value must clear the other kind. This holds if
        // any heartbeat carried that kind, because even an unanswered heartbeat may have arrived.
        match &fields.topics {
            WantedTopics::Named(topics) => {
                fields.sent.names = true;
                request.subscribed_topic_names = Some(topics.clone());
                request.subscribed_topic_regex = fields.sent.pattern.then(Str::default);
            }
            WantedTopics::Matching(pattern) => {
                fields.sent.pattern = true;
                request.subscribed_topic_regex = Some(pattern.clone());
                request.subscribed_topic_names = fields.sent.names.then(Vec::new);
            }
        }
    }
    let known_owned = known.map(|known| (&known.owned, known.confirmed));
    if known_owned != Some((&fields.owned, fields.confirmed)) {
        let topics = fields.owned.iter().map(|(topic_id, partitions)| TopicPartitions {
            topic_id: *topic_id,
            partitions: partitions.clone(),
            ..Default::default()
        });
        request.topic_partitions = Some(topics.collect());
    }
    let topics = fields.topics.clone();
    let owned = fields.owned.clone();
    (request, Reported { topics, owned, confirmed: fields.confirmed })
}

/// The last heartbeat of a member that leaves.
pub(super) fn farewell(
    profile: &MemberProfile,
    state: &SharedMember,
) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: profile.group.clone(),
        member_id: state.identity().0,
        member_epoch: if profile.instance_id.is_some() { LEAVE_FOR_A_WHILE } else { LEAVE },
        instance_id: profile.instance_id.clone(),
        ..Default::default()
    }
}

/// Applies a heartbeat response. `reported` is the state that its request told the coordinator.
fn react(
    profile: &MemberProfile,
    fields: &mut MemberFields,
    reported: Reported,
    answer: ConsumerGroupHeartbeatResponse,
) -> NextBeat {
    match ErrorCode::from_code_or_unknown(answer.error_code) {
        ErrorCode::None => {}
        code if code.is_retriable() => return NextBeat::Retry,
        // Rejoin with epoch 0, but only when the consumer has stopped reading its partitions.
        ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => {
            fields.event = Some(MemberEvent::Lost);
            return NextBeat::Retry;
        }
        ErrorCode::GroupIdNotFound if fields.epoch != 0 => {
            fields.event = Some(MemberEvent::Lost);
            return NextBeat::Retry;
        }
        _ => {
            fields.event = Some(MemberEvent::Refused(refusal(profile, &answer)));
            return NextBeat::Retry;
        }
    }
    fields.epoch = answer.member_epoch;
    if let Some(member_id) = answer.member_id.filter(|id| !id.is_empty()) {
        fields.member_id = member_id;
    }
    fields.reported = Some(reported);
    if let Some(assignment) = answer.assignment {
        let topics = assignment.topic_partitions.into_iter().map(|topic| {
            let mut partitions = topic.partitions;
            partitions.sort_unstable();
            (topic.topic_id, partitions)
        });
        fields.target = topics.collect_map();
        fields.assignment += 1;
        fields.event = Some(MemberEvent::Assigned);
    }
    let interval_ms = u64::try_from(answer.heartbeat_interval_ms).unwrap_or_default().max(1);
    NextBeat::After(Duration::from_millis(interval_ms))
}

fn refusal(profile: &MemberProfile, answer: &ConsumerGroupHeartbeatResponse) -> Error {
    let doing = format!("be a member of group \"{}\"", profile.group);
    let own = match ErrorCode::from_code_or_unknown(answer.error_code) {
        ErrorCode::GroupIdNotFound => Some("the group has another type, or members of another"),
        ErrorCode::UnsupportedVersion => {
            Some("the cluster does not support group.protocol=consumer: use the classic protocol")
        }
        _ => None,
    };
    Error::answer(answer.error_code, doing, own.or(answer.error_message.as_ref().map(Str::as_str)))
}

/// Adds advice to the error if the cluster does not support this protocol.
fn explained(error: Error) -> Error {
    match error {
        Error::Unsupported { api, address, reason } => {
            let reason = format!("{reason}; use the classic protocol");
            Error::Unsupported { api, address, reason }
        }
        error => error,
    }
}

#[cfg(test)]
mod tests;
