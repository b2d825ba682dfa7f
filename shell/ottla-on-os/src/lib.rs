//! The broker, compiled once for the operating system.
//!
//! The broker is generic over its environment, so each crate that calls `Broker::start` would compile all of it again.
//! The functions here are not generic and box their futures: their callers only link (ADR 31).

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use ottla_broker::callers::{CallerGateway, CallerLogin, CallerRefusal, Credentials, HttpCaller};
use ottla_broker::{Broker, Claim, StartError};
use ottla_client::Client;
use ottla_config::Layers;
use ottla_env::os::{OsEnv, OsStream};
use ottla_registry::{RegistryOptions, SchemaRegistry};

/// A node that starts.
pub type StartingOsNode = Pin<Box<dyn Future<Output = Result<Broker<OsEnv>, StartError>> + Send>>;

/// Starts a node: see [`Broker::start`].
pub fn start(env: OsEnv, layers: Layers) -> StartingOsNode {
    start_as(Claim::Own, env, layers)
}

/// Starts a node with its schema registry: see [`Broker::start_as`].
#[inline(never)]
pub fn start_as(claim: Claim, env: OsEnv, layers: Layers) -> StartingOsNode {
    Box::pin(async move {
        let mut broker = Broker::start_as(claim, env, layers).await?;
        let client = client_of(&broker.callers(), &HttpCaller::node());
        broker.attach_schemas(schemas_of(client, RegistryOptions::default()));
        Ok(broker)
    })
}

/// A schema registry: see [`SchemaRegistry::new`].
#[inline(never)]
pub fn schemas_of(client: Client<OsEnv>, options: RegistryOptions) -> Arc<SchemaRegistry> {
    Arc::new(SchemaRegistry::new(client, options))
}

/// Stops a node: see [`Broker::shutdown`].
#[inline(never)]
pub fn shutdown(broker: Broker<OsEnv>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(broker.shutdown())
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
