//! Creates the parts of a node and connects them.

use std::net::SocketAddr;
use std::sync::Arc;

use ottla_env::disk::Disk as _;
use ottla_env::{Env, Task};
use ottla_metadata::authorizer::Authorizer;
use ottla_quorum::RaftDriver;
use ottla_replica_manager::{
    HostCluster, IsrDriver, MoveDriver, NodeIdentity, PartitionRegistry, ReplicaContext,
    ReplicaDriver, ReplicaShutdown,
};

use super::StartError;
use crate::config::ConfigCell;
use crate::drivers::NodeHandles;
use crate::drivers::audit;
use crate::drivers::balancer;
use crate::drivers::channel::ControllerChannel;
use crate::drivers::controller::ControllerDriver;
use crate::drivers::coordinators::Coordinators;
use crate::drivers::directories::DirectoryDriver;
use crate::drivers::lifecycle::LifecycleDriver;
use crate::drivers::metadata::MetadataDriver;
use crate::drivers::producer_ids::ProducerIds;
use crate::drivers::queues::QueueDriver;
use crate::drivers::quorum_host::HostingNode;
use crate::drivers::replica_host::ClusterAccess;
use crate::fetch_session::FetchSessions;
use crate::log::DataDirs;
use crate::memory_account::MemoryAccount;
use crate::node::{Node, NodeSecurity};
use crate::rejected_batches::RejectedBatches;
use crate::resource_limits::ResourceLimits;
use crate::security::audit::AuditLog;
use crate::security::quotas::QuotaLedger;

/// Creates the node's parts. Except for the quorum they do nothing before they are started.
pub(super) async fn create_parts<E: Env>(
    env: E,
    config: ConfigCell,
    data_dirs: DataDirs<E>,
    bound: &[(String, SocketAddr)],
    founds_quorum: bool,
    limits: &ResourceLimits,
) -> Result<Arc<Node<E>>, StartError> {
    let slots = config.get().listener.max_incremental_fetch_session_cache_slots;
    let sessions = FetchSessions::new(usize::try_from(slots).unwrap_or(0), limits.requests);
    let disks_ignore_case =
        data_dirs.iter().any(|dir| env.disk().ignores_case(&dir.path().join("meta.properties")));
    let identity = NodeIdentity::new(&env, data_dirs.main(), disks_ignore_case);
    let handles = NodeHandles { env, identity, config, data_dirs, meters: Arc::default() };
    let NodeHandles { env, identity, config, data_dirs, .. } = &handles;
    let control = handles.on_control_plane();
    let node_wide = ReplicaContext::new(env.clone(), identity.node_id, config.shared());
    let partitions = PartitionRegistry::new(data_dirs.clone(), node_wide);
    let host = Arc::new(HostingNode::new(&control));
    let main = data_dirs.main().clone();
    let raft =
        RaftDriver::open(control.env.clone(), &config.get(), main, host, bound, founds_quorum)
            .await;
    let raft = raft.map_err(|error| StartError::Raft(error.advised(env.disk())))?;
    let replica_handles = handles.for_replicas();
    let replica = ReplicaDriver::new(&replica_handles, Arc::clone(&partitions));
    let metadata = MetadataDriver::new(&control, Arc::clone(&raft), Arc::clone(&replica));
    let controller = ControllerDriver::new(&control, Arc::clone(&raft), Arc::clone(&metadata));
    let channel = ControllerChannel::new(
        &control,
        Arc::clone(&raft),
        Arc::clone(&metadata),
        Arc::clone(&controller),
    );
    let cluster: Arc<dyn HostCluster<E>> =
        Arc::new(ClusterAccess::new(&handles, Arc::clone(&metadata), Arc::clone(&channel)));
    let moves = MoveDriver::new(
        &replica_handles,
        Arc::clone(&partitions),
        Arc::clone(&replica),
        Arc::clone(&cluster),
    );
    let lifecycle = LifecycleDriver::new(
        &control,
        bound,
        Arc::clone(&metadata),
        Arc::clone(&channel),
        Arc::clone(partitions.node_wide()),
    );
    let producer_ids = ProducerIds::new(Arc::clone(&channel), Arc::clone(&lifecycle));
    let coordinators = Coordinators::new(&handles, &partitions, &metadata, &channel);
    let queues = QueueDriver::new(&handles, &partitions, &metadata, &channel, &coordinators);
    let NodeHandles { env, identity, config, data_dirs, meters } = handles;
    Ok(Arc::new(Node {
        security: security(&config),
        env,
        identity,
        config,
        data_dirs,
        partitions,
        sessions,
        waiting_memory: MemoryAccount::new(limits.requests),
        response_memory: MemoryAccount::new(limits.requests),
        meters,
        loggers: Default::default(),
        apply_status: Arc::default(),
        mirror_findings: Default::default(),
        schemas: Default::default(),
        backups: Default::default(),
        tier: Default::default(),
        telemetry: Default::default(),
        record_times: Default::default(),
        rejected_batches: RejectedBatches::default(),
        refusals: Default::default(),
        new_producers: Default::default(),
        raft,
        replica,
        moves,
        cluster,
        metadata,
        controller,
        channel,
        lifecycle,
        producer_ids,
        coordinators,
        queues,
    }))
}

fn security(config: &ConfigCell) -> NodeSecurity {
    NodeSecurity {
        authorizer: Authorizer::of(&config.get()),
        quotas: QuotaLedger::new(&config.get()),
        audit: Arc::new(AuditLog::new(&config.get())),
    }
}

/// Starts the drivers that a node needs before it joins its cluster.
pub(super) fn start_cluster_drivers<E: Env>(node: &Node<E>) -> Vec<Task> {
    let mut tasks = node.raft.start();
    tasks.extend(node.metadata.start());
    tasks.extend(node.controller.start());
    tasks.push(balancer::start(&node.handles(), &node.metadata, &node.controller));
    tasks.extend(node.lifecycle.start());
    tasks.extend(audit::start(
        &node.security.audit,
        &node.handles(),
        &node.metadata,
        &node.channel,
        &node.partitions,
    ));
    tasks
}

pub(super) fn start_coordinators<E: Env>(node: &Node<E>) -> Vec<Task> {
    let mut tasks = node.coordinators.groups.start();
    tasks.push(node.coordinators.groups.follow_deletions());
    tasks.extend(node.coordinators.transactions.start());
    tasks.extend(node.coordinators.shares.start());
    tasks.push(node.coordinators.shares.follow_deletions());
    tasks.extend(node.coordinators.share_pruner.start());
    tasks
}

/// Creates the driver that asks the controller to change ISRs.
pub(super) fn isr_driver<E: Env>(node: &Node<E>) -> Arc<IsrDriver<E>> {
    let cluster = Arc::clone(&node.cluster);
    IsrDriver::new(
        node.env.control_plane(),
        Arc::clone(&node.partitions),
        node.config.shared(),
        cluster,
    )
}

/// Creates the part that keeps the records of acks=1 across a shutdown.
pub(super) fn replica_shutdown<E: Env>(node: &Node<E>) -> ReplicaShutdown<E> {
    let registry = Arc::clone(&node.partitions);
    ReplicaShutdown { env: node.env.control_plane(), registry, cluster: Arc::clone(&node.cluster) }
}

/// Creates the driver that reports the replicas' data directories to the controller.
pub(super) fn directory_driver<E: Env>(node: &Node<E>) -> Arc<DirectoryDriver<E>> {
    let node_wide = Arc::clone(node.partitions.node_wide());
    let metadata = Arc::clone(&node.metadata);
    let channel = Arc::clone(&node.channel);
    DirectoryDriver::new(node.env.control_plane(), node_wide, metadata, channel)
}
