//! The node: network, API handlers, partitions and drivers. Begin to read in `broker`.
//!
//! A module uses only modules that stand before it in this file.

mod line_limit;

mod security;

mod identity;

mod phase;

mod log;

mod resource_limits;

pub mod activity;

mod meters;

mod loggers;

mod telemetry;

mod backups;

mod home;

mod founding;

mod tier;

mod partition;

mod drivers;

mod node;

mod api;

mod net;

mod metrics;

pub mod callers;

mod node_tasks;

mod broker;

pub mod storage;

#[cfg(feature = "fuzzing")]
pub mod fuzzing;

pub use broker::{Broker, Claim, StartError, check_security};
pub use drivers::lifecycle::LifecycleError;
pub use founding::FormatError;
pub use home::find_metadata;
pub use loggers::Loggers;
pub use metrics::{Dialects, Monitor, PageOptions, metrics_reference};
pub use net::gate::LentPlace;
pub use security::sources::{https_settings, security_towards_brokers};
