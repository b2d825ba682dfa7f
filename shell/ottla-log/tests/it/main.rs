//! Black-box tests of a data directory.

#![allow(clippy::unwrap_used)] // Tests may panic.
#![allow(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

mod aside;
mod basic;
mod cleaner;
mod crash;
mod damage;
mod damaged_truncations;
mod erasure;
mod migration;
mod lookups;
mod lost_writes;
mod missing;
mod model;
mod moves;
mod pace;
mod transient_errors;
mod rebuilt;
mod replica;
mod retained;
mod retention;
mod livelock;
mod starts;
mod world;
