//! One replica of one partition as a state machine: it takes an event and the time, and returns actions. It never waits, and never
//! reads a clock, a disk or a socket.
//!
//! ```text
//!   a follower's fetch, durable records,       the leader's response,
//!   the controller's response, the time        the leader's bounds, the time
//!                 │                                        │
//!                 ▼                                        ▼
//!   Leader::handle(now, event, &mut actions)   Follower::handle(now, log, event, &mut actions)
//!                 │                                        │
//!   raise the high watermark,                  append, truncate, restart, raise the high
//!   propose another ISR                        watermark and the log start, ask for bounds
//! ```
//!
//! Leader and follower are different types, so a leader cannot truncate its own log. The controller decides which of them a replica
//! is. Each change of leader starts a new state machine.
//!
//! Ottla is stricter than Apache Kafka in one point: a replica counts for the high watermark only up to its durable
//! records. So every committed record is on stable storage of all members of the ISR.

// Lowest layer first: a module uses only those above it.
mod delay;

mod slow_brokers;

mod catch_up;

mod progress;

mod throttle;

pub mod isr;

pub mod leader;

pub mod follower;

pub use follower::{FetchPoint, Follower, LogBounds};
pub use isr::{Isr, IsrMember};
pub use leader::{Leader, PartitionState};
pub use progress::Lag;
pub use slow_brokers::{BrokerSpeed, SlowBrokers};
pub use throttle::Throttle;
