//! A simulated world controlled by a seed: one thread, virtual time, disks that lose unsynced data
//! and faulty networks. The same seed gives exactly the same run.
//!
//! Nothing here uses the real clock, disk, network or random numbers. For reproducible runs the
//! caller must start every `select!` with `biased;` and must not depend on the order of a std
//! `HashMap`.

// Lowest module first: a module uses only those listed above it.
mod random;

mod trace;

mod spinning;

mod panics;

pub mod disk;

mod timers;

mod network;

mod core;

mod stream;

mod env;

mod simulation;

mod store;

#[cfg(test)]
mod tests;

pub use core::here;
pub use disk::{Call, DiskFault, Errno, LossPlan, Op, Recording, SimDisk, SimFile, SimLock};
pub use env::{SimEnv, SimSleep};
pub use panics::panic_point;
pub use random::Random;
pub use simulation::Sim;
pub use spinning::SpinLimits;
pub use store::{SimStore, StoreTrouble};
pub use stream::{SimListener, SimReader, SimStream, SimWriter};
