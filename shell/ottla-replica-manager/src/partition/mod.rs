//! The partitions with a replica on this node: found by topic name or id, with their leader or follower state and the
//! requests that wait for them. `ottla-log` stores their records.

pub(crate) mod watchers;

pub(crate) mod commits;

pub(crate) mod replica_context;

mod whole_copy;

mod replica;

pub(crate) mod hosted;

mod early_acks;

mod tiered;

pub mod gap_field;

pub(crate) mod follow;

mod moving;

pub(crate) mod registry;
