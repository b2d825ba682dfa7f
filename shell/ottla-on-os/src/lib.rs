//! The broker, compiled once for the operating system.
//!
//! The broker is generic over its environment, so each crate that calls `Broker::start` would compile all of it again.
//! The functions here are not generic and box their futures: their callers only link (ADR 31).

use std::pin::Pin;

use ottla_broker::{Broker, Claim, StartError};
use ottla_config::Layers;
use ottla_env::os::OsEnv;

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

/// Stops a node: see [`Broker::shutdown`].
#[inline(never)]
pub fn shutdown(broker: Broker<OsEnv>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(broker.shutdown())
}
