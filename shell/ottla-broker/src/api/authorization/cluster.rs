//! ACL checks of the APIs that need a right on the cluster, or none.

use ottla_metadata::controller::Refusal;
use ottla_protocol::acl::AclResourceType::Cluster;
use ottla_protocol::acl::CLUSTER_NAME;
use ottla_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use ottla_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use ottla_protocol::messages::{
    AddRaftVoterRequest, AllocateProducerIdsRequest, AlterClientQuotasRequest,
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse, AlterUserScramCredentialsRequest, AssignReplicasToDirsRequest,
    BeginQuorumEpochRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest,
    ControllerRegistrationRequest, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest,
    DescribeClientQuotasRequest, DescribeClusterRequest, DescribeClusterResponse,
    DescribeLogDirsRequest, DescribeQuorumRequest, DescribeUserScramCredentialsRequest,
    ElectLeadersRequest, EndQuorumEpochRequest, FetchSnapshotRequest, ListConfigResourcesRequest,
    ListPartitionReassignmentsRequest, RemoveRaftVoterRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
    UpdateFeaturesRequest, UpdateRaftVoterRequest, VoteRequest,
};

use super::{Admitted, Authorize};
use crate::api::access::{RequestAccess, message};
use crate::drivers::controller::ControllerRequest;

/// Implements the check on the cluster for requests that the active controller decides. Each of them can build its own error
/// response.
macro_rules! decided {
    ($($request:ident),*) => {$(
        impl Authorize for $request {
            fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
                Admitted::whole(access.check_cluster(), |code| {
                    let refusal = Refusal { code, message: message(code) };
                    ControllerRequest::refused(self, &refusal, access.version)
                })
            }
        }
    )*};
}

decided!(
    AlterClientQuotasRequest,
    AllocateProducerIdsRequest,
    AlterPartitionReassignmentsRequest,
    AlterPartitionRequest,
    AlterUserScramCredentialsRequest,
    AssignReplicasToDirsRequest,
    BrokerHeartbeatRequest,
    BrokerRegistrationRequest,
    ControllerRegistrationRequest,
    CreateAclsRequest,
    DeleteAclsRequest,
    ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
    UnregisterBrokerRequest,
    UnregisterControllerRequest,
    UpdateFeaturesRequest
);

/// Implements the check on the cluster for a request whose response has a single error code, and optionally a field for the
/// message.
macro_rules! one_error {
    ($request:ident $(, $message:ident)?) => {
        impl Authorize for $request {
            fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
                Admitted::whole(access.check_cluster(), |error| Self::Response {
                    error_code: error.code(),
                    $($message: message(error),)?
                    ..Default::default()
                })
            }
        }
    };
}

one_error!(BeginQuorumEpochRequest);
one_error!(DescribeLogDirsRequest);
one_error!(EndQuorumEpochRequest);
one_error!(FetchSnapshotRequest);
one_error!(ListConfigResourcesRequest);
one_error!(UpdateRaftVoterRequest);
one_error!(VoteRequest);
one_error!(AddRaftVoterRequest, error_message);
one_error!(DescribeAclsRequest, error_message);
one_error!(DescribeQuorumRequest, error_message);
one_error!(RemoveRaftVoterRequest, error_message);

impl Authorize for DescribeClientQuotasRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::whole(access.check_cluster(), |error| Self::Response {
            error_code: error.code(),
            error_message: message(error),
            entries: None,
            ..Default::default()
        })
    }
}

impl Authorize for DescribeClusterRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let checked = if access.is_controller { access.check_cluster() } else { Ok(()) };
        Admitted::whole(checked, |error| DescribeClusterResponse {
            error_code: error.code(),
            error_message: message(error),
            ..Default::default()
        })
    }

    fn complete(response: &mut Self::Response, _: Self::Response, access: &RequestAccess) {
        access.limit(&mut response.cluster_authorized_operations, Cluster, CLUSTER_NAME);
    }
}

impl Authorize for AlterReplicaLogDirsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let Err(error) = access.check_cluster() else { return Admitted::All };
        let partition = |index: &i32| AlterReplicaLogDirPartitionResult {
            partition_index: *index,
            error_code: error.code(),
            ..Default::default()
        };
        let topics = self.dirs.iter().flat_map(|dir| &dir.topics);
        let results = topics.map(|topic| AlterReplicaLogDirTopicResult {
            topic_name: topic.name.clone(),
            partitions: topic.partitions.iter().map(partition).collect(),
            ..Default::default()
        });
        Admitted::Refused(AlterReplicaLogDirsResponse {
            results: results.collect(),
            ..Default::default()
        })
    }
}

impl Authorize for DescribeUserScramCredentialsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let Err(error) = access.check_cluster() else { return Admitted::All };
        let results = self.users.iter().flatten().map(|user| DescribeUserScramCredentialsResult {
            user: user.name.clone(),
            error_code: error.code(),
            error_message: message(error),
            ..Default::default()
        });
        Admitted::Refused(Self::Response {
            error_code: error.code(),
            error_message: message(error),
            results: results.collect(),
            ..Default::default()
        })
    }
}

impl Authorize for SaslHandshakeRequest {
    fn admit(&mut self, _: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::All
    }
}

impl Authorize for SaslAuthenticateRequest {
    fn admit(&mut self, _: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::All
    }
}

impl Authorize for ottla_protocol::messages::DescribeDelegationTokenRequest {
    fn admit(&mut self, _: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::All
    }
}
