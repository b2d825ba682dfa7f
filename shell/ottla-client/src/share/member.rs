//! Membership in a share group. A task sends the heartbeats. Share groups have no revocation step, so a new assignment takes effect
//! at once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::messages::ShareGroupHeartbeatRequest;
use ottla_protocol::private_fields::FromBeginning;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_trees::CollectTree;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::ShareConsumerOptions;
use super::record::SharePartitionId;
use crate::client::{Client, CoordinatorKind, Lane, Target};
use crate::error::{Error, Result};

pub(super) struct ShareMembership<E: Env> {
    member: Arc<BeatingMember<E>>,
    heartbeats: Task,
}

/// The part that the consumer shares with the task.
struct BeatingMember<E: Env> {
    client: Client<E>,
    lane: Lane,
    options: ShareConsumerOptions,
    member_id: Str,
    standing: Mutex<MemberStanding>,
    beat_now: Notify,
    changed: Notify,
}

struct MemberStanding {
    topics: BTreeSet<Str>,
    /// The member epoch. It is 0 while the member is not in the group.
    epoch: i32,
    coordinator: Option<i32>,
    assigned: Arc<BTreeSet<SharePartitionId>>,
    failure: Option<Error>,
    active_at: MonoTime,
}

const LEAVE: i32 = -1;

impl<E: Env> ShareMembership<E> {
    pub(super) fn new(client: Client<E>, options: &ShareConsumerOptions) -> Self {
        let env = client.env().clone();
        let mut id = [0; 16];
        env.fill_random(&mut id);
        let member = Arc::new(BeatingMember {
            lane: client.new_lane(),
            client,
            options: options.clone(),
            member_id: Str::from(Uuid::from_random(id).to_string()),
            standing: Mutex::new(MemberStanding {
                topics: BTreeSet::new(),
                epoch: 0,
                coordinator: None,
                assigned: Arc::default(),
                failure: None,
                active_at: env.now(),
            }),
            beat_now: Notify::new(),
            changed: Notify::new(),
        });
        ShareMembership { heartbeats: env.spawn("share-heartbeats", member.clone().run()), member }
    }

    pub(super) fn member_id(&self) -> &Str {
        &self.member.member_id
    }

    pub(super) fn subscribe(&self, topics: BTreeSet<Str>) {
        self.member.standing.lock().topics = topics;
        self.note_activity();
        self.member.beat_now.notify_one();
    }

    /// The subscribed topics, and the assigned partitions.
    pub(super) fn assignment(&self) -> (Vec<Str>, Arc<BTreeSet<SharePartitionId>>) {
        let standing = self.member.standing.lock();
        let assigned =
            if standing.topics.is_empty() { Arc::default() } else { standing.assigned.clone() };
        (standing.topics.iter().cloned().collect(), assigned)
    }

    pub(super) fn take_failure(&self) -> Option<Error> {
        self.member.standing.lock().failure.take()
    }

    /// Completes when there is a new assignment or a failure.
    pub(super) async fn changed(&self) {
        self.member.changed.notified().await;
    }

    pub(super) fn note_activity(&self) {
        let now = self.member.client.env().now();
        let before = std::mem::replace(&mut self.member.standing.lock().active_at, now);
        if now.since(before) > self.member.options.idle_max {
            self.member.beat_now.notify_one();
        }
    }

    pub(super) async fn leave(&self) {
        self.heartbeats.abort();
        self.member.leave().await;
    }
}

impl<E: Env> Drop for ShareMembership<E> {
    fn drop(&mut self) {
        self.heartbeats.abort();
        self.member.client.close_lane(self.member.lane);
    }
}

impl<E: Env> BeatingMember<E> {
    async fn run(self: Arc<Self>) {
        let env = self.client.env();
        let options = self.client.options();
        let mut pause = options.retry_backoff;
        // Measure from the first failure, because the time since the last success would include a pause of this process.
        let mut failing_since = None;
        // The topics that the coordinator knows. A heartbeat with topics also makes it repeat the assignment.
        let mut told = None;
        loop {
            let Some(topics) = self.wanted_topics() else {
                self.leave().await;
                self.beat_now.notified().await;
                (told, pause, failing_since) = (None, options.retry_backoff, None);
                continue;
            };
            let news = (told.take().as_ref() != Some(&topics)).then(|| topics.clone());
            let wait = match self.beat(news).await {
                Ok(interval) => {
                    (told, failing_since) = (Some(topics), None);
                    // Apache Kafka assigns nothing in its first responses to a new group, and its heartbeat interval is long. So
                    // heartbeat sooner while there is no assignment.
                    let is_waiting = self.standing.lock().assigned.is_empty();
                    pause = if is_waiting { pause.min(interval) } else { options.retry_backoff };
                    if is_waiting { pause } else { interval }
                }
                Err(error) => {
                    let since = *failing_since.get_or_insert_with(|| env.now());
                    if !self.recover(&error) || env.now().since(since) >= options.api_timeout {
                        failing_since = None;
                        self.standing.lock().failure = Some(error);
                        self.changed.notify_one();
                    }
                    pause = pause.min(options.retry_backoff_max);
                    pause
                }
            };
            pause *= 2;
            let _ = env.timeout(wait, self.beat_now.notified()).await;
        }
    }

    /// The topics to subscribe to. `None` if the member has no reason to be in the group.
    fn wanted_topics(&self) -> Option<Vec<Str>> {
        let standing = self.standing.lock();
        let is_active = self.client.env().now().since(standing.active_at) <= self.options.idle_max;
        (is_active && !standing.topics.is_empty())
            .then(|| standing.topics.iter().cloned().collect())
    }

    /// Sends one heartbeat, and returns the time until the next.
    async fn beat(&self, topics: Option<Vec<Str>>) -> Result<Duration> {
        let group = &self.options.group;
        let known = self.standing.lock().coordinator;
        let coordinator = match known {
            Some(coordinator) => coordinator,
            None => self.client.coordinator(CoordinatorKind::Group, group).await?,
        };
        self.standing.lock().coordinator = Some(coordinator);
        let epoch = self.standing.lock().epoch;
        let request = ShareGroupHeartbeatRequest {
            rack_id: self.options.rack.clone().filter(|_| topics.is_some()),
            subscribed_topic_names: topics,
            unknown_tagged_fields: Vec::from_iter(
                self.options.starts_at_beginning.then(FromBeginning::field),
            ),
            ..self.request(epoch)
        };
        let target = Target::Broker(coordinator);
        let answer = self.client.call(target, self.lane, &request, Duration::ZERO).await?;
        let message = match ErrorCode::from_code_or_unknown(answer.error_code) {
            ErrorCode::UnsupportedVersion => Some("the cluster's share.version is 0"),
            _ => answer.error_message.as_deref(),
        };
        Error::check(
            answer.error_code,
            || format!("be a member of share group \"{group}\""),
            message,
        )?;
        let mut standing = self.standing.lock();
        (standing.epoch, standing.failure) = (answer.member_epoch, None);
        if let Some(assignment) = answer.assignment {
            let topics = assignment.topic_partitions.iter();
            let partitions =
                topics.flat_map(|one| one.partitions.iter().map(|index| (one.topic_id, *index)));
            standing.assigned = Arc::new(partitions.collect_set());
            self.changed.notify_one();
        }
        Ok(Duration::from_millis(u64::try_from(answer.heartbeat_interval_ms).unwrap_or(0).max(1)))
    }

    /// Prepares the next attempt. Returns whether it may succeed without a person's help.
    fn recover(&self, error: &Error) -> bool {
        let mut standing = self.standing.lock();
        standing.coordinator = None;
        let is_removed = matches!(
            error.code(),
            Some(
                ErrorCode::UnknownMemberId
                    | ErrorCode::FencedMemberEpoch
                    | ErrorCode::GroupIdNotFound
            )
        );
        if is_removed && standing.epoch != 0 {
            // Locks do not depend on membership, so the records at hand stay valid.
            (standing.epoch, standing.assigned) = (0, Arc::default());
            return true;
        }
        error.is_retriable()
    }

    async fn leave(&self) {
        let coordinator = {
            let mut standing = self.standing.lock();
            (standing.epoch, standing.assigned) = (0, Arc::default());
            standing.coordinator
        };
        let Some(coordinator) = coordinator else { return };
        let target = Target::Broker(coordinator);
        let request = self.request(LEAVE);
        let answer = self.client.call(target, self.lane, &request, Duration::ZERO).await;
        let has_moved = |code| ErrorCode::from_code_or_unknown(code).is_retriable();
        if answer.map_or(true, |answer| has_moved(answer.error_code))
            && let Ok(found) =
                self.client.coordinator(CoordinatorKind::Group, &self.options.group).await
        {
            // If the request to leave fails, the member's session simply expires.
            let _ =
                self.client.call(Target::Broker(found), self.lane, &request, Duration::ZERO).await;
        }
        // Forget the coordinator only now: if `close` cancels this call, it needs the coordinator to send the request again.
        self.standing.lock().coordinator = None;
    }

    fn request(&self, member_epoch: i32) -> ShareGroupHeartbeatRequest {
        let group_id = self.options.group.clone();
        let member_id = self.member_id.clone();
        ShareGroupHeartbeatRequest { group_id, member_id, member_epoch, ..Default::default() }
    }
}
