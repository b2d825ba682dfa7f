//! The parts that ShareFetch and ShareAcknowledge have in common: the first checks, acknowledgements, and the leaders that a
//! response names.
//!
//! A *queue* is what Kafka calls a share-partition: the delivery state of one partition for one share group.

use std::collections::BTreeSet;
use std::sync::Arc;

use indexmap::IndexMap;
use ottla_env::{Env, MonoTime};
use ottla_protocol::acl::AclResourceType;
use ottla_protocol::private_fields::LeaseField;
use ottla_protocol::{ApiKey, ErrorCode, Str, Uuid};
use ottla_queue::{
    AckRange, LockHolder, QueueRefusal, SessionPartition, ShareSessionContext, ShareSessionKey,
};
use ottla_replica_manager::HostedPartition;

use super::access::RequestAccess;
use super::context::RequestContext;
use super::named_topic::NamedTopic;
use super::nodes::{self, NodeAddress};
use crate::drivers::queues::PendingAck;
use crate::node::Node;

/// The length of a UUID as text.
const MEMBER_ID_CHARS_MAX: usize = 36;

/// The leader id and epoch in a response that names no leader. Kafka sends 0 and 0, which franz-go misreads as a move to broker 0.
pub(super) const NO_LEADER: (i32, i32) = (-1, -1);

const NOT_LOADED: QueueRefusal = QueueRefusal::new(
    ErrorCode::UnknownTopicOrPartition,
    "The group has not fetched the partition from this leader.",
);

/// The acknowledgements of a request. If a partition is named twice, its acknowledgements are concatenated.
pub(super) type AcksByPartition = IndexMap<SessionPartition, Vec<AckRange>>;

/// A request of a member that may read its group.
pub(super) struct ShareCall<'a, E: Env> {
    pub(super) node: &'a Node<E>,
    pub(super) context: &'a RequestContext,
    pub(super) key: ShareSessionKey,
    access: Option<Box<RequestAccess>>,
}

impl<'a, E: Env> ShareCall<'a, E> {
    pub(super) fn begin(
        node: &'a Node<E>,
        context: &'a RequestContext,
        api: ApiKey,
        (group, member): (Option<Str>, Option<Str>),
    ) -> Result<Self, ErrorCode> {
        if !node.metadata.image().features.has_share_groups() {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let group = group.ok_or(ErrorCode::InvalidRequest)?;
        let access = RequestAccess::of(node, context, api);
        if let Some(access) = &access {
            access.check(AclResourceType::Group, &group)?;
        }
        let is_valid = |id: &Str| (1..=MEMBER_ID_CHARS_MAX).contains(&id.chars().count());
        let member = member.filter(is_valid).ok_or(ErrorCode::InvalidRequest)?;
        Ok(Self { node, context, key: ShareSessionKey { group, member }, access })
    }

    /// A partition on this node that the client may read. Checked for each request, because a session outlives changes
    /// of the ACLs.
    pub(super) fn partition(
        &self,
        (topic_id, index): SessionPartition,
    ) -> Result<Arc<HostedPartition<E>>, QueueRefusal> {
        let topic = NamedTopic::Id(topic_id);
        if let Some(access) = &self.access {
            access.check_topic(topic)?;
        }
        Ok(topic.partition(self.node, index)?)
    }

    /// Admits a request that uses a lease instead of a share session, as HTTP consumers do. The request may lock records until
    /// `deadline`.
    pub(super) fn lease(
        &self,
        lease: LeaseField,
        mut partitions: Vec<SessionPartition>,
        deadline: MonoTime,
    ) -> Result<ShareSessionContext, ErrorCode> {
        let mut seen = BTreeSet::new();
        partitions.retain(|partition| seen.insert(*partition));
        self.node.queues.lease(&self.key.group, deadline)?;
        let holder = LockHolder(lease.number | LockHolder::LEASED);
        Ok(ShareSessionContext { holder, partitions, is_final: false })
    }

    /// Passes all acknowledgements to their queues, without waiting. They take effect even if the client disconnects at once.
    pub(super) fn acknowledge(
        &self,
        holder: LockHolder,
        acks: AcksByPartition,
        renews: bool,
    ) -> Vec<(SessionPartition, PendingAck)> {
        let begin = |id, ranges: &[AckRange]| {
            AckRange::check(ranges, renews)?;
            let queue = self.node.queues.loaded(&self.key.group, &self.partition(id)?)?;
            Ok(queue.ok_or(NOT_LOADED)?.acknowledge(holder, ranges))
        };
        let refused = |refusal: QueueRefusal| PendingAck::Known(Err(refusal));
        acks.into_iter()
            .map(|(id, ranges)| (id, begin(id, &ranges).unwrap_or_else(refused)))
            .collect()
    }

    /// The id and the epoch of a partition's leader, if `error_code` says that the client knows another. Adds the
    /// leader's address to `addresses`.
    pub(super) fn leader(
        &self,
        (topic_id, index): SessionPartition,
        error_code: i16,
        addresses: &mut Vec<NodeAddress>,
    ) -> Option<(i32, i32)> {
        if error_code != ErrorCode::NotLeaderOrFollower.code() {
            return None;
        }
        let image = self.node.metadata.image();
        let state = image.topics.by_id(topic_id).and_then(|topic| topic.partitions.get(&index));
        let (id, epoch) = state.map_or(NO_LEADER, |state| (state.leader, state.leader_epoch));
        if addresses.iter().all(|known| known.id != id) {
            let broker = image.brokers.get(id);
            addresses.extend(
                broker.and_then(|broker| nodes::address_of(self.node, self.context, broker)),
            );
        }
        Some((id, epoch))
    }
}

/// The code and the message of an outcome.
pub(super) fn error_of(outcome: Result<(), QueueRefusal>) -> (i16, Option<Str>) {
    outcome
        .err()
        .map_or((0, None), |error| (error.code.code(), error.message.map(Str::from_static)))
}

/// Gathers the partitions of each topic, in the order in which the topics first appear.
pub(super) fn by_topic<P>(
    partitions: impl IntoIterator<Item = (SessionPartition, P)>,
) -> impl Iterator<Item = (Uuid, Vec<P>)> {
    let mut topics: IndexMap<Uuid, Vec<P>> = IndexMap::new();
    for ((topic_id, _), partition) in partitions {
        topics.entry(topic_id).or_default().push(partition);
    }
    topics.into_iter()
}
