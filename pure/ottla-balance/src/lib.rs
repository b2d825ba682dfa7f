//! Balances a cluster (ADR 49). Nothing here moves a replica: the callers do.
//!
//! - [`BalanceView`]: brokers, disks and partitions at one moment.
//! - [`BrokerLoad`]: the sizes and the traffic that a broker reports.
//! - [`choose_disk`]: the disk on which a broker creates a replica.
//! - [`plan`]: all moves that balance a view, each with its reason. It serves the command and the controller.
//! - [`Balancer`]: the active controller's state between plans. It decides which moves of a plan begin, and when.
//! - [`BalanceReport`]: the balancer's state, for the console.

// Lowest layer first: a module uses only those listed before it.
mod load;

mod view;

mod history;

mod moves;

mod disk_fill;

mod new_replica;

mod model;

mod level;

mod replace;

mod disks;

mod spread;

mod bytes;

mod directories;

mod leaders;

mod planner;

mod report;

mod balancer;

pub use balancer::{BalanceRound, Balancer, BalancerSettings};
pub use history::BalanceHistory;
pub use load::{BrokerLoad, LedTopic, LoadNotes, TrafficByPartition, traffic_between};
pub use moves::{BalancePlan, BalanceProblem, MoveReason, ProposedMove, RelievedDisks};
pub use new_replica::{DiskCandidate, choose_disk};
pub use planner::{PlanGoals, plan};
pub use report::{BalanceReport, ReportedMove};
pub use view::{
    BalanceView, BrokerFuture, BrokerView, DiskSpace, DiskView, PartitionView, ReplicaView,
};
