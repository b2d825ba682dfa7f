//! Tests the client against real brokers in simulation: lost connections, moved coordinators and timeouts.

#![allow(clippy::unwrap_used)] // Unwrapping fails the test.

mod admin;
mod copiers;
mod groups;
mod lookups;
mod other_clusters;
mod rejections;
mod share;
mod stuck;
mod surveys;
mod transactions;
mod truncation;
mod waits;
mod walk;
mod world;
