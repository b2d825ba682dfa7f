//! The broker, compiled once for the operating system.
//!
//! The broker is generic over its environment, so each crate that calls `Broker::start` would compile all of it again.
//! The functions here are not generic and box their futures: their callers only link (ADR 31).

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use ottla_broker::callers::{CallerGateway, CallerLogin, CallerRefusal, Credentials, HttpCaller};
use ottla_broker::storage::{self, SavedMetadata};
use ottla_broker::{Broker, Claim, Monitor, PageOptions, StartError};
use ottla_client::Client;
use ottla_config::{BrokerConfig, Layers};
use ottla_env::os::{OsEnv, OsStream};
use ottla_log::{DataDirOptions, DataDirs, OpenError};
use ottla_raft::OffsetAndEpoch;

/// A node that starts.
pub type StartingOsNode = Pin<Box<dyn Future<Output = Result<Broker<OsEnv>, StartError>> + Send>>;

/// Starts a node: see [`Broker::start`].
pub fn start(env: OsEnv, layers: Layers) -> StartingOsNode {
    start_as(Claim::Own, env, layers)
}

/// Starts a node: see [`Broker::start_as`].
#[inline(never)]
pub fn start_as(claim: Claim, env: OsEnv, layers: Layers) -> StartingOsNode {
    Box::pin(Broker::start_as(claim, env, layers))
}

/// Gives a node the store of its tier: see [`Broker::attach_tier`].
#[inline(never)]
pub fn attach_tier(broker: &mut Broker<OsEnv>, store: Arc<dyn ottla_env::store::Store>) {
    broker.attach_tier(store);
}

/// Stops a node: see [`Broker::shutdown`].
#[inline(never)]
pub fn shutdown(broker: Broker<OsEnv>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(broker.shutdown())
}

/// Work on the directories of a stopped node.
pub type StorageWork<'a, T, F> = Pin<Box<dyn Future<Output = Result<T, F>> + Send + 'a>>;

/// Prepares the directories of a stopped node for Apache Kafka: see [`DataDirs::export`].
#[inline(never)]
pub fn export(env: &OsEnv, options: Vec<DataDirOptions>) -> StorageWork<'_, usize, OpenError> {
    Box::pin(DataDirs::export(env, options))
}

/// Reads the metadata of a stopped node: see [`storage::save_metadata`].
#[inline(never)]
pub fn save_metadata<'a>(
    env: &'a OsEnv,
    config: &'a BrokerConfig,
) -> StorageWork<'a, SavedMetadata, String> {
    Box::pin(storage::save_metadata(env, config))
}

/// Begins a quorum from saved metadata: see [`storage::recover_quorum`].
#[inline(never)]
pub fn recover_quorum<'a>(
    env: &'a OsEnv,
    config: &'a BrokerConfig,
    saved: &'a SavedMetadata,
) -> StorageWork<'a, OffsetAndEpoch, String> {
    Box::pin(storage::recover_quorum(env, config, saved))
}

/// A login that is being checked.
pub type CheckedLogin<'a> =
    Pin<Box<dyn Future<Output = Result<CallerLogin, CallerRefusal>> + Send + 'a>>;

/// Checks the login of an HTTP caller: see [`CallerGateway::log_in`].
#[inline(never)]
pub fn log_in<'a>(
    gateway: &'a CallerGateway<OsEnv>,
    peer: SocketAddr,
    credentials: Credentials<'a>,
) -> CheckedLogin<'a> {
    Box::pin(gateway.log_in(peer, credentials))
}

/// A client that acts as `caller`: see [`CallerGateway::client`].
#[inline(never)]
pub fn client_of(gateway: &CallerGateway<OsEnv>, caller: &HttpCaller) -> Client<OsEnv> {
    gateway.client(caller, OsStream::pair)
}

/// A page of metrics that is being written.
pub type PageWork<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// Writes the metrics of a node: see [`Monitor::node_page`].
#[inline(never)]
pub fn node_page<'a>(
    monitor: &'a Monitor<OsEnv>,
    options: PageOptions,
    sink: &'a mut (dyn FnMut(Vec<u8>) + Send),
) -> PageWork<'a> {
    Box::pin(monitor.node_page(options, sink))
}

/// Writes the metrics of the cluster: see [`Monitor::cluster_page`].
#[inline(never)]
pub fn cluster_page<'a>(
    monitor: &'a Monitor<OsEnv>,
    options: PageOptions,
    sink: &'a mut (dyn FnMut(Vec<u8>) + Send),
) -> PageWork<'a> {
    Box::pin(monitor.cluster_page(options, sink))
}
