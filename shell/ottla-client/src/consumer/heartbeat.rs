//! Sends a member's heartbeats to the coordinator and keeps the result for the consumer.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::messages::HeartbeatRequest;
use ottla_protocol::{ErrorCode, Str};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::client::{Client, Lane, Target};
use crate::offsets::Committer;

/// Status of a membership according to the last heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum HeartbeatStatus {
    /// The member belongs to the current generation.
    #[default]
    Steady,
    /// The group rebalances: join again and report the owned partitions.
    Rebalance,
    /// The coordinator has moved or does not answer: find it and join again.
    Moved,
    /// The coordinator does not know the member or its generation: join as a new member, without partitions.
    Lost,
    /// Another process took over this static member id.
    Fenced,
    /// The application did not poll for too long.
    Idle,
}

/// The running heartbeats of one generation.
pub(super) struct Heartbeat {
    task: Task,
    state: Arc<HeartbeatState>,
}

pub(super) struct HeartbeatState {
    status: Mutex<HeartbeatStatus>,
    polled: Mutex<MonoTime>,
    wake: Arc<Notify>,
}

/// Settings of the heartbeats.
pub(super) struct HeartbeatOptions {
    pub(super) group: Str,
    pub(super) member: Committer,
    pub(super) coordinator: i32,
    pub(super) interval: Duration,
    /// A member whose application does not poll for this long counts as stuck.
    pub(super) idle_max: Duration,
    /// The subscribed topics of which the member has no partition.
    pub(super) unread_topics: Vec<Str>,
}

impl Heartbeat {
    /// Starts sending heartbeats. `wake` is notified when the status changes.
    pub(super) fn start<E: Env>(
        client: &Client<E>,
        lane: Lane,
        options: HeartbeatOptions,
        wake: Arc<Notify>,
    ) -> Heartbeat {
        let now = client.env().now();
        let status = Mutex::new(HeartbeatStatus::Steady);
        let state = Arc::new(HeartbeatState { status, polled: Mutex::new(now), wake });
        let task = run(client.clone(), lane, options, state.clone());
        Heartbeat { task: client.env().spawn("heartbeat", task), state }
    }

    /// Records that the application polled.
    pub(super) fn polled(&self, now: MonoTime) {
        *self.state.polled.lock() = now;
    }

    pub(super) fn status(&self) -> HeartbeatStatus {
        *self.state.status.lock()
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Sends heartbeats until the consumer must react to a response.
async fn run<E: Env>(
    client: Client<E>,
    lane: Lane,
    options: HeartbeatOptions,
    state: Arc<HeartbeatState>,
) {
    let request = HeartbeatRequest {
        group_id: options.group.clone(),
        generation_id: options.member.generation,
        member_id: options.member.member_id.clone(),
        group_instance_id: options.member.instance_id.clone(),
        ..HeartbeatRequest::default()
    };
    loop {
        client.env().sleep(options.interval).await;
        let idle = client.env().now().since(*state.polled.lock());
        let status = if idle > options.idle_max {
            HeartbeatStatus::Idle
        } else {
            let target = Target::Broker(options.coordinator);
            match client.call(target, lane, &request, Duration::ZERO).await {
                Ok(answer) => status_of(ErrorCode::from_code_or_unknown(answer.error_code)),
                Err(_) => HeartbeatStatus::Moved,
            }
        };
        if status != HeartbeatStatus::Steady {
            *state.status.lock() = status;
            state.wake.notify_one();
            return;
        }
        if refresh_unread_topics(&client, lane, &options).await {
            state.wake.notify_one();
        }
    }
}

/// Renews the metadata of the unread topics that are missing, or whose metadata is too old. No fetch does that for them, so the member
/// would never notice that such a topic has been created. Returns whether an answer has arrived.
///
/// It asks the coordinator, because another broker that hangs would hold up the heartbeats. It leaves out the topics that the member
/// may not describe, because the broker logs each denial.
async fn refresh_unread_topics<E: Env>(
    client: &Client<E>,
    lane: Lane,
    options: &HeartbeatOptions,
) -> bool {
    let is_denied = |name: &Str| {
        let code = client.cluster().topics.get(name).map(|topic| topic.error_code);
        code == Some(ErrorCode::TopicAuthorizationFailed.code())
    };
    let topics =
        Vec::from_iter(options.unread_topics.iter().filter(|one| !is_denied(one)).cloned());
    let route = (Target::Broker(options.coordinator), lane);
    client.fresh(&topics).is_none()
        && client.request_metadata_from(route, Some(&topics), false).await.is_ok()
}

fn status_of(code: ErrorCode) -> HeartbeatStatus {
    match code {
        ErrorCode::None => HeartbeatStatus::Steady,
        ErrorCode::RebalanceInProgress => HeartbeatStatus::Rebalance,
        ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => HeartbeatStatus::Lost,
        ErrorCode::FencedInstanceId => HeartbeatStatus::Fenced,
        // Wrong coordinator, still loading or unavailable: find the coordinator again.
        _ => HeartbeatStatus::Moved,
    }
}
