//! Groups and their offsets. `hard` is the replicated state; `soft` is the state of rebalances, which only exists in
//! memory.

pub mod metadata;

pub mod committed;

pub mod records;

pub mod command;

pub mod event;

pub mod history;

pub mod hard;

pub mod undo;

pub(crate) mod step;

pub mod classic;

pub mod consumer;

pub mod share;
pub mod streams;

pub mod soft;

pub(crate) mod offsets;

pub(crate) mod delete;

pub(crate) mod describe;

pub(crate) mod list;

pub mod shard;
