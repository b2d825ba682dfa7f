//! Serves Fetch and FetchSnapshot of the metadata log to followers and observers (KIP-595, KIP-630).

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_protocol::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, fetch_response,
    fetch_snapshot_response,
};
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_raft::message::{FetchSnapshot, QuorumFetch, QuorumRequest, ResponseStatus};
use ottla_raft::{FetchReply, NodeId, OffsetAndEpoch, ReadFrom, ReplicaKey};

use super::RaftDriver;
use super::core::RaftReply;
use super::outgoing::REPLICA_STATE_VERSION;
use super::serve::{ENDPOINTS, TOPIC, status_fields};

/// First version that names topics by id.
const TOPIC_IDS: i16 = 13;
/// First version with diverging epochs and snapshot ids. A follower of the metadata log needs both.
const RAFT: i16 = 12;
/// First version that has the leader's endpoint.
const LEADER_ENDPOINT: i16 = 16;

impl<E: Env> RaftDriver<E> {
    /// Serves a Fetch from a controller listener. It must ask for the metadata log only.
    pub async fn fetch(&self, request: &FetchRequest, version: i16) -> FetchResponse {
        if let Err(error) = self.check_cluster(request.cluster_id.as_ref()) {
            return refusal(error);
        }
        if let Some(answer) = self.clone_check_answer(request) {
            return answer;
        }
        if version < RAFT {
            return refusal(ErrorCode::InvalidRequest);
        }
        let Some(requested) = requested(request, version) else {
            return refusal(ErrorCode::InvalidRequest);
        };
        let by_state = version >= REPLICA_STATE_VERSION;
        let replica_id =
            if by_state { request.replica_state.replica_id } else { request.replica_id };
        let fetch = QuorumFetch {
            replica: ReplicaKey::new(NodeId(replica_id), requested.replica_directory_id),
            epoch: requested.current_leader_epoch,
            at: OffsetAndEpoch::new(requested.fetch_offset, requested.last_fetched_epoch),
            max_wait_ms: i64::from(request.max_wait_ms),
            max_bytes: request.max_bytes,
            high_watermark: requested.high_watermark,
        };
        let at = fetch.at;
        let Some(RaftReply::Fetch(reply)) = self.ask(QuorumRequest::Fetch(fetch)).await else {
            return refusal(ErrorCode::BrokerNotAvailable);
        };
        let (reply, records) = self.with_records(reply).await;
        let mut response = self.fetch_response(reply, records, version);
        let Ok(history) = self.fingerprint_response(&request.unknown_tagged_fields, at).await
        else {
            return refusal(ErrorCode::KafkaStorageError);
        };
        response.unknown_tagged_fields.extend(history);
        response
    }

    /// Reads the records that the state machine's reply asks for. After a read error the response has Kafka's error code.
    async fn with_records(&self, reply: FetchReply) -> (FetchReply, Option<Bytes>) {
        let Some(ReadFrom::Log { offset, max_bytes }) = reply.read else { return (reply, None) };
        let max_bytes = usize::try_from(max_bytes).unwrap_or(0);
        match self.log.read(&self.env, offset, max_bytes, i64::MAX).await {
            // Send no records if the epoch has changed during the read. A later leader may have replaced them, so they might not
            // continue the follower's log.
            Ok(_) if self.core.lock().raft.election().epoch != reply.answer.epoch => (reply, None),
            Ok(records) => (reply, Some(records)),
            Err(error) => {
                if self.read_warning.is_over(&self.env) {
                    tracing::warn!(
                        %error, offset,
                        "cannot read the metadata log for a follower, which gets an error and retries"
                    );
                }
                let answer = ResponseStatus { error: error.kafka_code(), ..reply.answer.clone() };
                (FetchReply { answer, ..reply }, None)
            }
        }
    }

    fn fetch_response(
        &self,
        reply: FetchReply,
        records: Option<Bytes>,
        version: i16,
    ) -> FetchResponse {
        let (error_code, leader_id, leader_epoch) = status_fields(&reply.answer);
        let mut partition = fetch_response::PartitionData {
            partition_index: 0,
            error_code,
            high_watermark: reply.high_watermark,
            log_start_offset: reply.log_start,
            current_leader: fetch_response::LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
                ..Default::default()
            },
            records: Some(records.unwrap_or_default()),
            ..Default::default()
        };
        if let Some(OffsetAndEpoch { offset, epoch }) = reply.diverging {
            let end_offset = offset;
            partition.diverging_epoch =
                fetch_response::EpochEndOffset { epoch, end_offset, ..Default::default() };
        }
        if let Some(OffsetAndEpoch { offset, epoch }) = reply.snapshot {
            let end_offset = offset;
            partition.snapshot_id =
                fetch_response::SnapshotId { end_offset, epoch, ..Default::default() };
        }
        let node = if version >= LEADER_ENDPOINT { self.leader_of(&reply.answer) } else { None };
        let node = node.map(|(node_id, host, port)| {
            let port = i32::from(port);
            fetch_response::NodeEndpoint { node_id, host, port, ..Default::default() }
        });
        FetchResponse {
            responses: vec![fetch_response::FetchableTopicResponse {
                topic: Str::from_static(TOPIC),
                topic_id: Uuid::ONE,
                partitions: vec![partition],
                ..Default::default()
            }],
            node_endpoints: node.into_iter().collect(),
            ..Default::default()
        }
    }

    /// Serves one part of a snapshot.
    pub async fn fetch_snapshot(
        &self,
        request: &FetchSnapshotRequest,
        version: i16,
    ) -> FetchSnapshotResponse {
        let refused = |error: ErrorCode| FetchSnapshotResponse {
            error_code: error.code(),
            ..FetchSnapshotResponse::default()
        };
        if let Err(error) = self.check_cluster(request.cluster_id.as_ref()) {
            return refused(error);
        }
        let [topic] = request.topics.as_slice() else { return refused(ErrorCode::InvalidRequest) };
        let [requested] = topic.partitions.as_slice() else {
            return refused(ErrorCode::InvalidRequest);
        };
        let snapshot =
            OffsetAndEpoch::new(requested.snapshot_id.end_offset, requested.snapshot_id.epoch);
        let mut partition = fetch_snapshot_response::PartitionSnapshot {
            index: requested.partition,
            snapshot_id: fetch_snapshot_response::SnapshotId {
                end_offset: snapshot.offset,
                epoch: snapshot.epoch,
                ..Default::default()
            },
            unaligned_records: Some(Bytes::new()),
            ..Default::default()
        };
        let answer = if *topic.name != *TOPIC || requested.partition != 0 {
            partition.error_code = ErrorCode::UnknownTopicOrPartition.code();
            None
        } else {
            let piece = FetchSnapshot {
                replica: ReplicaKey::new(
                    NodeId(request.replica_id),
                    requested.replica_directory_id,
                ),
                epoch: requested.current_leader_epoch,
                snapshot,
                position: requested.position,
                max_bytes: request.max_bytes,
            };
            let Some(RaftReply::Fetch(reply)) = self.ask(QuorumRequest::FetchSnapshot(piece)).await
            else {
                return refused(ErrorCode::BrokerNotAvailable);
            };
            self.piece(&mut partition, &reply).await;
            Some(reply.answer)
        };
        let leader = answer.as_ref().and_then(|answer| self.leader_of(answer));
        let leader = if version >= ENDPOINTS { leader } else { None };
        let node = leader.map(|(node_id, host, port)| fetch_snapshot_response::NodeEndpoint {
            node_id,
            host,
            port,
            ..Default::default()
        });
        FetchSnapshotResponse {
            topics: vec![fetch_snapshot_response::TopicSnapshot {
                name: topic.name.clone(),
                partitions: vec![partition],
                ..Default::default()
            }],
            node_endpoints: node.into_iter().collect(),
            ..Default::default()
        }
    }

    async fn piece(
        &self,
        partition: &mut fetch_snapshot_response::PartitionSnapshot,
        reply: &FetchReply,
    ) {
        let (error_code, leader_id, leader_epoch) = status_fields(&reply.answer);
        partition.error_code = error_code;
        partition.current_leader = fetch_snapshot_response::LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
            ..Default::default()
        };
        let Some(ReadFrom::Snapshot { snapshot, position, max_bytes }) = reply.read else { return };
        match self.read_snapshot(snapshot, position, max_bytes).await {
            Ok((size, bytes)) => {
                (partition.size, partition.position) = (size, position);
                partition.unaligned_records = Some(bytes);
            }
            Err(error) => {
                partition.error_code = error.code();
                if error == ErrorCode::KafkaStorageError && self.read_warning.is_over(&self.env) {
                    tracing::warn!(
                        snapshot = %format_args!("{}-{}", snapshot.offset, snapshot.epoch),
                        "cannot read a metadata snapshot from the disk for another node, which gets an error and \
                         retries; check the disk"
                    );
                }
            }
        }
    }
}

fn refusal(error: ErrorCode) -> FetchResponse {
    FetchResponse { error_code: error.code(), ..FetchResponse::default() }
}

/// The requested partition, if it is partition 0 of the metadata log and the only one in the request.
fn requested(request: &FetchRequest, version: i16) -> Option<&FetchPartition> {
    let [topic] = request.topics.as_slice() else { return None };
    let is_ours =
        if version < TOPIC_IDS { *topic.topic == *TOPIC } else { topic.topic_id == Uuid::ONE };
    match topic.partitions.as_slice() {
        [partition] if is_ours && partition.partition == 0 => Some(partition),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use ottla_env::sim::Sim;
    use ottla_raft::message::Vote;

    use super::super::tests::quorum_of_one;
    use super::*;

    #[test]
    fn a_reply_gets_no_records_after_its_epoch_has_ended() {
        let sim = Sim::new(1);
        let env = sim.node("n1");
        sim.block_on(async {
            let raft = quorum_of_one(&env).await;
            let _tasks = raft.start();
            let replica = ReplicaKey::new(NodeId(2), Uuid::ZERO);
            let at = OffsetAndEpoch::default();
            let fetch = QuorumFetch {
                replica,
                epoch: 1,
                at,
                max_wait_ms: 0,
                max_bytes: 1000,
                high_watermark: -1,
            };
            let asked = raft.ask(QuorumRequest::Fetch(fetch)).await;
            let Some(RaftReply::Fetch(reply)) = asked else { panic!("{asked:?}") };
            assert!(raft.with_records(reply.clone()).await.1.is_some());
            let vote =
                Vote { candidate: replica, epoch: 2, last: at, voter: None, pre_vote: false };
            raft.ask(QuorumRequest::Vote(vote)).await;
            assert_eq!(raft.with_records(reply).await.1, None);
        });
    }
}
