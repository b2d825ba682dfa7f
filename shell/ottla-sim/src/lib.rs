//! Simulates whole brokers: workloads, faults and checkers, all determined by a seed.
//!
//! A run starts the real broker on a simulated machine, lets clients work, cuts the machine's power again and again, and reads
//! everything back at the end. A history records the responses that clients got. The checkers, one file per invariant, compare
//! it with the final state.
//!
//! Each module uses only the modules that are listed before it.

// This crate is a command-line tool, so it prints its results.
#![allow(clippy::disallowed_macros)]

pub mod history;

pub mod log;

pub mod temporary_faults;

pub mod checkers;

pub mod wire;

pub mod node;

pub mod workload;

pub mod scenarios;

pub mod runner;

#[cfg(feature = "planted")]
pub mod plants;
