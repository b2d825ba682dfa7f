//! Membership in a group whose coordinator assigns the partitions (KIP-848).
//!
//! A task sends heartbeats. They report what the consumer reads, and return what it is to read. The consumer takes over
//! a new assignment in its next poll: it commits, stops reading what it gives up, and confirms that with the next
//! heartbeat. Only then does another member get those partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::{Str, Uuid};
use ottla_trees::CollectTree;
use tokio::sync::Notify;

use super::ConsumerOptions;
use crate::client::{Client, CoordinatorKind, Lane, Target};
use crate::error::Error;
use crate::offsets::Committer;
use crate::topic_partition::TopicPartition;

mod beats;
mod state;

use state::{PartitionsById, SharedMember};

/// Pause before the metadata of an unknown topic is requested again.
const UNKNOWN_TOPIC_PAUSE: Duration = Duration::from_millis(500);

/// The topics that a member wants to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum WantedTopics {
    Named(Vec<Str>),
    /// All topics whose whole name matches this regular expression, in RE2's syntax.
    Matching(Str),
}

/// How a member presents itself to the coordinator.
pub(super) struct MemberProfile {
    pub(super) group: Str,
    pub(super) instance_id: Option<Str>,
    rack: Option<Str>,
    /// Time in which the member must give up partitions. Also the longest time allowed between polls.
    rebalance_timeout: Duration,
    assignor: Option<Str>,
}

/// Something that the next poll must react to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum MemberEvent {
    /// There is a new assignment.
    Assigned,
    /// The member was removed from the group. Others may read its partitions already.
    Lost,
    /// The coordinator does not accept the member.
    Refused(Error),
}

/// An assignment that the consumer takes over.
pub(super) struct TakenAssignment {
    /// The assigned partitions, without those of topics that the brokers do not know.
    owned: PartitionsById,
    number: u64,
}

/// A member of a group of KIP-848.
pub(super) struct CoordinatedMembership<E: Env> {
    client: Client<E>,
    lane: Lane,
    profile: Arc<MemberProfile>,
    state: Arc<SharedMember>,
    heartbeats: Task,
    /// Epoch of the assignment that was last taken over; -1 if there was none.
    owned_since: i32,
    /// When to request unknown topics of the assignment again.
    incomplete_until: Option<MonoTime>,
}

impl<E: Env> CoordinatedMembership<E> {
    /// Joins the group in the background. `wake` is notified when a poll has something to do.
    pub(super) fn join(
        client: Client<E>,
        options: &ConsumerOptions,
        (group, assignor): (Str, Option<Str>),
        topics: WantedTopics,
        wake: Arc<Notify>,
    ) -> Self {
        let mut id = [0; 16];
        client.env().fill_random(&mut id);
        let member_id = Str::from(Uuid::from_random(id).to_string());
        let profile = Arc::new(MemberProfile {
            group,
            instance_id: options.group_instance_id.clone(),
            rack: Some(options.rack.clone()).filter(|rack| !rack.is_empty()),
            rebalance_timeout: options.rebalance_timeout,
            assignor,
        });
        let state = Arc::new(SharedMember::new(member_id, topics, client.env().now(), wake));
        let lane = client.new_lane();
        let task = beats::run(client.clone(), lane, profile.clone(), state.clone());
        let heartbeats = client.env().spawn("group-heartbeats", task);
        let owned_since = -1;
        let incomplete_until = None;
        CoordinatedMembership {
            client,
            lane,
            profile,
            state,
            heartbeats,
            owned_since,
            incomplete_until,
        }
    }

    pub(super) fn lane(&self) -> Lane {
        self.lane
    }

    pub(super) fn owned_since(&self) -> i32 {
        self.owned_since
    }

    /// The member with its current epoch, for commits.
    pub(super) fn committer(&self) -> Committer {
        let (member_id, generation) = self.state.identity();
        Committer { generation, member_id, instance_id: self.profile.instance_id.clone() }
    }

    /// Replaces the subscription.
    pub(super) fn subscribe(&self, topics: WantedTopics) {
        self.state.subscribe(topics);
    }

    /// Records that the application polls, and returns what it must react to.
    pub(super) fn poll(&mut self) -> Option<MemberEvent> {
        let now = self.client.env().now();
        let event = self.state.poll(now);
        let is_due = self.incomplete_until.is_some_and(|at| at <= now);
        event.or_else(|| is_due.then_some(MemberEvent::Assigned))
    }

    /// The time at which the next poll has work to do, even if no event happens before.
    pub(super) fn next_step(&self) -> Option<MonoTime> {
        self.incomplete_until
    }

    /// Joins again, without partitions.
    pub(super) fn rejoin(&mut self) {
        self.incomplete_until = None;
        self.state.rejoin();
    }

    /// Sends the next heartbeat at once: its response carries the current epoch.
    pub(super) fn refresh(&self) {
        self.state.beat_now();
    }

    /// The assigned partitions by the names of their topics. Leaves out topics that the brokers do not know yet, or no
    /// longer; the next polls look for them again.
    pub(super) async fn assignment(&mut self) -> (BTreeSet<TopicPartition>, TakenAssignment) {
        let (target, number) = self.state.target();
        let mut names = self.names(&target);
        let unknown: Vec<Uuid> =
            target.keys().filter(|id| !names.contains_key(id)).copied().collect();
        if !unknown.is_empty() {
            // After a failure the topics stay unknown until a later poll.
            let _ = self.client.request_metadata_by_id(&unknown).await;
            names = self.names(&target);
        }
        let is_incomplete = names.len() < target.len();
        self.incomplete_until =
            is_incomplete.then(|| self.client.env().now() + UNKNOWN_TOPIC_PAUSE);
        let mut known = PartitionsById::new();
        let mut partitions = BTreeSet::new();
        for (id, name) in names {
            let of_topic = &target[&id];
            partitions.extend(of_topic.iter().map(|at| TopicPartition::new(name.clone(), *at)));
            known.insert(id, of_topic.clone());
        }
        (partitions, TakenAssignment { owned: known, number })
    }

    fn names(&self, target: &PartitionsById) -> BTreeMap<Uuid, Str> {
        let cluster = self.client.cluster();
        let topics = cluster.topics.values().filter(|topic| target.contains_key(&topic.id));
        topics.map(|topic| (topic.id, topic.name.clone())).collect_map()
    }

    /// Reports that the consumer reads exactly the partitions of this assignment.
    pub(super) fn confirm(&mut self, taken: TakenAssignment) {
        self.owned_since = self.state.confirm(taken.owned, taken.number);
    }

    /// Leaves the group, so that the others need not wait for the session to expire. A static member keeps its partitions
    /// until then, because it may come back.
    pub(super) async fn leave(&mut self) {
        self.heartbeats.abort();
        let coordinator = self.client.coordinator(CoordinatorKind::Group, &self.profile.group);
        let Ok(coordinator) = coordinator.await else { return };
        let request = beats::farewell(&self.profile, &self.state);
        let target = Target::Broker(coordinator);
        // A failure does not matter: the session expires anyway.
        let _ = self.client.call(target, self.lane, &request, Duration::ZERO).await;
    }
}

impl<E: Env> Drop for CoordinatedMembership<E> {
    fn drop(&mut self) {
        self.heartbeats.abort();
        self.client.close_lane(self.lane);
    }
}
