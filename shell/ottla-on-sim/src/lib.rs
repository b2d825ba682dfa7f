//! The broker, compiled once for the simulator.
//!
//! The broker is generic over its environment, so each crate that calls `Broker::start` would compile all of it again.
//! The functions here are not generic and box their futures: their callers only link (ADR 31).

use std::pin::Pin;
use std::sync::Arc;

use ottla_broker::{Broker, Claim, StartError};
use ottla_config::Layers;
use ottla_env::sim::SimEnv;

/// A node that starts.
pub type StartingSimNode = Pin<Box<dyn Future<Output = Result<Broker<SimEnv>, StartError>> + Send>>;

/// Starts a node: see [`Broker::start`].
pub fn start(env: SimEnv, layers: Layers) -> StartingSimNode {
    start_as(Claim::Own, env, layers)
}

/// Starts a node: see [`Broker::start_as`].
#[inline(never)]
pub fn start_as(claim: Claim, env: SimEnv, layers: Layers) -> StartingSimNode {
    Box::pin(Broker::start_as(claim, env, layers))
}

/// Gives a node the store of its tier: see [`Broker::attach_tier`].
#[inline(never)]
pub fn attach_tier(broker: &mut Broker<SimEnv>, store: Arc<dyn ottla_env::store::Store>) {
    broker.attach_tier(store);
}

/// Stops a node: see [`Broker::shutdown`].
#[inline(never)]
pub fn shutdown(broker: Broker<SimEnv>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(broker.shutdown())
}
