//! The share coordinator (KIP-932) as a replicated state machine: one shard is one partition of `__share_group_state`. It stores
//! the progress of each share group in each partition. The partition's leader reads and writes that state, and the group's
//! coordinator creates and deletes it.

pub mod progress;

mod tree;

pub mod records;

pub mod operation;

pub mod wire;

pub mod shard;
