//! Checks a recorded history of client requests and responses against Kafka's guarantees (*promises*), as Jepsen does.
//!
//! It does not matter where a history comes from: the simulator adds it event by event, and tests of real processes write JSON
//! lines into any number of files. The check takes O(n log n) time.
//!
//! Lowest layer first: each module uses only those above it.

pub mod event;

pub mod names;

pub mod history;

pub mod lines;

mod case;

pub mod verdict;

pub mod watch;

mod checkers;

mod judgement;

pub use event::{Event, RecordPlace, What};
pub use history::History;
pub use judgement::{judge, promises};
pub use verdict::{Verdict, Violation};
