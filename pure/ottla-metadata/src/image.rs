//! `MetadataImage`: the state of the cluster after all metadata records up to an offset. It applies records
//! one by one, and rejects those that contradict it.

use std::fmt;

use ottla_protocol::Uuid;

use crate::record::MetadataRecord;

mod acls;
mod brokers;
mod configs;
mod controllers;
pub mod directory;
mod features;
mod ids;
mod index;
mod partition;
mod producer_ids;
mod quotas;
mod scram;
mod tokens;
mod topics;

pub use acls::UserGroups;
pub use acls::{Acl, AclSelector, Acls};
pub(crate) use acls::{AclSubject, HostPattern};
pub use brokers::{BrokerRegistration, Brokers, ListenerEndpoint, SupportedRange};
pub use configs::{ConfigResource, Configs, MIN_INSYNC_REPLICAS, Overrides, ResourceType};
pub use controllers::{ControllerRegistration, Controllers};
pub use features::{
    ELIGIBLE_LEADER_REPLICAS, Features, KRAFT_VERSION, METADATA_VERSION, SHARE_VERSION, SUPPORTED,
    Supported,
};
pub use ids::BrokerIds;
pub use index::PartitionId;
pub use partition::{
    NO_LEADER, NO_LEADER_CHANGE, NO_RECOVERY_CHANGE, PartitionRegistration, RECOVERED, RECOVERING,
};
pub use producer_ids::ProducerIdsImage;
pub use quotas::{QuotaEntity, Quotas};
pub use scram::{Scram, ScramCredential};
pub use tokens::{DelegationToken, DelegationTokens};
pub use topics::{TopicImage, TopicsImage};

/// Broker setting with the log directories that get no new replicas (KIP-1066).
pub const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";
/// Value of the setting for all directories. A decommissioned node has it.
pub const ALL_LOG_DIRS: &str = "*";

/// Metadata of the cluster. Clones share memory.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MetadataImage {
    pub topics: TopicsImage,
    pub brokers: Brokers,
    pub controllers: Controllers,
    pub configs: Configs,
    pub features: Features,
    pub producer_ids: ProducerIdsImage,
    pub quotas: Quotas,
    pub acls: Acls,
    pub scram: Scram,
    pub delegation_tokens: DelegationTokens,
    /// Offset of the next record. The image has all records below it.
    pub next_offset: i64,
}

impl MetadataImage {
    /// Whether so many of the quorum's `voters` have been shut down cleanly that the others are no majority.
    ///
    /// Only a broker's shutdown is recorded, so a voter counts only if its process is a broker too. A quorum of fewer than three
    /// voters never counts as shut down, because it loses its majority in every rolling restart.
    pub fn is_quorum_shut_down(&self, voters: &[i32]) -> bool {
        let is_shut_down = |id: &&i32| {
            self.brokers.get(**id).zip(self.controllers.get(**id)).is_some_and(|(broker, voter)| {
                broker.in_controlled_shutdown && broker.incarnation_id == voter.incarnation_id
            })
        };
        voters.len() >= 3 && 2 * voters.iter().filter(is_shut_down).count() >= voters.len()
    }

    /// Applies one record. Records that begin or end a transaction change nothing here; the caller handles
    /// them.
    pub fn apply(&mut self, record: &MetadataRecord) -> Result<(), ReplayError> {
        use MetadataRecord as R;
        match record {
            R::Topic(record) => self.topics.add(record)?,
            R::Partition(record) => self.topics.add_partition(record)?,
            R::PartitionChange(record) => self.topics.change_partition(record)?,
            R::RemoveTopic(record) => {
                let name = self.topics.remove(record.topic_id)?;
                self.configs.remove_resource(&ConfigResource::topic(&name));
            }
            R::ClearElr(record) => self.topics.clear_elr(&record.topic_name)?,
            R::Config(record) => self.configs.apply(record)?,
            R::RegisterBroker(record) => self.brokers.register(record),
            R::UnregisterBroker(record) => self.brokers.unregister(record)?,
            R::FenceBroker(record) => self.brokers.set_fenced(record.id, record.epoch, true)?,
            R::UnfenceBroker(record) => self.brokers.set_fenced(record.id, record.epoch, false)?,
            R::BrokerRegistrationChange(record) => self.brokers.change(record)?,
            R::RegisterController(record) => self.controllers.register(record),
            R::UnregisterController(record) => self.controllers.unregister(record.controller_id),
            R::FeatureLevel(record) => self.features.apply(record),
            R::ProducerIds(record) => self.producer_ids.apply(record),
            R::ClientQuota(record) => self.quotas.apply(record),
            R::AccessControlEntry(record) => self.acls.add(record),
            R::RemoveAccessControlEntry(record) => self.acls.remove(record.id),
            R::UserScramCredential(record) => self.scram.set(record),
            R::RemoveUserScramCredential(record) => self.scram.remove(record),
            R::DelegationToken(record) => self.delegation_tokens.set(record),
            R::RemoveDelegationToken(record) => self.delegation_tokens.remove(&record.token_id),
            R::NoOp(_) | R::ZkMigrationState(_) => {}
            R::BeginTransaction(_) | R::EndTransaction(_) | R::AbortTransaction(_) => {}
        }
        Ok(())
    }

    /// False for the empty image that a node has until it has read the metadata log.
    pub fn is_loaded(&self) -> bool {
        self.next_offset > 0
    }

    /// Whether a broker gets no new replicas: all its log directories are cordoned, or its setting says so (KIP-1066). The setting
    /// alone is enough, because the broker may be down or may not support it.
    pub fn is_closed(&self, broker: &BrokerRegistration) -> bool {
        let cordoned = self.configs.broker(broker.id).get(CORDONED_LOG_DIRS);
        broker.is_cordoned() || cordoned.is_some_and(|dirs| dirs == ALL_LOG_DIRS)
    }

    /// Brokers that are unfenced and not shutting down, in the order of their ids.
    pub fn live_brokers(&self) -> impl Iterator<Item = &BrokerRegistration> {
        self.brokers.iter().filter(|broker| broker.is_active())
    }

    /// Whether all live brokers support a feature. During a rolling upgrade, some may not.
    pub fn all_know(&self, feature: &str) -> bool {
        self.live_brokers().all(|broker| broker.features.contains_key(feature))
    }
}

/// A record contradicts the metadata before it. The log is damaged, or a newer version wrote it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplayError {
    UnknownTopic(Uuid),
    UnknownTopicName(String),
    DuplicateTopic(String),
    UnknownPartition {
        topic: String,
        partition: i32,
    },
    UnknownBroker(i32),
    BrokerEpoch {
        broker: i32,
        registered: i64,
        record: i64,
    },
    UnknownResourceType(i8),
    /// A record that begins or ends a transaction at the wrong position.
    Transaction(&'static str),
}

impl fmt::Display for ReplayError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownTopic(id) => write!(f, "it names topic id {id}, which does not exist"),
            Self::UnknownTopicName(name) => {
                write!(f, "it names topic {name}, which does not exist")
            }
            Self::DuplicateTopic(name) => write!(f, "it creates topic {name}, which exists"),
            Self::UnknownPartition { topic, partition } => {
                write!(f, "it names partition {topic}-{partition}, which does not exist")
            }
            Self::UnknownBroker(id) => write!(f, "it names broker {id}, which is not registered"),
            Self::BrokerEpoch { broker, registered, record } => write!(
                f,
                "it names epoch {record} of broker {broker}, which is registered with epoch {registered}"
            ),
            Self::UnknownResourceType(code) => {
                write!(f, "it configures a resource of type {code}, which is not known")
            }
            Self::Transaction(what) => f.write_str(what),
        }
    }
}

impl std::error::Error for ReplayError {}

#[cfg(test)]
mod tests;
