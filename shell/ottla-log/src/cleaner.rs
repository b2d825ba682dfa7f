//! Rules of the log cleaner, which keeps only the last value of each key (`cleanup.policy=compact`). Pure.
//!
//! `cleaning.rs` reads and writes the segments, and `partition/cleaning.rs` puts the new ones in use.

mod range;
mod key_map;
mod transactions;
mod batch;

pub(crate) use batch::{CleanedBatch, CleaningRules, LastBatch};
pub(crate) use key_map::{KeyMap, SLOT_BYTES};
pub(crate) use range::{CleanableRange, LogFacts, groups, next_look_ms, roll_due_ms};
pub(crate) use transactions::TransactionTrack;
