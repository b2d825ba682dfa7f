//! Simulates whole quorums in one thread with the real state machine. The simulated disk loses what was not
//! synced. The network loses, delays, duplicates and blocks messages. Raft's guarantees are checked after
//! every step.

#![allow(clippy::unwrap_used)] // A failed unwrap fails the test.
#![allow(clippy::disallowed_macros)] // Tests may print.
mod disk;
mod forgotten;
mod founding;
mod leader_gone;
mod model;
mod promises;
mod quorum;
mod schedules;
mod upgrade;
mod voters;
mod world;
