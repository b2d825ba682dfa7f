//! The transaction coordinator as a replicated state machine: one shard is one partition of `__transaction_state`.
//!
//! A transaction ends in two steps. The decision to commit or abort is a record of this shard (`Prepare…`). When that is
//! committed, the driver writes markers to all partitions of the transaction, and the shard notes it (`Complete…`). After
//! a failure the next leader repeats the second step.
//!
//! Clients speak one of two protocols. With the older one a producer keeps its epoch, and adds partitions itself. With the newer
//! one (KIP-890) each commit or abort bumps the epoch, and the partition's leader adds the partition. A transactional id may switch
//! between the protocols with each transaction.

pub mod transaction;

pub mod records;

pub mod list;

pub mod command;

pub mod soft;

pub(crate) mod step;

mod init_producer_id;

mod add_partitions;

mod end;

mod expire;

pub mod shard;
