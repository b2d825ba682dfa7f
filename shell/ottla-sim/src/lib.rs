//! Simulates whole brokers: workloads, faults and checkers, all determined by a seed.
//!
//! A run starts the real broker on a simulated machine, lets clients work, cuts the machine's power again and again,
//! and reads everything back at the end. A history records the responses that clients got. The checkers, one file per
//! promise, compare it with the final state.
//!
//! Modules are listed from the lowest floor up; each uses only those above it.

// A tool: it prints its results.
#![allow(clippy::disallowed_macros)]

pub mod history;

pub mod log;

pub mod passing;

pub mod checkers;

pub mod wire;

pub mod node;

pub mod workload;

pub mod scenarios;

pub mod runner;

#[cfg(feature = "planted")]
pub mod plants;
