//! Streams groups (KIP-1071): the members of a Kafka Streams application send its topology, and the coordinator derives the
//! internal topics and the tasks, assigns the tasks, and each member reconciles with its part through heartbeats.
//!
//! ```text
//!   topology + topics ──► layout ──► group epoch + 1 ──► target assignment ──► current assignment
//!                           │         also for members    `sticky`              a task has one active owner,
//!                           ▼         and settings                              and one copy in a process
//!                     missing internal topics: the handler creates them
//! ```
//!
//! The group is in records. Timers, reported offsets, the epoch of the endpoints and a request to shut down are only in
//! memory.

mod assign;
mod command;
mod describe;
mod draft;
mod endpoints;
mod group;
mod heartbeat;
mod identity;
mod layout;
mod leave;
mod member;
mod memory;
mod offsets;
mod reconcile;
mod sticky;
mod task;
mod topology;
mod validate;

pub(crate) mod records;

pub(crate) use assign::end_first_delay;
pub(crate) use command::carry_out;
pub use command::{StreamsCommand, StreamsHeartbeat, StreamsOptions, StreamsReply};
pub(crate) use draft::delete;
pub use group::StreamsGroup;
pub(crate) use heartbeat::expect_all;
pub use layout::MISSING_INTERNAL_TOPICS;
pub(crate) use leave::timeout;
pub(crate) use memory::StreamsMemory;
pub use records::StreamsRecord;
pub use validate::usable_topics;
