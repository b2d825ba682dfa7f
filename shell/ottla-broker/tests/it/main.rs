//! Tests a running node through its sockets, on the operating system and in simulation.

#![allow(clippy::unwrap_used, clippy::disallowed_macros)]

// Scenarios that run in both environments are generic. This import lets them link the broker that `ottla-on-os` has compiled,
// instead of compiling it again.
use ottla_on_os as _;

#[macro_use]
mod world;

mod bad_input;
mod clean_up;
mod cluster;
mod compaction;
mod deletes;
mod directories;
mod disks;
mod failing;
mod fetch;
mod full_disk;
mod groups;
mod lessons;
mod limits;
mod login;
mod metadata;
mod missing;
mod overload;
mod produce;
mod producers;
mod queues;
mod quorum;
mod replication;
mod rights;
mod settings;
mod start;
mod swaps;
mod tier;
mod tls;
mod transactions;
