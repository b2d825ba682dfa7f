//! Gives the replica manager (`ottla-replica-manager`) access to the node's credentials, its metadata and the active controller.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::{ClientOptions, Connection, Error};
use ottla_config::{BrokerConfig, ConfigError};
use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
use ottla_replica_manager::{HostCall, HostCluster, HostSecurity, ReplicaHandles, RetriedResponse};

use super::NodeHandles;
use super::channel::ControllerChannel;
use super::metadata::MetadataDriver;
use super::peers::BrokerConnections;
use crate::resource_limits::{budget_bytes, unpack_memory_bytes};
use crate::security::keyring::{Keyring, PeerRole};
use crate::security::users;

/// Time limit for the controller to answer a request for a change of in-sync replicas.
const ISR_ANSWER_MAX: Duration = Duration::from_secs(5);

impl<E: Env> NodeHandles<E> {
    pub(crate) fn for_replicas(&self) -> ReplicaHandles<E> {
        let budget = budget_bytes(self.config.get().ottla.memory_budget, self.env.memory_bytes());
        ReplicaHandles {
            default_fetchers: default_fetchers(self.env.processors(), budget),
            unpack_memory_bytes: unpack_memory_bytes(budget),
            env: self.env.clone(),
            identity: self.identity.clone(),
            config: self.config.shared(),
            data_dirs: self.data_dirs.clone(),
            meters: Arc::clone(&self.meters.replication),
            security: Arc::<Keyring>::clone(self.config.keyring()),
        }
    }
}

impl<E: Env> HostSecurity<E> for Keyring {
    fn connect<'a>(
        &'a self,
        env: &'a E,
        address: &'a str,
        options: &'a ClientOptions,
    ) -> HostCall<'a, Result<Connection<E>, Error>> {
        Box::pin(Keyring::connect(self, env, PeerRole::Broker, address, options))
    }

    fn check_users(&self, config: &BrokerConfig) -> Result<(), Vec<ConfigError>> {
        users::check(config)
    }
}

/// The rest of the cluster, as this node's replicas reach it.
pub(crate) struct ClusterAccess<E: Env> {
    metadata: Arc<MetadataDriver<E>>,
    channel: Arc<ControllerChannel<E>>,
    peers: Arc<BrokerConnections<E>>,
}

impl<E: Env> ClusterAccess<E> {
    pub(crate) fn new(
        handles: &NodeHandles<E>,
        metadata: Arc<MetadataDriver<E>>,
        channel: Arc<ControllerChannel<E>>,
    ) -> Self {
        let config = handles.config.clone();
        let peers =
            BrokerConnections::by_topic_id(handles.env.clone(), config, Arc::clone(&metadata));
        Self { metadata, channel, peers }
    }
}

impl<E: Env> HostCluster<E> for ClusterAccess<E> {
    fn image(&self) -> Arc<MetadataImage> {
        self.metadata.image()
    }

    fn change_isr(
        &self,
        request: AlterPartitionRequest,
    ) -> HostCall<'_, Result<RetriedResponse<AlterPartitionResponse>, ErrorCode>> {
        Box::pin(async move {
            let is_no_broker = |id| self.metadata.image().brokers.get(id).is_none();
            if planted(Plant::DedicatedControllerMissed)
                && self.channel.raft().watch().borrow().leader.is_none_or(is_no_broker)
            {
                return Err(ErrorCode::RequestTimedOut);
            }
            self.channel.call_noting_retries(request, ISR_ANSWER_MAX).await
        })
    }

    fn transfer_leadership(
        &self,
        request: AlterPartitionRequest,
        limit: Duration,
    ) -> HostCall<'_, Result<AlterPartitionResponse, ErrorCode>> {
        Box::pin(self.channel.call(request, limit))
    }

    fn connection(&self, broker: i32) -> HostCall<'_, Option<Arc<Connection<E>>>> {
        Box::pin(self.peers.connection(broker, 0))
    }

    fn renew_snapshot(&self) -> HostCall<'_, ()> {
        Box::pin(self.metadata.renew_snapshot())
    }

    fn scrub_snapshot(&self) -> HostCall<'_, ()> {
        Box::pin(self.metadata.scrub_snapshot())
    }
}

/// The fetchers for each leader, unless `num.replica.fetchers` is set. A fetcher uses one processor at a time, and a node usually
/// follows at least two leaders. Each fetcher holds a response of up to `replica.fetch.response.max.bytes`, by default 10 MiB.
fn default_fetchers(processors: usize, budget_bytes: u64) -> u32 {
    const PROCESSORS_PER_FETCHER: u64 = 2;
    const BUDGET_BYTES_PER_FETCHER: u64 = 128 << 20;
    const FETCHERS_MAX: u64 = 8;
    let by_processors = processors as u64 / PROCESSORS_PER_FETCHER;
    let fetchers =
        by_processors.min(budget_bytes / BUDGET_BYTES_PER_FETCHER).clamp(1, FETCHERS_MAX);
    u32::try_from(fetchers).expect("the number is at most FETCHERS_MAX")
}

#[cfg(test)]
mod tests {
    use super::default_fetchers;

    #[test]
    fn the_fetchers_grow_with_the_processors_and_the_budget() {
        // Each row: processors, the budget in MiB, and fetchers.
        let table =
            [(1, 1024, 1), (3, 1024, 1), (8, 1024, 4), (8, 256, 2), (8, 16, 1), (64, 8192, 8)];
        for (processors, budget_mib, expected) in table {
            assert_eq!(
                default_fetchers(processors, budget_mib << 20),
                expected,
                "{processors}, {budget_mib}"
            );
        }
    }
}
