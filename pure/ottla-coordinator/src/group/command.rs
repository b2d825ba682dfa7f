//! Commands that a shard (one partition of `__consumer_offsets`) handles, and its replies. Neither is ever stored.

use std::sync::Arc;

use ottla_metadata::authorizer::Requester;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    SyncGroupRequest, SyncGroupResponse, consumer_group_describe_response, delete_groups_response,
    describe_groups_response, list_groups_response, offset_fetch_request, offset_fetch_response,
};
use ottla_protocol::{Str, Uuid};

use crate::group::committed::LogStartOffsets;
use crate::group::share::command::{ShareGroupCommand, ShareGroupReply};
use crate::group::streams::{StreamsCommand, StreamsReply};
pub use crate::machine::RequestToken as GroupToken;
use crate::machine::TransactionalProducer;
use crate::settings::ConsumerGroupTimes;

/// Client of a JoinGroup request, as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GroupClient {
    pub client_id: Str,
    /// In Java's format: `/127.0.0.1`.
    pub client_host: Str,
}

/// A ConsumerGroupHeartbeat request (KIP-848), together with the context that the coordinator needs to handle it.
#[derive(Debug, Clone)]
pub struct MemberHeartbeat {
    pub version: i16,
    pub client: GroupClient,
    /// The member id to use if the request has none. From version 1 on, clients choose their own ids.
    pub new_member_id: Str,
    pub times: ConsumerGroupTimes,
    /// The client's identity for ACL checks, because its regular expressions match only topics that it may describe. `None` if it
    /// may describe all topics.
    pub requester: Option<Box<Requester>>,
    pub request: ConsumerGroupHeartbeatRequest,
}

/// The input for one step of a shard. Each client request has a token and is answered exactly once. A command that depends on
/// topics carries the current metadata image.
#[derive(Debug, Clone)]
pub enum ShardCommand {
    JoinGroup {
        token: GroupToken,
        client: GroupClient,
        image: Arc<MetadataImage>,
        version: i16,
        /// Random part of the member id, used if the member gets a new id.
        member_suffix: Str,
        request: JoinGroupRequest,
    },
    SyncGroup {
        token: GroupToken,
        image: Arc<MetadataImage>,
        request: SyncGroupRequest,
    },
    Heartbeat {
        token: GroupToken,
        request: HeartbeatRequest,
    },
    LeaveGroup {
        token: GroupToken,
        image: Arc<MetadataImage>,
        version: i16,
        request: LeaveGroupRequest,
    },
    /// A request for a streams group.
    Streams {
        token: GroupToken,
        image: Arc<MetadataImage>,
        command: StreamsCommand,
    },
    /// A heartbeat from a member of a consumer group (KIP-848).
    ConsumerGroupHeartbeat {
        token: GroupToken,
        image: Arc<MetadataImage>,
        beat: MemberHeartbeat,
    },
    ConsumerGroupDescribe {
        token: GroupToken,
        image: Arc<MetadataImage>,
        groups: Vec<Str>,
    },
    Share {
        token: GroupToken,
        image: Arc<MetadataImage>,
        group: Str,
        command: ShareGroupCommand,
    },
    /// Commits offsets. The caller has resolved the topics: each has its name and, if known, its id.
    OffsetCommit {
        token: GroupToken,
        version: i16,
        request: OffsetCommitRequest,
        log_starts: LogStartOffsets,
    },
    /// Like `OffsetCommit`, but as part of the producer's transaction. The offsets take effect when the transaction commits.
    TransactionalOffsetCommit {
        token: GroupToken,
        version: i16,
        producer: TransactionalProducer,
        request: OffsetCommitRequest,
        log_starts: LogStartOffsets,
    },
    /// Fetches committed offsets. The caller has resolved the topics: each has its name and, if known, its id.
    OffsetFetch {
        token: GroupToken,
        image: Arc<MetadataImage>,
        require_stable: bool,
        group: offset_fetch_request::OffsetFetchRequestGroup,
    },
    /// Deletes committed offsets. The caller has checked that the topics exist.
    OffsetDelete {
        token: GroupToken,
        request: OffsetDeleteRequest,
    },
    DeleteGroups {
        token: GroupToken,
        groups: Vec<Str>,
    },
    ListGroups {
        token: GroupToken,
        states: Vec<Str>,
        types: Vec<Str>,
    },
    DescribeGroups {
        token: GroupToken,
        version: i16,
        groups: Vec<Str>,
    },
    /// Deletes the committed offsets of deleted topics. A new topic of the same name has another id, so its offsets
    /// stay.
    TopicsDeleted {
        topics: Vec<(Str, Uuid)>,
    },
    /// Handles the earliest timer that is due, if there is one.
    Timeout {
        image: Arc<MetadataImage>,
    },
    /// This node no longer leads the shard's partition: waiting requests get NOT_COORDINATOR, and the groups are dropped from
    /// memory.
    Unload,
}

impl ShardCommand {
    pub(crate) fn image(&self) -> Option<&Arc<MetadataImage>> {
        match self {
            ShardCommand::JoinGroup { image, .. }
            | ShardCommand::Streams { image, .. }
            | ShardCommand::SyncGroup { image, .. }
            | ShardCommand::LeaveGroup { image, .. }
            | ShardCommand::ConsumerGroupHeartbeat { image, .. }
            | ShardCommand::Share { image, .. }
            | ShardCommand::Timeout { image }
            | ShardCommand::ConsumerGroupDescribe { image, .. } => Some(image),
            _ => None,
        }
    }
}

/// A response. The API handler fits it to the request's version.
#[derive(Debug, Clone, PartialEq)]
pub enum GroupReply {
    JoinGroup(JoinGroupResponse),
    SyncGroup(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    LeaveGroup(LeaveGroupResponse),
    Streams(StreamsReply),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    ConsumerGroupDescribe(Vec<consumer_group_describe_response::DescribedGroup>),
    Share(ShareGroupReply),
    OffsetCommit(OffsetCommitResponse),
    OffsetFetch(offset_fetch_response::OffsetFetchResponseGroup),
    OffsetDelete(OffsetDeleteResponse),
    DeleteGroups(Vec<delete_groups_response::DeletableGroupResult>),
    ListGroups(Vec<list_groups_response::ListedGroup>),
    DescribeGroups(Vec<describe_groups_response::DescribedGroup>),
}
