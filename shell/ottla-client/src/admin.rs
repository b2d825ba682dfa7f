//! Administration of topics, configurations, groups, records and the cluster. Operations that take several requests, such as
//! computing lag or health, are also here, so that every tool gets the same result.

use ottla_env::Env;

use crate::client::Client;

pub(crate) mod overlap;
mod round;

mod acls;
mod cluster;
mod configs;
mod cordon;
mod groups;
#[doc(hidden)]
pub mod health;
mod lag;
mod losses;
mod producers;
#[doc(hidden)]
pub mod queue_setup;
mod quotas;
mod rule_checks;
mod rebalances;
mod records;
mod replicas;
mod reset;
mod share_groups;
mod status;
mod streams;
mod survey;
mod throttles;
mod tokens;
mod topics;
mod traffic;
mod transactions;
mod trend;
mod users;
mod waits;

pub use acls::{AclBinding, AclFilter, AclNames};
pub use cluster::{BrokerListing, ClusterDescription, Quorum, QuorumReplica};
pub use configs::{ConfigChange, ConfigEntry, ConfigSource, Resource};
pub use groups::{GroupDescription, GroupListing, GroupMember, assigned_partitions};
pub use lag::{PartitionLag, UnreadRecords};
pub use losses::{AcceptedLoss, LossOutcome};
pub use ottla_protocol::acl::{AclOperation, AclPatternType, AclPermission, AclResourceType};
pub use ottla_protocol::private_fields::GroupEvent;
pub use ottla_sasl::delegation::TokenHmac;
pub use producers::{ActiveProducer, HangingTransaction};
pub use quotas::{ClientQuota, QuotaHolder};
pub use replicas::{Election, Fates, Reassignment};
pub use reset::{OffsetGoal, OffsetMove};
pub use round::FailedBrokers;
pub use rule_checks::check_quota_holder;
pub use share_groups::{
    LEASE_IDLE_AFTER, SHARE_BACKOFF_KEY, SHARE_BACKOFF_USUAL, ShareGroupDescription,
    ShareGroupMemberDescription, ShareGroupOffset,
};
pub use status::{
    BrokerStatus, ClusterProblem, ClusterStatus, LogDirStatus, NodeContact, NodeStatus,
    PartitionStates, ScrubStatus,
};
pub use streams::{StreamsGroupDescription, StreamsGroupMember, StreamsTasks, SubtopologyTopics};
pub use survey::{GroupOverview, GroupSurvey};
pub use throttles::ThrottledMoves;
pub use tokens::TokenListing;
pub use topics::NewTopic;
pub use traffic::{ClusterTraffic, TopicRates, TrafficRates, WriteRate};
pub use transactions::{TransactionDescription, TransactionFilter, TransactionListing};
pub use trend::{GroupCourse, GroupTrends};
pub use users::UserListing;
pub use waits::{ClusterWaits, RequestWaits, WaitShare, WaitSplit};

/// Administers one cluster. Calls are retried within the client's API timeout if a retry may help.
pub struct Admin<E: Env> {
    client: Client<E>,
}

impl<E: Env> Admin<E> {
    /// Creates an admin that uses this client.
    pub fn new(client: Client<E>) -> Admin<E> {
        Admin { client }
    }

    /// The client it uses.
    pub fn client(&self) -> &Client<E> {
        &self.client
    }

    fn timeout_ms(&self) -> i32 {
        i32::try_from(self.client.options().request_timeout.as_millis()).unwrap_or(i32::MAX)
    }
}
