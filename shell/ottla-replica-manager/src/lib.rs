//! The replicas on one node, like Kafka's `ReplicaManager`: their roles, replication, ISR changes, moves between data directories,
//! repair, compaction and tiered storage. It knows nothing of client connections, request handlers or coordinators.
//!
//! The broker finds a [`HostedPartition`] in the [`PartitionRegistry`], and appends to its log or reads it. [`ReplicaDriver`]
//! applies each metadata change to the registry. What this crate needs in return is in [`ReplicaHandles`] and [`HostCluster`].
//! The documentation of `ottla-broker` opens with the states and invariants of a hosted partition.
//!
//! A module uses only modules that stand before it in this file.

mod durations;

mod identity;

pub mod meters;

mod host;

mod search_limit;

mod tier;

mod partition;

mod drivers;

pub use drivers::cleaner::start_cleaner;
pub use drivers::fetchers::UnreachableLeaders;
pub use drivers::isr::IsrDriver;
pub use drivers::moves::MoveDriver;
pub use drivers::repair::{REPAIRING_REPLICA, start_repairs};
pub use drivers::replica::ReplicaDriver;
pub use drivers::shutdown::ReplicaShutdown;
pub use drivers::tier::{TierDriver, without_store};
pub use durations::{idle_check_interval, milliseconds, rough};
pub use host::{HostCall, HostCluster, HostSecurity, ReplicaHandles, RetriedResponse};
pub use identity::{NodeIdentity, SharedConfig};
pub use partition::commits::{CommitDelay, Ticket};
pub use partition::gap_field;
pub use partition::hosted::{HostedPartition, Leadership};
pub use partition::registry::{HostedTopic, PartitionRegistry, is_internal};
pub use partition::replica_context::{PartitionKey, ReplicaContext, ReplicationThrottle};
pub use partition::watchers::{FetchIsolation, PartitionWatchers, Registration, Waiter};
pub use tier::{
    CONSUMER_BYTES_MIN, CacheLookup, NodeTier, SLOW_AFTER, TierDelay, TierHost, TierOwnership,
    TierRead, TierWait,
};
