//! Tests of the planner and the balancer on clusters that exist only as a `BalanceView`.

#![allow(clippy::unwrap_used)]

mod balancer;
mod exhaustive;
mod goals;
mod large;
mod new_replicas;
mod world;
