//! The table of rights: for each API, the operations that a client must be allowed. The broker takes the operations
//! from here, and an API without a row does not compile. `docs/reference/rights.md` and a test of all APIs come from it.

use ottla_protocol::acl::AclOperation::{self, *};
use ottla_protocol::acl::AclResourceType::{self, *};
use ottla_protocol::{ApiKey, ErrorCode};

mod page;

pub use page::page;

macro_rules! row { ($($right:expr),*) => { Some(const { &[$($right),*] }) }; }

/// The rights that an API needs. `None` if the API has no row.
#[rustfmt::skip]
pub const fn of(key: ApiKey) -> Option<&'static [Right]> {
    use ApiKey as K;
    use RightCase::*;
    match key {
        K::ApiVersions | K::SaslHandshake | K::SaslAuthenticate | K::GetTelemetrySubscriptions | K::PushTelemetry => row![],

        K::Produce => row![whole(Write, TransactionalId).only(Transactional), each(Write, Topic)],
        K::Fetch => row![
            each(Read, Topic).only(FromClient),
            whole(ClusterAction, Cluster).only(FromBroker).answers(ErrorCode::TopicAuthorizationFailed),
            whole(ClusterAction, Cluster).only(OnController)
        ],
        K::ShareFetch | K::ShareAcknowledge => row![whole(Read, Group), each(Read, Topic)],
        K::ListOffsets => row![each(Describe, Topic)],
        K::OffsetForLeaderEpoch => row![each(Describe, Topic).or_cluster(ClusterAction)],
        K::DescribeProducers => row![each(Read, Topic)],
        K::DeleteRecords => row![each(Delete, Topic)],

        K::Metadata => row![each(Describe, Topic), each(Create, Topic).or_cluster(Create).only(AutoCreation)],
        K::DescribeTopicPartitions => row![each(Describe, Topic)],
        K::CreateTopics => row![each(Create, Topic).or_cluster(Create), each(DescribeConfigs, Topic).only(NewSettings)],
        K::CreatePartitions => row![each(Alter, Topic)],
        K::DeleteTopics => row![each(Delete, Topic).or_cluster(Delete), each(Describe, Topic).or_cluster(Delete).only(ByName)],
        K::DescribeConfigs => row![each(DescribeConfigs, Topic), each(DescribeConfigs, Group), each(DescribeConfigs, Cluster)],
        K::AlterConfigs | K::IncrementalAlterConfigs => {
            row![each(AlterConfigs, Topic), each(AlterConfigs, Group), each(AlterConfigs, Cluster)]
        }

        K::FindCoordinator => row![each(Describe, Group).only(NotTransactional), each(Describe, TransactionalId).only(Transactional),
            each(ClusterAction, Cluster).only(ShareState)],
        K::JoinGroup | K::SyncGroup | K::Heartbeat | K::LeaveGroup => row![whole(Read, Group)],
        K::ConsumerGroupHeartbeat => row![whole(Read, Group), whole(Describe, Topic)],
        K::ShareGroupHeartbeat => row![whole(Read, Group), whole(Describe, Topic)],
        K::ShareGroupDescribe | K::DescribeShareGroupOffsets => row![each(Describe, Group), each(Describe, Topic)],
        K::AlterShareGroupOffsets => row![whole(Read, Group), each(Read, Topic)],
        K::DeleteShareGroupOffsets => row![whole(Delete, Group), each(Read, Topic)],
        K::InitializeShareGroupState | K::ReadShareGroupState | K::WriteShareGroupState | K::DeleteShareGroupState
        | K::ReadShareGroupStateSummary => row![whole(ClusterAction, Cluster)],
        K::OffsetCommit => row![whole(Read, Group), each(Read, Topic)],
        K::OffsetFetch | K::ConsumerGroupDescribe => row![each(Describe, Group), each(Describe, Topic)],
        K::OffsetDelete => row![whole(Delete, Group), each(Read, Topic)],
        K::DescribeGroups => row![each(Describe, Group)],
        K::DeleteGroups => row![each(Delete, Group)],
        K::StreamsGroupHeartbeat => row![whole(Read, Group), whole(Describe, Topic)],
        K::StreamsGroupDescribe => row![each(Describe, Group), each(Describe, Topic)],
        K::StreamsGroupTopologyDescriptionUpdate => row![whole(Read, Group)],
        K::ListGroups => row![listed(Describe, Group).or_cluster(Describe)],

        K::InitProducerId => row![
            whole(Write, TransactionalId).only(Transactional),
            whole(Write, Topic).or_cluster(IdempotentWrite).only(Idempotent).answers(ErrorCode::ClusterAuthorizationFailed)
        ],
        K::AddPartitionsToTxn => row![
            whole(Write, TransactionalId).only(FromClient), each(Write, Topic).only(FromClient),
            whole(ClusterAction, Cluster).only(FromBroker)
        ],
        K::AddOffsetsToTxn => row![whole(Write, TransactionalId), whole(Read, Group)],
        K::TxnOffsetCommit => row![whole(Write, TransactionalId), whole(Read, Group), each(Read, Topic)],
        K::EndTxn => row![whole(Write, TransactionalId)],
        K::WriteTxnMarkers => row![whole(ClusterAction, Cluster).or_cluster(Alter)],
        K::DescribeTransactions => row![each(Describe, TransactionalId), listed(Describe, Topic)],
        K::ListTransactions => row![listed(Describe, TransactionalId)],
        _ => of_cluster(key),
    }
}

/// The rows of the APIs for tokens and for the cluster as a whole.
#[rustfmt::skip]
const fn of_cluster(key: ApiKey) -> Option<&'static [Right]> {
    use ApiKey as K;
    use RightCase::*;
    match key {
        K::CreateDelegationToken => row![whole(CreateTokens, User).only(OtherOwner)],
        K::RenewDelegationToken | K::ExpireDelegationToken => row![],
        K::DescribeDelegationToken => row![listed(Describe, DelegationToken).only(ByTokenId), listed(DescribeTokens, User).only(ByOwner)],
        // An empty node asks for the cluster's id in this way, and need not have more rights than other nodes.
        K::DescribeCluster => row![whole(Alter, Cluster).or_cluster(ClusterAction).only(OnController)],
        K::ListConfigResources | K::DescribeClientQuotas => row![whole(DescribeConfigs, Cluster)],
        K::AlterClientQuotas => row![whole(AlterConfigs, Cluster)],
        K::DescribeAcls | K::DescribeLogDirs | K::ListPartitionReassignments | K::DescribeUserScramCredentials
        | K::DescribeQuorum => row![whole(Describe, Cluster)],
        K::CreateAcls | K::DeleteAcls | K::AlterReplicaLogDirs | K::ElectLeaders | K::AlterPartitionReassignments
        | K::AlterUserScramCredentials | K::UpdateFeatures | K::UnregisterBroker | K::UnregisterController
        | K::AddRaftVoter | K::RemoveRaftVoter => row![whole(Alter, Cluster)],
        K::Vote | K::BeginQuorumEpoch | K::EndQuorumEpoch | K::FetchSnapshot | K::UpdateRaftVoter | K::Envelope
        | K::BrokerRegistration | K::BrokerHeartbeat | K::ControllerRegistration | K::AlterPartition
        | K::AllocateProducerIds | K::AssignReplicasToDirs => row![whole(ClusterAction, Cluster)],
        _ => None,
    }
}

/// An operation that a client must be allowed on the resources of one type in its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Right {
    pub operation: AclOperation,
    pub resource_type: AclResourceType,
    /// An operation on the cluster resource. A client that is allowed this operation has the right too.
    pub or_cluster: Option<AclOperation>,
    /// The kind of request that needs the right. `None` if every request of the API needs it.
    pub case: Option<RightCase>,
    pub denial: Denial,
    pub error: ErrorCode,
}

/// The effect of a missing right.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    /// The whole request fails.
    Request,
    /// Only the topic, group or other entry of the request fails. A response that lists all entries leaves it out.
    Entry,
    /// The response leaves the resource out, without an error.
    LeftOut,
}

/// The requests of an API that need a right, if not all do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RightCase {
    Transactional,
    NotTransactional,
    ShareState,
    Idempotent,
    FromClient,
    FromBroker,
    OnController,
    AutoCreation,
    NewSettings,
    ByName,
    OtherOwner,
    ByTokenId,
    ByOwner,
}

const fn whole(operation: AclOperation, resource_type: AclResourceType) -> Right {
    let error = match resource_type {
        Topic => ErrorCode::TopicAuthorizationFailed,
        Group => ErrorCode::GroupAuthorizationFailed,
        TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        DelegationToken | User => ErrorCode::DelegationTokenAuthorizationFailed,
        _ => ErrorCode::ClusterAuthorizationFailed,
    };
    Right { operation, resource_type, or_cluster: None, case: None, denial: Denial::Request, error }
}

const fn each(operation: AclOperation, resource_type: AclResourceType) -> Right {
    Right { denial: Denial::Entry, ..whole(operation, resource_type) }
}

const fn listed(operation: AclOperation, resource_type: AclResourceType) -> Right {
    Right { denial: Denial::LeftOut, ..whole(operation, resource_type) }
}

impl Right {
    const fn or_cluster(self, operation: AclOperation) -> Right {
        Right { or_cluster: Some(operation), ..self }
    }

    const fn only(self, case: RightCase) -> Right {
        Right { case: Some(case), ..self }
    }

    const fn answers(self, error: ErrorCode) -> Right {
        Right { error, ..self }
    }
}
