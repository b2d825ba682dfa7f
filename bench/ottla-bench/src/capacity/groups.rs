//! The loads of the group coordinator, with the classic protocol. They need `group.initial.rebalance.delay.ms=0`, or each join
//! waits for that delay.

use bytes::Bytes;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, FindCoordinatorRequest,
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, OffsetCommitRequest, OffsetFetchRequest,
    SyncGroupRequest,
};
use ottla_protocol::{Encoder, Message, Str};

use super::connection::LoadConnection;
use super::encoded::{Encoded, VARIABLE};
use super::stage::Stage;
use crate::fault::BenchResult;

const GROUP_COORDINATOR: i8 = 0;
pub(super) const TRANSACTION_COORDINATOR: i8 = 1;
const TIMEOUT_MS: i32 = 60_000;

/// Each client has a group without members, and commits a higher offset for every partition.
pub(super) async fn commit(
    stage: &Stage,
    index: i32,
    connection: &mut LoadConnection,
) -> BenchResult<()> {
    let request = first_commit(stage, &stage.name_for(index), connection).await?;
    let mut offset = 0;
    let advance = |request: &mut Encoded<OffsetCommitRequest>| {
        offset += 1;
        request.set_variables(offset);
    };
    stage.pipeline(connection, request, 1, advance).await
}

/// All clients ask for all offsets of the same group.
pub(super) async fn fetch_offsets(
    stage: &Stage,
    connection: &mut LoadConnection,
) -> BenchResult<()> {
    let group_id = stage.name_for(0);
    first_commit(stage, &group_id, connection).await?;
    let request = OffsetFetchRequest { group_id, topics: None, ..OffsetFetchRequest::default() };
    let request = Encoded::new(7, &request)?.for_partitions(stage.load.partitions);
    stage.repeat(connection, request, 1).await
}

pub(super) async fn heartbeat(
    stage: &Stage,
    index: i32,
    connection: &mut LoadConnection,
) -> BenchResult<()> {
    let member = OnlyMember::new(stage, index, connection).await?;
    let (member_id, generation_id) = member.join(connection).await?;
    let request = HeartbeatRequest {
        group_id: member.group_id,
        generation_id,
        member_id,
        ..HeartbeatRequest::default()
    };
    stage.repeat(connection, Encoded::new(4, &request)?, 1).await
}

pub(super) async fn join_and_leave(
    stage: &Stage,
    index: i32,
    connection: &mut LoadConnection,
) -> BenchResult<()> {
    let member = OnlyMember::new(stage, index, connection).await?;
    member.join_and_leave(connection).await?;
    stage.wait_for_start().await;
    loop {
        member.join_and_leave(connection).await?;
        if !stage.count(1) {
            return Ok(());
        }
    }
}

/// Waits until the broker has a coordinator for the key.
pub(super) async fn find_coordinator(
    connection: &mut LoadConnection,
    key: &Str,
    key_type: i8,
) -> BenchResult<()> {
    let request =
        FindCoordinatorRequest { key: key.clone(), key_type, ..FindCoordinatorRequest::default() };
    connection.call_with_retries(&Encoded::new(3, &request)?).await.map(drop)
}

/// Commits the offset 0 for every partition, and returns the request.
async fn first_commit(
    stage: &Stage,
    group_id: &Str,
    connection: &mut LoadConnection,
) -> BenchResult<Encoded<OffsetCommitRequest>> {
    let partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: VARIABLE,
        committed_metadata: None,
        ..OffsetCommitRequestPartition::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: stage.topic.clone(),
        partitions: (0..stage.load.partitions).map(partition).collect(),
        ..OffsetCommitRequestTopic::default()
    };
    let request = OffsetCommitRequest {
        group_id: group_id.clone(),
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    };
    let mut request =
        Encoded::new(8, &request)?.for_partitions(stage.load.partitions).with_variables();
    request.set_variables(0);
    find_coordinator(connection, group_id, GROUP_COORDINATOR).await?;
    connection.call_with_retries(&request).await?;
    Ok(request)
}

/// The only member of a group, which is therefore its leader.
struct OnlyMember {
    group_id: Str,
    join: Encoded<JoinGroupRequest>,
    assignment: Bytes,
}

impl OnlyMember {
    async fn new(stage: &Stage, index: i32, connection: &mut LoadConnection) -> BenchResult<Self> {
        let group_id = stage.name_for(index);
        find_coordinator(connection, &group_id, GROUP_COORDINATOR).await?;
        let subscription = ConsumerProtocolSubscription {
            topics: vec![stage.topic.clone()],
            ..ConsumerProtocolSubscription::default()
        };
        let protocol = JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: embedded(&subscription)?,
            ..JoinGroupRequestProtocol::default()
        };
        let join = JoinGroupRequest {
            group_id: group_id.clone(),
            session_timeout_ms: TIMEOUT_MS,
            rebalance_timeout_ms: TIMEOUT_MS,
            protocol_type: "consumer".into(),
            protocols: vec![protocol],
            ..JoinGroupRequest::default()
        };
        let assignment = embedded(&ConsumerProtocolAssignment::default())?;
        // Later versions need a second request, with the member id that the first one gets.
        Ok(OnlyMember { group_id, join: Encoded::new(3, &join)?, assignment })
    }

    /// Joins and syncs. Returns the member id and the generation.
    async fn join(&self, connection: &mut LoadConnection) -> BenchResult<(Str, i32)> {
        let joined = connection.call_with_retries(&self.join).await?;
        let assignment = SyncGroupRequestAssignment {
            member_id: joined.member_id.clone(),
            assignment: self.assignment.clone(),
            ..SyncGroupRequestAssignment::default()
        };
        let sync = SyncGroupRequest {
            group_id: self.group_id.clone(),
            generation_id: joined.generation_id,
            member_id: joined.member_id.clone(),
            assignments: vec![assignment],
            ..SyncGroupRequest::default()
        };
        connection.call(&Encoded::new(2, &sync)?).await?;
        Ok((joined.member_id, joined.generation_id))
    }

    async fn join_and_leave(&self, connection: &mut LoadConnection) -> BenchResult<()> {
        let (member_id, _) = self.join(connection).await?;
        let group_id = self.group_id.clone();
        let leave = LeaveGroupRequest { group_id, member_id, ..LeaveGroupRequest::default() };
        connection.call(&Encoded::new(2, &leave)?).await.map(drop)
    }
}

/// Encodes a message of the consumer protocol, which begins with its version.
fn embedded(message: &impl Message) -> BenchResult<Bytes> {
    let mut encoder = Encoder::new();
    encoder.put_i16(0);
    message.encode(&mut encoder, 0)?;
    Ok(encoder.into_bytes())
}
