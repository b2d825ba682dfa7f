//! `Node`: the parts of this node, for request handlers.

use std::sync::{Arc, OnceLock, Weak};

use ottla_env::Env;
use ottla_metadata::authorizer::Authorizer;
use ottla_protocol::findings::NodeFinding;
use ottla_quorum::RaftDriver;
use ottla_replica_manager::{
    HostCluster, MoveDriver, NodeIdentity, PartitionRegistry, ReplicaDriver, TierDriver,
};
use ottla_validation::SchemaJudge;

use crate::apply_status::ApplyStatus;
use crate::backups::NodeBackups;
use crate::config::ConfigCell;
use crate::drivers::NodeHandles;
use crate::drivers::channel::ControllerChannel;
use crate::drivers::controller::ControllerDriver;
use crate::drivers::coordinators::Coordinators;
use crate::drivers::lifecycle::LifecycleDriver;
use crate::drivers::metadata::MetadataDriver;
use crate::drivers::producer_ids::ProducerIds;
use crate::drivers::queues::QueueDriver;
use crate::fetch_session::FetchSessions;
use crate::log::DataDirs;
use crate::loggers::Loggers;
use crate::memory_account::MemoryAccount;
use crate::meters::NodeMeters;
use crate::new_producers::NewProducers;
use crate::record_times::RecordTimes;
use crate::refusal_log::RefusalLog;
use crate::rejected_batches::RejectedBatches;
use crate::security::audit::AuditLog;
use crate::security::quotas::QuotaLedger;
use crate::telemetry::ClientTelemetry;

/// The parts of this node. Handlers borrow it for one request.
pub(crate) struct Node<E: Env> {
    pub(crate) env: E,
    pub(crate) identity: NodeIdentity,
    pub(crate) config: ConfigCell,
    pub(crate) data_dirs: DataDirs<E>,
    pub(crate) partitions: Arc<PartitionRegistry<E>>,
    pub(crate) sessions: Arc<FetchSessions>,
    /// Requests that wait for records, or for the other members of a group.
    pub(crate) waiting_memory: Arc<MemoryAccount>,
    /// Responses that are being built, or that their sockets have not taken yet.
    pub(crate) response_memory: Arc<MemoryAccount>,
    pub(crate) meters: Arc<NodeMeters>,
    /// Empty if the program that runs this node does not let clients change its log levels.
    pub(crate) loggers: OnceLock<Box<dyn Loggers>>,
    /// The problems of the mirror, which copies topics from another cluster, if one runs beside this node.
    pub(crate) mirror_findings: OnceLock<Box<dyn Fn() -> Vec<NodeFinding> + Send + Sync>>,
    pub(crate) apply_status: Arc<ApplyStatus>,
    /// Weak, because the registry is a client of this node. Until it is set, topics with validation take no records.
    pub(crate) schemas: OnceLock<Weak<dyn SchemaJudge>>,
    pub(crate) backups: NodeBackups,
    /// Empty on a node without tiered storage.
    pub(crate) tier: OnceLock<Arc<TierDriver<E>>>,
    pub(crate) telemetry: ClientTelemetry,
    pub(crate) record_times: tokio::sync::Mutex<RecordTimes>,
    /// Rejected batches of idempotent producers. Later batches must wait until these have been retried.
    pub(crate) rejected_batches: RejectedBatches,
    pub(crate) refusals: RefusalLog,
    pub(crate) new_producers: NewProducers,
    pub(crate) security: NodeSecurity,
    /// The metadata quorum.
    pub(crate) raft: Arc<RaftDriver<E>>,
    /// Applies the metadata to the replicas of this node.
    pub(crate) replica: Arc<ReplicaDriver<E>>,
    /// Moves replicas to other data directories.
    pub(crate) moves: Arc<MoveDriver<E>>,
    /// The replica manager's access to the metadata, the controller and the other brokers.
    pub(crate) cluster: Arc<dyn HostCluster<E>>,
    /// The cluster's metadata on this node.
    pub(crate) metadata: Arc<MetadataDriver<E>>,
    /// The active controller, while this node leads the quorum.
    pub(crate) controller: Arc<ControllerDriver<E>>,
    /// Sends requests to the active controller, on this or another node.
    pub(crate) channel: Arc<ControllerChannel<E>>,
    pub(crate) lifecycle: Arc<LifecycleDriver<E>>,
    pub(crate) producer_ids: Arc<ProducerIds<E>>,
    pub(crate) coordinators: Coordinators<E>,
    /// The share-partitions and share sessions of the partitions that this node leads.
    pub(crate) queues: Arc<QueueDriver<E>>,
}

/// The parts that allow, limit and record the requests of clients.
pub(crate) struct NodeSecurity {
    /// `None` if this node enforces no ACLs.
    pub(crate) authorizer: Option<Authorizer>,
    pub(crate) quotas: QuotaLedger,
    pub(crate) audit: Arc<AuditLog>,
}

impl<E: Env> Node<E> {
    /// The producer states of all replicas on this node. A producer counts once for each partition, as in Kafka.
    pub(crate) fn producer_count(&self) -> usize {
        self.data_dirs.partitions().iter().map(|log| log.producer_count()).sum()
    }

    /// Handles for another driver.
    pub(crate) fn handles(&self) -> NodeHandles<E> {
        NodeHandles {
            env: self.env.clone(),
            identity: self.identity.clone(),
            config: self.config.clone(),
            data_dirs: self.data_dirs.clone(),
            meters: Arc::clone(&self.meters),
        }
    }
}
