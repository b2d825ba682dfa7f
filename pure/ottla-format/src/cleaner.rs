//! Rules of the log cleaner, which keeps only the last value of each key (`cleanup.policy=compact`).
//!
//! In `ottla-log`, `cleaning.rs` reads and writes the segments, and `partition/cleaning.rs` puts the new ones in use.

mod range;
mod key_map;
mod transactions;
mod batch;

pub use batch::{CleanedBatch, CleaningRules, LastBatch};
pub use key_map::{KeyMap, SLOT_BYTES};
pub use range::{CleanableRange, LogFacts, groups, next_check_ms, roll_due_ms};
pub use transactions::TransactionTrack;
