//! What replica management needs from the rest of its node. The broker implements these traits.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{ClientOptions, Connection, Error};
use ottla_config::{BrokerConfig, ConfigError};
use ottla_env::Env;
use ottla_log::DataDirs;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

use crate::identity::{NodeIdentity, SharedConfig};
use crate::meters::ReplicationMeters;

/// The parts of the node that each task of this crate clones.
#[derive(Clone)]
pub struct ReplicaHandles<E: Env> {
    pub env: E,
    pub identity: NodeIdentity,
    pub config: SharedConfig,
    pub data_dirs: DataDirs<E>,
    pub meters: Arc<ReplicationMeters>,
    pub security: Arc<dyn HostSecurity<E>>,
    /// The fetchers for each leader, unless `num.replica.fetchers` is set.
    pub default_fetchers: u32,
    /// Limit for the decompressed bytes that the check of a producer's batch has in memory together.
    pub unpack_memory_bytes: usize,
}

/// The node's credentials and users.
pub trait HostSecurity<E: Env>: Send + Sync {
    /// Opens a connection to another broker, with this node's TLS settings and login.
    fn connect<'a>(
        &'a self,
        env: &'a E,
        address: &'a str,
        options: &'a ClientOptions,
    ) -> HostCall<'a, Result<Connection<E>, Error>>;

    /// Checks the users of a configuration before its dynamic settings are applied.
    ///
    /// # Errors
    /// One for each listener whose users are missing or cannot be read.
    fn check_users(&self, config: &BrokerConfig) -> Result<(), Vec<ConfigError>>;
}

/// The cluster's metadata, the active controller and the other brokers. This is apart from [`ReplicaHandles`], because the node
/// creates its metadata driver after the replicas to which that driver applies the metadata.
pub trait HostCluster<E: Env>: Send + Sync {
    /// The latest published metadata image.
    fn image(&self) -> Arc<MetadataImage>;

    /// Asks the active controller to change ISRs. After an error it is unknown whether the change was made.
    fn change_isr(
        &self,
        request: AlterPartitionRequest,
    ) -> HostCall<'_, Result<RetriedResponse<AlterPartitionResponse>, ErrorCode>>;

    /// Asks the active controller to transfer a leadership, and waits at most `limit` for its response.
    fn transfer_leadership(
        &self,
        request: AlterPartitionRequest,
        limit: Duration,
    ) -> HostCall<'_, Result<AlterPartitionResponse, ErrorCode>>;

    /// A shared connection to a live broker, whose requests name topics by id. `None` if the broker cannot be reached.
    fn connection(&self, broker: i32) -> HostCall<'_, Option<Arc<Connection<E>>>>;

    /// Replaces a damaged metadata log or snapshot by a snapshot of the image in memory.
    fn renew_snapshot(&self) -> HostCall<'_, ()>;

    /// Reads the latest metadata snapshot, and replaces it if it is damaged.
    fn scrub_snapshot(&self) -> HostCall<'_, ()>;
}

/// A call to the node that is in progress.
pub type HostCall<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The controller's response to a request that may have been sent more than once.
pub struct RetriedResponse<T> {
    pub response: T,
    /// An earlier attempt got no response, so it may still take effect.
    pub follows_silence: bool,
}
