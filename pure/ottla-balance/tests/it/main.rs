//! The planner and the balancer on clusters that are only a view.

#![allow(clippy::unwrap_used)]

mod balancer;
mod exhaustive;
mod goals;
mod large;
mod world;
