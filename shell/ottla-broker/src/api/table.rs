//! The only list of APIs. Each row has the API's key, the versions that are advertised and served, the listeners that
//! serve it, and its handler.

use std::future::Future;
use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_metadata::rights;
use ottla_protocol::{ApiKey, ErrorCode, Request as _, messages};

use super::answer::{self, ControllerAnswer, EncodedResponse, RequestError};
use super::body;
use super::context::RequestContext;
use super::mutations;
use crate::node::Node;

/// One API.
pub(crate) struct ApiRow<E: Env> {
    pub(crate) key: ApiKey,
    pub(crate) versions: RangeInclusive<i16>,
    pub(crate) served_on: On,
    pub(crate) route: Route<E>,
}

/// The listeners that serve an API: those for clients and brokers, or those named in `controller.listener.names`. The
/// other listeners reject it as unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum On {
    Brokers,
    Controllers,
    Both,
}

impl On {
    pub(crate) fn includes(self, is_controller: bool) -> bool {
        match self {
            On::Brokers => !is_controller,
            On::Controllers => is_controller,
            On::Both => true,
        }
    }
}

/// How a request is served.
pub(crate) enum Route<E: Env> {
    /// `api/handlers/produce.rs`, in the connection's task. The response waits until the records are committed.
    Produce,
    /// `api/handlers/fetch.rs`, in the connection's task. The response may wait for records.
    Fetch,
    /// ShareFetch and ShareAcknowledge, in the connection's task. A share session ends with its connection.
    Share,
    /// The node that receives the request answers it.
    Plain(PlainCall<E>),
    /// The active controller answers. Other nodes forward the request to it: see `api/forward.rs`.
    Controller(ControllerCall<E>),
}

/// Decodes the body, calls the handler, and encodes the response.
pub(crate) type PlainCall<E> =
    for<'a> fn(&'a Arc<Node<E>>, &'a RequestContext, Bytes) -> CallFuture<'a, EncodedResponse>;

/// Like [`PlainCall`], for a request to the active controller. If an error is passed, no controller could be reached, and the
/// response is that error.
pub(crate) type ControllerCall<E> = for<'a> fn(
    &'a Arc<Node<E>>,
    &'a RequestContext,
    Bytes,
    Option<ErrorCode>,
) -> CallFuture<'a, ControllerAnswer>;

pub(crate) type CallFuture<'a, A> =
    Pin<Box<dyn Future<Output = Result<A, RequestError>> + Send + 'a>>;

/// A row for `super::<module>::handle(node, context, <Request>) -> <Response>`.
macro_rules! plain {
    ($request:ident, $versions:expr, $module:ident) => {
        plain!($request, $versions, $module, On::Brokers)
    };
    ($request:ident, $versions:expr, $module:ident, $served_on:expr) => {
        ApiRow {
            key: messages::$request::KEY,
            versions: $versions,
            served_on: $served_on,
            route: Route::Plain(|node, context, body| {
                Box::pin(async move {
                    let request = body::read::<messages::$request>(body, context.version)?;
                    let handle = |request| super::handlers::$module::handle(node, context, request);
                    let response =
                        super::authorization::serve(node, context, request, handle).await;
                    answer::encode(messages::$request::KEY, context, &response)
                })
            }),
        }
    };
}

/// A row for a request that only the leader of the metadata quorum can answer.
macro_rules! quorum {
    ($request:ident, $versions:expr, $module:ident) => {
        ApiRow {
            key: messages::$request::KEY,
            versions: $versions,
            served_on: On::Both,
            // The handler has its own error for a node that does not lead the quorum.
            route: Route::Controller(|node, context, body, _unreachable| {
                Box::pin(async move {
                    let request = body::read::<messages::$request>(body, context.version)?;
                    let handle = |request| super::handlers::$module::handle(node, context, request);
                    let response =
                        super::authorization::serve(node, context, request, handle).await;
                    Ok(answer::encode(messages::$request::KEY, context, &response)?.into())
                })
            }),
        }
    };
}

/// A row for a request that the active controller decides.
macro_rules! decided {
    ($request:ident, $versions:expr, $served_on:expr) => {
        decided!($request, $versions, $served_on, super::forward::unmetered)
    };
    ($request:ident, $versions:expr, $served_on:expr, $answer:path) => {
        ApiRow {
            key: messages::$request::KEY,
            versions: $versions,
            served_on: $served_on,
            route: Route::Controller(|node, context, body, unreachable| {
                let handle = |request: messages::$request| $answer(node, context, request);
                Box::pin(super::forward::decide(node, context, body, unreachable, handle))
            }),
        }
    };
}

/// A row for a change of a delegation token. The controller decides it for the client's principal.
macro_rules! token {
    ($request:ident, $versions:expr, $handler:ident) => {
        ApiRow {
            key: messages::$request::KEY,
            versions: $versions,
            served_on: On::Both,
            route: Route::Controller(|node, context, body, unreachable| {
                Box::pin(
                    super::handlers::delegation_tokens::TokenCall { node, context, unreachable }
                        .$handler(body),
                )
            }),
        }
    };
}

struct Table<E>(PhantomData<E>);

impl<E: Env> Table<E> {
    // Produce and Fetch are first because each request searches the list from its start.
    const ROWS: &'static [ApiRow<E>] = &[
        ApiRow {
            key: ApiKey::Produce,
            versions: 0..=13,
            served_on: On::Brokers,
            route: Route::Produce,
        },
        ApiRow { key: ApiKey::Fetch, versions: 4..=18, served_on: On::Both, route: Route::Fetch },
        ApiRow {
            key: ApiKey::ApiVersions,
            versions: 0..=5,
            served_on: On::Both,
            route: Route::Plain(|node, context, body| {
                Box::pin(async move { super::handlers::api_versions::serve(node, context, body) })
            }),
        },
        ApiRow {
            key: ApiKey::ShareFetch,
            versions: 1..=2,
            served_on: On::Brokers,
            route: Route::Share,
        },
        ApiRow {
            key: ApiKey::ShareAcknowledge,
            versions: 1..=2,
            served_on: On::Brokers,
            route: Route::Share,
        },
        plain!(ListOffsetsRequest, 0..=11, list_offsets),
        plain!(DeleteRecordsRequest, 0..=2, delete_records),
        plain!(InitProducerIdRequest, 0..=5, init_producer_id),
        plain!(OffsetForLeaderEpochRequest, 2..=4, offset_for_leader_epoch),
        plain!(DescribeLogDirsRequest, 1..=5, describe_log_dirs),
        plain!(AlterReplicaLogDirsRequest, 1..=2, alter_replica_log_dirs),
        plain!(DescribeProducersRequest, 0..=0, describe_producers),
        plain!(MetadataRequest, 0..=13, metadata),
        decided!(CreateTopicsRequest, 2..=7, On::Both, mutations::answer),
        decided!(DeleteTopicsRequest, 1..=6, On::Both, mutations::answer),
        decided!(CreatePartitionsRequest, 0..=3, On::Both, mutations::answer),
        plain!(DescribeConfigsRequest, 1..=4, describe_configs, On::Both),
        decided!(AlterConfigsRequest, 0..=2, On::Both),
        decided!(IncrementalAlterConfigsRequest, 0..=1, On::Both),
        plain!(ListConfigResourcesRequest, 0..=1, list_config_resources),
        plain!(GetTelemetrySubscriptionsRequest, 0..=0, get_telemetry_subscriptions),
        plain!(PushTelemetryRequest, 0..=0, push_telemetry),
        plain!(DescribeClusterRequest, 0..=2, describe_cluster, On::Both),
        plain!(DescribeTopicPartitionsRequest, 0..=0, describe_topic_partitions),
        plain!(SaslHandshakeRequest, 0..=1, sasl_handshake, On::Both),
        plain!(SaslAuthenticateRequest, 0..=2, sasl_authenticate, On::Both),
        plain!(
            DescribeUserScramCredentialsRequest,
            0..=0,
            describe_user_scram_credentials,
            On::Both
        ),
        token!(CreateDelegationTokenRequest, 1..=3, create),
        token!(RenewDelegationTokenRequest, 1..=2, renew),
        token!(ExpireDelegationTokenRequest, 1..=2, expire),
        plain!(DescribeDelegationTokenRequest, 1..=3, describe_delegation_token, On::Both),
        plain!(FindCoordinatorRequest, 0..=6, find_coordinator),
        plain!(JoinGroupRequest, 0..=9, join_group),
        plain!(SyncGroupRequest, 0..=5, sync_group),
        plain!(HeartbeatRequest, 0..=4, heartbeat),
        plain!(LeaveGroupRequest, 0..=5, leave_group),
        plain!(OffsetCommitRequest, 2..=10, offset_commit),
        plain!(OffsetFetchRequest, 1..=10, offset_fetch),
        plain!(OffsetDeleteRequest, 0..=0, offset_delete),
        plain!(StreamsGroupHeartbeatRequest, 0..=1, streams_group_heartbeat),
        plain!(StreamsGroupDescribeRequest, 0..=1, streams_group_describe),
        plain!(
            StreamsGroupTopologyDescriptionUpdateRequest,
            0..=0,
            streams_group_topology_description_update
        ),
        plain!(ListGroupsRequest, 0..=5, list_groups),
        plain!(DescribeGroupsRequest, 0..=6, describe_groups),
        plain!(DeleteGroupsRequest, 0..=3, delete_groups),
        plain!(ConsumerGroupHeartbeatRequest, 0..=1, consumer_group_heartbeat),
        plain!(ConsumerGroupDescribeRequest, 0..=1, consumer_group_describe),
        plain!(ShareGroupHeartbeatRequest, 1..=1, share_group_heartbeat),
        plain!(ShareGroupDescribeRequest, 1..=1, share_group_describe),
        plain!(DescribeShareGroupOffsetsRequest, 0..=1, describe_share_group_offsets),
        plain!(AlterShareGroupOffsetsRequest, 0..=0, alter_share_group_offsets),
        plain!(DeleteShareGroupOffsetsRequest, 0..=0, delete_share_group_offsets),
        plain!(InitializeShareGroupStateRequest, 0..=0, share_group_state),
        plain!(ReadShareGroupStateRequest, 0..=0, share_group_state),
        plain!(WriteShareGroupStateRequest, 0..=1, share_group_state),
        plain!(DeleteShareGroupStateRequest, 0..=0, share_group_state),
        plain!(ReadShareGroupStateSummaryRequest, 0..=1, share_group_state),
        plain!(AddPartitionsToTxnRequest, 0..=5, add_partitions_to_txn),
        plain!(AddOffsetsToTxnRequest, 0..=4, add_offsets_to_txn),
        plain!(EndTxnRequest, 0..=5, end_txn),
        plain!(WriteTxnMarkersRequest, 1..=2, write_txn_markers),
        plain!(TxnOffsetCommitRequest, 0..=6, txn_offset_commit),
        plain!(DescribeTransactionsRequest, 0..=0, describe_transactions),
        plain!(ListTransactionsRequest, 0..=2, list_transactions),
        plain!(VoteRequest, 0..=2, vote, On::Controllers),
        plain!(BeginQuorumEpochRequest, 0..=1, begin_quorum_epoch, On::Controllers),
        plain!(EndQuorumEpochRequest, 0..=1, end_quorum_epoch, On::Controllers),
        plain!(FetchSnapshotRequest, 0..=1, fetch_snapshot, On::Controllers),
        quorum!(DescribeQuorumRequest, 0..=2, describe_quorum),
        quorum!(AddRaftVoterRequest, 0..=1, add_raft_voter),
        quorum!(RemoveRaftVoterRequest, 0..=0, remove_raft_voter),
        plain!(UpdateRaftVoterRequest, 0..=0, update_raft_voter, On::Controllers),
        decided!(AlterUserScramCredentialsRequest, 0..=0, On::Both),
        plain!(DescribeAclsRequest, 1..=3, describe_acls, On::Both),
        decided!(CreateAclsRequest, 1..=3, On::Both),
        decided!(DeleteAclsRequest, 1..=3, On::Both),
        plain!(DescribeClientQuotasRequest, 0..=1, describe_client_quotas),
        decided!(AlterClientQuotasRequest, 0..=1, On::Both),
        decided!(ElectLeadersRequest, 0..=2, On::Both),
        decided!(AlterPartitionReassignmentsRequest, 0..=1, On::Both),
        decided!(ListPartitionReassignmentsRequest, 0..=0, On::Both),
        decided!(UpdateFeaturesRequest, 0..=2, On::Both),
        decided!(UnregisterBrokerRequest, 0..=0, On::Both),
        decided!(UnregisterControllerRequest, 0..=0, On::Both),
        decided!(BrokerRegistrationRequest, 0..=4, On::Controllers),
        decided!(BrokerHeartbeatRequest, 0..=2, On::Controllers),
        decided!(AlterPartitionRequest, 2..=3, On::Controllers),
        decided!(AllocateProducerIdsRequest, 0..=0, On::Controllers),
        decided!(AssignReplicasToDirsRequest, 0..=0, On::Controllers),
        decided!(ControllerRegistrationRequest, 0..=0, On::Controllers),
        ApiRow {
            key: ApiKey::Envelope,
            versions: 0..=0,
            served_on: On::Controllers,
            route: Route::Plain(|node, context, body| {
                Box::pin(super::handlers::envelope::serve(node, context, body))
            }),
        },
    ];
}

/// All APIs. The order has no meaning.
pub(crate) fn rows<E: Env>() -> &'static [ApiRow<E>] {
    const { checked(Table::<E>::ROWS) }
}

/// Stops the compilation if an API is listed twice or has no rights.
const fn checked<E: Env>(rows: &[ApiRow<E>]) -> &[ApiRow<E>] {
    let mut at = 0;
    while at < rows.len() {
        assert!(rights::of(rows[at].key).is_some(), "an API has no row in the table of rights");
        let mut earlier = 0;
        while earlier < at {
            assert!(rows[earlier].key as i16 != rows[at].key as i16, "an API is listed twice");
            earlier += 1;
        }
        at += 1;
    }
    rows
}

/// The row of an API, if this kind of listener serves it.
pub(crate) fn row<E: Env>(key: ApiKey, is_controller: bool) -> Option<&'static ApiRow<E>> {
    rows::<E>().iter().find(|row| row.key == key && row.served_on.includes(is_controller))
}
