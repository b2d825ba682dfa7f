//! Membership in a group by the classic protocol: join, get an assignment, leave.
//!
//! It reports which partitions are assigned; the consumer handles positions and fetches. Only one call runs at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::join_group_response::JoinGroupResponseMember;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;
use tokio::sync::Notify;

use super::ConsumerOptions;
use super::heartbeat::{Heartbeat, HeartbeatOptions, HeartbeatStatus};
use crate::assignor::{Assignor, Member, protocol};
use crate::backoff::Backoff;
use crate::client::{Client, CoordinatorKind, Lane, Target};
use crate::error::{Error, Result};
use crate::offsets::Committer;
use crate::topic_partition::TopicPartition;

/// A member of a group, or a consumer that wants to join.
pub(super) struct Membership<E: Env> {
    client: Client<E>,
    group: Str,
    lane: Lane,
    topics: Vec<Str>,
    committer: Committer,
    /// Partitions that are read at present, as reported to the group.
    owned: BTreeSet<TopicPartition>,
    /// Generation in which `owned` was assigned. The committer's generation is newer between the responses to a join and to the
    /// following sync.
    owned_since: i32,
    heartbeat: Option<Heartbeat>,
    /// The consumer has applied the assignment of the last join. It may be false because a poll was cancelled before that.
    is_taken: bool,
    wake: Arc<Notify>,
    /// Number of partitions of the subscribed topics at the time of the assignment, to notice changes.
    counts: BTreeMap<Str, i32>,
}

/// The step that a poll must take for the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MembershipStep {
    /// Continue reading.
    None,
    /// Join the group: with the owned partitions if `keep` is set, otherwise without any.
    Join { keep: bool },
}

/// Result of a join.
pub(super) struct Joined {
    pub(super) assigned: BTreeSet<TopicPartition>,
    /// Some owned partitions must be given up. Join again afterwards.
    pub(super) must_rejoin: bool,
}

impl<E: Env> Membership<E> {
    pub(super) fn new(
        client: Client<E>,
        options: &ConsumerOptions,
        group: Str,
        topics: Vec<Str>,
        wake: Arc<Notify>,
    ) -> Self {
        let instance_id = options.group_instance_id.clone();
        Membership {
            lane: client.new_lane(),
            client,
            group,
            topics,
            committer: Committer { instance_id, ..Committer::default() },
            owned: BTreeSet::new(),
            owned_since: -1,
            heartbeat: None,
            is_taken: false,
            wake,
            counts: BTreeMap::new(),
        }
    }

    pub(super) fn lane(&self) -> Lane {
        self.lane
    }

    /// The member and its generation, for commits.
    pub(super) fn committer(&self) -> &Committer {
        &self.committer
    }

    /// Generation in which partitions were last assigned; -1 if there is none.
    pub(super) fn owned_since(&self) -> i32 {
        self.owned_since
    }

    /// Decides the next step by the status of the membership.
    ///
    /// # Errors
    /// If another process took over this static member id.
    pub(super) fn step(&mut self) -> Result<MembershipStep> {
        let Some(heartbeat) = self.heartbeat.as_ref().filter(|_| self.is_taken) else {
            return Ok(MembershipStep::Join { keep: true });
        };
        heartbeat.polled(self.client.env().now());
        Ok(match heartbeat.status() {
            HeartbeatStatus::Steady if self.topics_changed() => MembershipStep::Join { keep: true },
            HeartbeatStatus::Steady => MembershipStep::None,
            HeartbeatStatus::Rebalance | HeartbeatStatus::Moved => {
                MembershipStep::Join { keep: true }
            }
            HeartbeatStatus::Lost | HeartbeatStatus::Idle => MembershipStep::Join { keep: false },
            HeartbeatStatus::Fenced => {
                let doing = format!("stay in group \"{}\"", self.group);
                return Err(Error::Answer {
                    code: ErrorCode::FencedInstanceId,
                    doing,
                    message: None,
                });
            }
        })
    }

    /// Forgets a lost membership: nothing is owned, and the next join is that of a new member.
    pub(super) fn forget(&mut self) {
        self.heartbeat = None;
        self.owned.clear();
        self.owned_since = -1;
        self.committer.generation = -1;
        self.committer.member_id = Str::default();
    }

    /// Joins the group and gets an assignment. Waits for the other members, within the rebalance timeout.
    ///
    /// # Errors
    /// Errors that a retry does not solve, and the last error if the time limit passes.
    pub(super) async fn join(&mut self, options: &ConsumerOptions) -> Result<Joined> {
        self.heartbeat = None;
        let client = self.client.clone();
        let limit = client.options().api_timeout + options.rebalance_timeout;
        let mut backoff = Backoff::new(client.env(), client.options(), limit);
        loop {
            match self.join_once(options).await {
                Ok(joined) => return Ok(joined),
                Err(error) => match error.code() {
                    // The coordinator has assigned a member id, or the group rebalances again: join at once.
                    Some(ErrorCode::MemberIdRequired | ErrorCode::RebalanceInProgress) => {}
                    Some(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) => {
                        self.forget()
                    }
                    _ => backoff.wait(error).await?,
                },
            }
        }
    }

    async fn join_once(&mut self, options: &ConsumerOptions) -> Result<Joined> {
        let coordinator = self.client.coordinator(CoordinatorKind::Group, &self.group).await?;
        let cluster = self.client.metadata(Some(&self.topics)).await?;
        let counts = self.topics.iter().filter_map(|name| {
            let topic = cluster.topic(name)?;
            Some((name.clone(), i32::try_from(topic.partitions.len()).ok()?))
        });
        self.counts = counts.collect_map();
        let response = self.send_join(options, coordinator).await?;
        self.committer.member_id = response.member_id.clone();
        self.check(response.error_code, "join")?;
        self.committer.generation = response.generation_id;
        let name = response.protocol_name.clone().unwrap_or_default();
        let Some(assignor) = Assignor::from_name(&name) else {
            let text = format!(
                "group \"{}\" uses the assignor \"{name}\", which this client does not support",
                self.group
            );
            return Err(Error::Invalid(text));
        };
        let is_leader = response.leader == response.member_id && !response.skip_assignment;
        let assignments =
            if is_leader { self.assign(assignor, response.members).await? } else { Vec::new() };
        let assigned = self.sync(coordinator, assignor, assignments).await?;
        let must_rejoin = assignor.is_cooperative() && !self.owned.is_subset(&assigned);
        self.owned = assigned.clone();
        self.owned_since = self.committer.generation;
        let heartbeat_options = HeartbeatOptions {
            group: self.group.clone(),
            member: self.committer.clone(),
            coordinator,
            interval: options.heartbeat_interval,
            idle_max: options.rebalance_timeout,
            unread_topics: self.unread_topics(),
        };
        let heartbeat =
            Heartbeat::start(&self.client, self.lane, heartbeat_options, self.wake.clone());
        (self.heartbeat, self.is_taken) = (Some(heartbeat), false);
        Ok(Joined { assigned, must_rejoin })
    }

    /// The consumer has taken over the assignment of the last join.
    pub(super) fn confirm(&mut self) {
        self.is_taken = true;
    }

    /// Gives up all partitions before a join, for assignors that do not let members keep any.
    pub(super) fn release(&mut self) {
        self.owned.clear();
    }

    async fn send_join(
        &self,
        options: &ConsumerOptions,
        coordinator: i32,
    ) -> Result<JoinGroupResponse> {
        let member = Member {
            topics: self.topics.clone(),
            owned: self.owned.iter().cloned().collect(),
            // The newest claim to a partition wins (KIP-792). So this is the generation that assigned the partitions,
            // even if the member has joined a newer one without getting an assignment.
            generation: self.owned_since,
            ..Member::default()
        };
        let metadata = protocol::encode_subscription(&member);
        let milliseconds = |time: Duration| i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
        let protocols = options.assignors.iter().map(|assignor| JoinGroupRequestProtocol {
            name: Str::from(assignor.name()),
            metadata: metadata.clone(),
            ..JoinGroupRequestProtocol::default()
        });
        let request = JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: milliseconds(options.session_timeout),
            rebalance_timeout_ms: milliseconds(options.rebalance_timeout),
            member_id: self.committer.member_id.clone(),
            group_instance_id: self.committer.instance_id.clone(),
            protocol_type: Str::from("consumer"),
            protocols: protocols.collect(),
            ..JoinGroupRequest::default()
        };
        let target = Target::Broker(coordinator);
        self.client.call(target, self.lane, &request, options.rebalance_timeout).await
    }

    /// Assigns the partitions of all members' topics. Only the leader of the group does this.
    async fn assign(
        &self,
        assignor: Assignor,
        members: Vec<JoinGroupResponseMember>,
    ) -> Result<Vec<SyncGroupRequestAssignment>> {
        let mut subscribed = Vec::with_capacity(members.len());
        for member in members {
            let id = member.member_id;
            let decoded = protocol::decode_subscription(
                id.clone(),
                member.group_instance_id,
                member.metadata,
            );
            let undecodable = |error| {
                Error::Invalid(format!("cannot read the subscription of member {id}: {error}"))
            };
            subscribed.push(decoded.map_err(undecodable)?);
        }
        let mut topics: Vec<Str> = subscribed.iter().flat_map(|m| m.topics.clone()).collect();
        topics.sort();
        topics.dedup();
        let cluster = self.client.metadata(Some(&topics)).await?;
        let counts = topics.iter().filter_map(|name| {
            let topic = cluster.topic(name)?;
            Some((name.clone(), i32::try_from(topic.partitions.len()).ok()?))
        });
        let assignment = assignor.assign(&subscribed, &counts.collect_map());
        let assignments = assignment.into_iter().map(|(member_id, partitions)| {
            let assignment = protocol::encode_assignment(&partitions);
            SyncGroupRequestAssignment {
                member_id,
                assignment,
                ..SyncGroupRequestAssignment::default()
            }
        });
        Ok(assignments.collect())
    }

    async fn sync(
        &self,
        coordinator: i32,
        assignor: Assignor,
        assignments: Vec<SyncGroupRequestAssignment>,
    ) -> Result<BTreeSet<TopicPartition>> {
        let request = SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.committer.generation,
            member_id: self.committer.member_id.clone(),
            group_instance_id: self.committer.instance_id.clone(),
            protocol_type: Some(Str::from("consumer")),
            protocol_name: Some(Str::from(assignor.name())),
            assignments,
            ..SyncGroupRequest::default()
        };
        let target = Target::Broker(coordinator);
        let patience = self.client.options().request_timeout;
        let response = self.client.call(target, self.lane, &request, patience).await?;
        self.check(response.error_code, "get an assignment in")?;
        let assigned = protocol::decode_assignment(response.assignment);
        let undecodable = |error| Error::Invalid(format!("cannot read the assignment: {error}"));
        Ok(assigned.map_err(undecodable)?.collect_set())
    }

    /// Leaves the group, so that the other members need not wait for the session to expire. A static member does not
    /// leave: it will come back.
    pub(super) async fn leave(&mut self) {
        self.heartbeat = None;
        if self.committer.member_id.is_empty() || self.committer.instance_id.is_some() {
            return;
        }
        let Ok(coordinator) = self.client.coordinator(CoordinatorKind::Group, &self.group).await
        else {
            return;
        };
        let target = Target::Broker(coordinator);
        let Ok(version) = self.client.version::<LeaveGroupRequest>(target).await else { return };
        let member_id = self.committer.member_id.clone();
        let mut request =
            LeaveGroupRequest { group_id: self.group.clone(), ..LeaveGroupRequest::default() };
        if version >= 3 {
            request.members = vec![MemberIdentity { member_id, ..MemberIdentity::default() }];
        } else {
            request.member_id = member_id;
        }
        // A failure does not matter: the session expires anyway.
        let _ = self.client.call(target, self.lane, &request, Duration::ZERO).await;
        self.forget();
    }

    fn unread_topics(&self) -> Vec<Str> {
        let read = self.owned.iter().map(|partition| &partition.topic).collect_set();
        self.topics.iter().filter(|topic| !read.contains(topic)).cloned().collect()
    }

    /// Whether a subscribed topic was created, deleted or extended since the assignment, by the known metadata.
    fn topics_changed(&self) -> bool {
        let cluster = self.client.cluster();
        self.topics.iter().any(|name| {
            let now = cluster.topic(name).map_or(0, |topic| topic.partitions.len());
            let then = self.counts.get(name).copied().unwrap_or(0);
            i32::try_from(now) != Ok(then)
        })
    }

    fn check(&self, code: i16, what: &str) -> Result<()> {
        Error::check(code, || format!("{what} group \"{}\"", self.group), None)
    }
}

impl<E: Env> Drop for Membership<E> {
    fn drop(&mut self) {
        self.heartbeat = None;
        self.client.close_lane(self.lane);
    }
}
