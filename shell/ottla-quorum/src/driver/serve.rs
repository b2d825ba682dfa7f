//! Serves Vote, BeginQuorumEpoch and EndQuorumEpoch to other replicas: converts Kafka's messages to the state machine's types and
//! back.

use ottla_env::Env;
use ottla_protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, EndQuorumEpochRequest,
    EndQuorumEpochResponse, VoteRequest, VoteResponse, begin_quorum_epoch_response,
    end_quorum_epoch_response, vote_response,
};
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_raft::message::{BeginQuorumEpoch, EndQuorumEpoch, QuorumRequest, ResponseStatus, Vote};
use ottla_raft::{Endpoint, NodeId, OffsetAndEpoch, ReplicaKey};
use ottla_trees::CollectTree;

use super::RaftDriver;
use super::core::RaftReply;

/// The topic of the metadata log.
pub(super) const TOPIC: &str = ottla_metadata::topic_name::CLUSTER_METADATA;

/// First version of each response that has the leader's endpoint (KIP-853).
pub(super) const ENDPOINTS: i16 = 1;

/// Builds a response about the one partition. It is a macro because each message has types of its own.
macro_rules! answered {
    ($driver:expr, $version:expr, $answer:expr, $message:ident, $response:ident $(, $more:ident: $value:expr)?) => {{
        let (error_code, leader_id, leader_epoch) = status_fields($answer);
        let partition = $message::PartitionData {
            partition_index: 0,
            error_code,
            leader_id,
            leader_epoch,
            $($more: $value,)?
            ..Default::default()
        };
        let node = if $version >= ENDPOINTS { $driver.leader_of($answer) } else { None };
        let node = node.map(|(node_id, host, port)| $message::NodeEndpoint {
            node_id,
            host,
            port,
            ..Default::default()
        });
        $response {
            topics: vec![$message::TopicData {
                topic_name: Str::from_static(TOPIC),
                partitions: vec![partition],
                ..Default::default()
            }],
            node_endpoints: node.into_iter().collect(),
            ..Default::default()
        }
    }};
}

impl<E: Env> RaftDriver<E> {
    pub async fn vote(&self, request: &VoteRequest, version: i16) -> VoteResponse {
        let refused =
            |error: ErrorCode| VoteResponse { error_code: error.code(), ..VoteResponse::default() };
        let topics = request.topics.iter();
        let topics = topics.map(|topic| (&topic.topic_name, topic.partitions.as_slice()));
        let requested =
            match self.requested(request.cluster_id.as_ref(), topics, |one| one.partition_index) {
                Ok(requested) => requested,
                Err(error) => return refused(error),
            };
        let vote = Vote {
            candidate: ReplicaKey::new(
                NodeId(requested.replica_id),
                requested.replica_directory_id,
            ),
            epoch: requested.replica_epoch,
            last: OffsetAndEpoch::new(requested.last_offset, requested.last_offset_epoch),
            voter: voter(request.voter_id, requested.voter_directory_id),
            pre_vote: requested.pre_vote,
        };
        let Some(RaftReply::Vote(reply)) = self.ask(QuorumRequest::Vote(vote)).await else {
            return refused(ErrorCode::BrokerNotAvailable);
        };
        answered!(self, version, &reply.answer, vote_response, VoteResponse, vote_granted: reply.granted)
    }

    pub async fn begin_quorum_epoch(
        &self,
        request: &BeginQuorumEpochRequest,
        version: i16,
    ) -> BeginQuorumEpochResponse {
        let refused = |error: ErrorCode| BeginQuorumEpochResponse {
            error_code: error.code(),
            ..BeginQuorumEpochResponse::default()
        };
        let topics = request.topics.iter();
        let topics = topics.map(|topic| (&topic.topic_name, topic.partitions.as_slice()));
        let requested =
            match self.requested(request.cluster_id.as_ref(), topics, |one| one.partition_index) {
                Ok(requested) => requested,
                Err(error) => return refused(error),
            };
        let endpoints = request.leader_endpoints.iter();
        let begin = BeginQuorumEpoch {
            leader: NodeId(requested.leader_id),
            epoch: requested.leader_epoch,
            endpoints: endpoints.map(|at| endpoint(&at.name, &at.host, at.port)).collect_map(),
            voter: voter(request.voter_id, requested.voter_directory_id),
        };
        let Some(RaftReply::Plain(answer)) = self.ask(QuorumRequest::BeginQuorumEpoch(begin)).await
        else {
            return refused(ErrorCode::BrokerNotAvailable);
        };
        answered!(self, version, &answer, begin_quorum_epoch_response, BeginQuorumEpochResponse)
    }

    pub async fn end_quorum_epoch(
        &self,
        request: &EndQuorumEpochRequest,
        version: i16,
    ) -> EndQuorumEpochResponse {
        let refused = |error: ErrorCode| EndQuorumEpochResponse {
            error_code: error.code(),
            ..EndQuorumEpochResponse::default()
        };
        let topics = request.topics.iter();
        let topics = topics.map(|topic| (&topic.topic_name, topic.partitions.as_slice()));
        let requested =
            match self.requested(request.cluster_id.as_ref(), topics, |one| one.partition_index) {
                Ok(requested) => requested,
                Err(error) => return refused(error),
            };
        let endpoints = request.leader_endpoints.iter();
        let candidates = requested.preferred_candidates.iter().map(|candidate| {
            ReplicaKey::new(NodeId(candidate.candidate_id), candidate.candidate_directory_id)
        });
        // Version 0 has no directory ids.
        let ids = requested.preferred_successors.iter();
        let ids = ids.map(|id| ReplicaKey { id: NodeId(*id), directory_id: None });
        let end = EndQuorumEpoch {
            leader: NodeId(requested.leader_id),
            epoch: requested.leader_epoch,
            endpoints: endpoints.map(|at| endpoint(&at.name, &at.host, at.port)).collect_map(),
            successors: if requested.preferred_candidates.is_empty() {
                ids.collect()
            } else {
                candidates.collect()
            },
        };
        let Some(RaftReply::Plain(answer)) = self.ask(QuorumRequest::EndQuorumEpoch(end)).await
        else {
            return refused(ErrorCode::BrokerNotAvailable);
        };
        answered!(self, version, &answer, end_quorum_epoch_response, EndQuorumEpochResponse)
    }

    /// The requested partition. An error if the request is for another cluster or another partition.
    fn requested<'a, P>(
        &self,
        cluster_id: Option<&Str>,
        topics: impl Iterator<Item = (&'a Str, &'a [P])>,
        index: impl Fn(&P) -> i32,
    ) -> Result<&'a P, ErrorCode> {
        self.check_cluster(cluster_id)?;
        only(topics).filter(|requested| index(requested) == 0).ok_or(ErrorCode::InvalidRequest)
    }

    /// Rejects a request that names another cluster. One without a cluster id is accepted.
    pub(super) fn check_cluster(&self, named: Option<&Str>) -> Result<(), ErrorCode> {
        match named {
            Some(id) if **id != *self.data_dir.cluster_id() => {
                Err(ErrorCode::InconsistentClusterId)
            }
            _ => Ok(()),
        }
    }

    /// Id, host and port of the leader, if the reply has them.
    pub(super) fn leader_of(&self, answer: &ResponseStatus) -> Option<(i32, Str, u16)> {
        let endpoint = answer.endpoints.get(&self.listener)?;
        Some((answer.leader?.0, Str::copy_from(&endpoint.host), endpoint.port))
    }
}

/// Error code, leader id and leader epoch as all responses have them.
pub(super) fn status_fields(answer: &ResponseStatus) -> (i16, i32, i32) {
    (answer.error.code(), answer.leader.map_or(-1, |leader| leader.0), answer.epoch)
}

/// The partition, if the request has exactly one, in the topic of the metadata log.
fn only<'a, P>(mut topics: impl Iterator<Item = (&'a Str, &'a [P])>) -> Option<&'a P> {
    let found = match topics.next()? {
        (name, [partition]) if **name == *TOPIC => partition,
        _ => return None,
    };
    topics.next().is_none().then_some(found)
}

/// The voter that the request is meant for, if it names one.
fn voter(id: i32, directory: Uuid) -> Option<ReplicaKey> {
    (id >= 0).then(|| ReplicaKey::new(NodeId(id), directory))
}

fn endpoint(name: &Str, host: &Str, port: u16) -> (String, Endpoint) {
    (name.as_str().to_owned(), Endpoint { host: host.as_str().to_owned(), port })
}
