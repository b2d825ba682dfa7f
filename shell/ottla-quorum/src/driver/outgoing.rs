//! Sends the Raft state machine's requests to peers as Kafka's messages, and converts the responses back.

use std::time::Duration;

use bytes::Bytes;
use ottla_client::{Connection, Error};
use ottla_env::Env;
use ottla_protocol::messages::{
    BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, FetchResponse,
    FetchSnapshotRequest, VoteRequest, begin_quorum_epoch_request, end_quorum_epoch_request,
    fetch_request, fetch_response, fetch_snapshot_request, vote_request,
};
use ottla_protocol::records::{batches, verify_crc};
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_raft::message::{
    BeginQuorumEpoch, EndQuorumEpoch, FetchAnswer, FetchSnapshot, MetadataBatch, QuorumFetch,
    QuorumRequest, QuorumResponse, ResponseStatus, SnapshotAnswer, Vote, VoteAnswer,
};
use ottla_raft::{Endpoint, NodeId, OffsetAndEpoch, ReplicaKey, voter_sources};
use ottla_trees::CollectTree;

use super::RaftDriver;
use super::serve::TOPIC;
use crate::host::QuorumMeasure;

/// First version of Vote with pre-votes, which do not disturb a working leader (KIP-996).
const PRE_VOTE_VERSION: i16 = 2;
/// First version of Fetch with `replica_state` in place of the replica id (KIP-903).
pub(super) const REPLICA_STATE_VERSION: i16 = 15;
/// The value for requests that need no time for their response beyond the connection's usual time limit.
pub(super) const NO_EXTRA_TIME: Duration = Duration::ZERO;

/// Reads the status and the one partition from a response. `None` if the response has an error code. It is a macro
/// because each message has types of its own.
macro_rules! read_response {
    ($exchange:expr, $response:expr) => {{
        let response = $response;
        let nodes = response.node_endpoints.iter();
        let known = nodes.map(|node| (node.node_id, &node.host, node.port));
        let mut partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        partitions.next().filter(|_| $exchange.is_accepted(response.error_code)).map(|found| {
            ($exchange.answer(found.error_code, found.leader_id, found.leader_epoch, known), found)
        })
    }};
}

/// Builds the field `leader_endpoints`.
macro_rules! leader_endpoints {
    ($message:ident, $endpoints:expr) => {
        $endpoints
            .iter()
            .map(|(name, at)| $message::LeaderEndpoint {
                name: Str::copy_from(name),
                host: Str::copy_from(&at.host),
                port: at.port,
                ..Default::default()
            })
            .collect()
    };
}

/// Sends one request to one replica, and waits for the response.
pub(super) async fn exchange<E: Env>(
    driver: &RaftDriver<E>,
    connection: Connection<E>,
    request: QuorumRequest,
) -> Result<QuorumResponse, Error> {
    driver.host.measure(QuorumMeasure::Requested);
    let exchange = PeerExchange { driver, connection: &connection };
    let response = match request {
        QuorumRequest::Vote(vote) => exchange.vote(&vote).await,
        QuorumRequest::BeginQuorumEpoch(begin) => exchange.begin(&begin).await,
        QuorumRequest::EndQuorumEpoch(end) => exchange.end(&end).await,
        QuorumRequest::Fetch(fetch) => exchange.fetch(connection.address(), &fetch).await,
        QuorumRequest::FetchSnapshot(piece) => exchange.fetch_snapshot(&piece).await,
        QuorumRequest::AddVoter(add) => exchange.add_voter(add).await,
        QuorumRequest::RemoveVoter(remove) => exchange.remove_voter(remove).await,
        QuorumRequest::UpdateVoter(update) => exchange.update_voter(update).await,
    };
    let (sent, received) = connection.take_traffic();
    driver.host.measure(QuorumMeasure::Exchanged { sent, received, is_answered: response.is_ok() });
    driver.links.give_back(connection);
    response
}

/// One request to one replica, with the connection on which it is sent.
pub(super) struct PeerExchange<'a, E: Env> {
    driver: &'a RaftDriver<E>,
    pub(super) connection: &'a Connection<E>,
}

impl<E: Env> PeerExchange<'_, E> {
    pub(super) fn cluster_id(&self) -> Option<Str> {
        Some(Str::copy_from(self.driver.data_dir.cluster_id()))
    }

    async fn vote(&self, vote: &Vote) -> Result<QuorumResponse, Error> {
        if vote.pre_vote && self.connection.version_of::<VoteRequest>()? < PRE_VOTE_VERSION {
            return Ok(QuorumResponse::Unsupported);
        }
        let partition = vote_request::PartitionData {
            partition_index: 0,
            replica_epoch: vote.epoch,
            replica_id: vote.candidate.id.0,
            replica_directory_id: directory(&vote.candidate),
            voter_directory_id: vote.voter.as_ref().map_or(Uuid::ZERO, directory),
            last_offset_epoch: vote.last.epoch,
            last_offset: vote.last.offset,
            pre_vote: vote.pre_vote,
            ..Default::default()
        };
        let request = VoteRequest {
            cluster_id: self.cluster_id(),
            voter_id: id(vote.voter.map(|voter| voter.id)),
            topics: vec![vote_request::TopicData {
                topic_name: Str::from_static(TOPIC),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let found = read_response!(self, self.connection.call(&request, NO_EXTRA_TIME).await?);
        Ok(found.map_or(QuorumResponse::Failed, |(answer, found)| {
            QuorumResponse::Vote(VoteAnswer { answer, granted: found.vote_granted })
        }))
    }

    async fn begin(&self, begin: &BeginQuorumEpoch) -> Result<QuorumResponse, Error> {
        let partition = begin_quorum_epoch_request::PartitionData {
            partition_index: 0,
            voter_directory_id: begin.voter.as_ref().map_or(Uuid::ZERO, directory),
            leader_id: begin.leader.0,
            leader_epoch: begin.epoch,
            ..Default::default()
        };
        let request = BeginQuorumEpochRequest {
            cluster_id: self.cluster_id(),
            voter_id: id(begin.voter.map(|voter| voter.id)),
            topics: vec![begin_quorum_epoch_request::TopicData {
                topic_name: Str::from_static(TOPIC),
                partitions: vec![partition],
                ..Default::default()
            }],
            leader_endpoints: leader_endpoints!(begin_quorum_epoch_request, begin.endpoints),
            ..Default::default()
        };
        let found = read_response!(self, self.connection.call(&request, NO_EXTRA_TIME).await?);
        Ok(found
            .map_or(QuorumResponse::Failed, |(answer, _)| QuorumResponse::BeginQuorumEpoch(answer)))
    }

    async fn end(&self, end: &EndQuorumEpoch) -> Result<QuorumResponse, Error> {
        let candidate = |successor: &ReplicaKey| end_quorum_epoch_request::ReplicaInfo {
            candidate_id: successor.id.0,
            candidate_directory_id: directory(successor),
            ..Default::default()
        };
        let partition = end_quorum_epoch_request::PartitionData {
            partition_index: 0,
            leader_id: end.leader.0,
            leader_epoch: end.epoch,
            preferred_successors: end.successors.iter().map(|successor| successor.id.0).collect(),
            preferred_candidates: end.successors.iter().map(candidate).collect(),
            ..Default::default()
        };
        let request = EndQuorumEpochRequest {
            cluster_id: self.cluster_id(),
            topics: vec![end_quorum_epoch_request::TopicData {
                topic_name: Str::from_static(TOPIC),
                partitions: vec![partition],
                ..Default::default()
            }],
            leader_endpoints: leader_endpoints!(end_quorum_epoch_request, end.endpoints),
            ..Default::default()
        };
        let found = read_response!(self, self.connection.call(&request, NO_EXTRA_TIME).await?);
        Ok(found
            .map_or(QuorumResponse::Failed, |(answer, _)| QuorumResponse::EndQuorumEpoch(answer)))
    }

    async fn fetch(&self, address: &str, fetch: &QuorumFetch) -> Result<QuorumResponse, Error> {
        let partition = fetch_request::FetchPartition {
            partition: 0,
            current_leader_epoch: fetch.epoch,
            fetch_offset: fetch.at.offset,
            last_fetched_epoch: fetch.at.epoch,
            // Kafka's leader ignores this field for the metadata log; only the limit of the whole request counts.
            partition_max_bytes: 0,
            replica_directory_id: directory(&fetch.replica),
            high_watermark: fetch.high_watermark,
            ..Default::default()
        };
        let mut request = FetchRequest {
            cluster_id: self.cluster_id(),
            max_wait_ms: i32::try_from(fetch.max_wait_ms).unwrap_or(i32::MAX),
            min_bytes: 0,
            max_bytes: fetch.max_bytes,
            topics: vec![fetch_request::FetchTopic {
                topic: Str::from_static(TOPIC),
                topic_id: Uuid::ONE,
                partitions: vec![partition],
                ..Default::default()
            }],
            unknown_tagged_fields: Vec::from_iter(
                self.driver.fingerprint_request(address, fetch.at),
            ),
            ..Default::default()
        };
        if self.connection.version_of::<FetchRequest>()? < REPLICA_STATE_VERSION {
            request.replica_id = fetch.replica.id.0;
        } else {
            request.replica_state.replica_id = fetch.replica.id.0;
        }
        let mut response = self.connection.call(&request, NO_EXTRA_TIME).await?;
        let tagged = std::mem::take(&mut response.unknown_tagged_fields);
        let response = self.fetched(response);
        if let Some(answer) = response.answer()
            && self.driver.check_history(address, fetch.at, answer.epoch, &tagged).await.is_err()
        {
            return Ok(QuorumResponse::Failed);
        }
        Ok(response)
    }

    fn fetched(&self, response: FetchResponse) -> QuorumResponse {
        let FetchResponse { error_code, responses, node_endpoints, .. } = response;
        let mut partitions = responses.into_iter().flat_map(|topic| topic.partitions);
        let Some(found) = partitions.next() else { return QuorumResponse::Failed };
        if !self.is_accepted(error_code) {
            return QuorumResponse::Failed;
        }
        let known = node_endpoints
            .iter()
            .filter_map(|node| Some((node.node_id, &node.host, u16::try_from(node.port).ok()?)));
        let fetch_response::LeaderIdAndEpoch { leader_id, leader_epoch, .. } = found.current_leader;
        let answer = self.answer(found.error_code, leader_id, leader_epoch, known);
        let batches = match split_batches(found.records.unwrap_or_default()) {
            Ok(batches) => batches,
            Err(error) => {
                tracing::warn!(
                    %error,
                    "the leader of the metadata quorum sent a damaged record batch; it is fetched \
                     again"
                );
                return QuorumResponse::Failed;
            }
        };
        let diverging = found.diverging_epoch;
        let snapshot = found.snapshot_id;
        let place = |offset: i64, epoch: i32| {
            (offset >= 0 && epoch >= 0).then(|| OffsetAndEpoch::new(offset, epoch))
        };
        QuorumResponse::Fetch(FetchAnswer {
            answer,
            high_watermark: found.high_watermark,
            diverging: place(diverging.end_offset, diverging.epoch),
            snapshot: place(snapshot.end_offset, snapshot.epoch),
            batches,
        })
    }

    async fn fetch_snapshot(&self, piece: &FetchSnapshot) -> Result<QuorumResponse, Error> {
        let partition = fetch_snapshot_request::PartitionSnapshot {
            partition: 0,
            current_leader_epoch: piece.epoch,
            snapshot_id: fetch_snapshot_request::SnapshotId {
                end_offset: piece.snapshot.offset,
                epoch: piece.snapshot.epoch,
                ..Default::default()
            },
            position: piece.position,
            replica_directory_id: directory(&piece.replica),
            ..Default::default()
        };
        let request = FetchSnapshotRequest {
            cluster_id: self.cluster_id(),
            replica_id: piece.replica.id.0,
            max_bytes: piece.max_bytes,
            topics: vec![fetch_snapshot_request::TopicSnapshot {
                name: Str::from_static(TOPIC),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = self.connection.call(&request, NO_EXTRA_TIME).await?;
        let mut partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let Some(found) = partitions.next() else { return Ok(QuorumResponse::Failed) };
        if !self.is_accepted(response.error_code) {
            return Ok(QuorumResponse::Failed);
        }
        let known =
            response.node_endpoints.iter().map(|node| (node.node_id, &node.host, node.port));
        let leader = &found.current_leader;
        let answer = self.answer(found.error_code, leader.leader_id, leader.leader_epoch, known);
        Ok(QuorumResponse::FetchSnapshot(SnapshotAnswer {
            answer,
            snapshot: OffsetAndEpoch::new(found.snapshot_id.end_offset, found.snapshot_id.epoch),
            size: found.size,
            position: found.position,
            bytes: found.unaligned_records.unwrap_or_default(),
        }))
    }

    /// Whether the response is free of a top-level error. Logs the error if there is one.
    fn is_accepted(&self, error_code: i16) -> bool {
        if error_code == ErrorCode::None.code() {
            return true;
        }
        let error = ErrorCode::from_code_or_unknown(error_code);
        let address = self.connection.address();
        if error == ErrorCode::InconsistentClusterId {
            tracing::error!(
                address, cluster_id = %self.driver.data_dir.cluster_id(),
                "the controller at this address belongs to another cluster; correct \
                 controller.quorum.voters or controller.quorum.bootstrap.servers, or this node's \
                 cluster id"
            );
        } else {
            tracing::warn!(
                address, %error,
                "another controller rejected a request of the metadata quorum"
            );
        }
        false
    }

    pub(super) fn answer<'a>(
        &self,
        error_code: i16,
        leader_id: i32,
        epoch: i32,
        mut known: impl Iterator<Item = (i32, &'a Str, u16)>,
    ) -> ResponseStatus {
        let leader = (leader_id >= 0).then_some(NodeId(leader_id));
        let endpoint = known.find(|(node, host, _)| *node == leader_id && !host.is_empty());
        let endpoints = endpoint.map(|(_, host, port)| {
            (self.driver.listener.clone(), Endpoint { host: host.as_str().to_owned(), port })
        });
        ResponseStatus {
            error: ErrorCode::from_code_or_unknown(error_code),
            epoch,
            leader,
            endpoints: endpoints.collect_map(),
        }
    }
}

pub(super) fn directory(replica: &ReplicaKey) -> Uuid {
    replica.directory_id.unwrap_or(Uuid::ZERO)
}

fn id(node: Option<NodeId>) -> i32 {
    node.map_or(-1, |node| node.0)
}

/// Splits records into whole batches and checks their CRCs. A cut-off batch at the end is left for the next fetch.
fn split_batches(
    records: Bytes,
) -> Result<Vec<MetadataBatch>, ottla_protocol::records::BatchError> {
    use ottla_protocol::records::BatchError;
    let mut taken = Vec::new();
    for batch in batches(&records) {
        let (header, bytes) = match batch {
            Ok(batch) => batch,
            Err(BatchError::Truncated { .. }) => break,
            Err(error) => return Err(error),
        };
        verify_crc(&bytes)?;
        taken.push(MetadataBatch {
            base_offset: header.base_offset,
            last_offset: header.next_offset() - 1,
            epoch: header.partition_leader_epoch,
            voters: voter_sources::of_batch(&header, &bytes)?,
            bytes,
        });
    }
    Ok(taken)
}
