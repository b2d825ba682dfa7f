//! Brings a cluster to the state that files declare (ADR 64), for `ottla apply` and for a node that starts. It reads no flags and
//! prints nothing.
//!
//! Modules are listed lowest first: each uses only those above it.

mod yaml;
mod declaration;
mod own_format;
mod strimzi;
mod create_topics;
pub mod files;

mod change;
pub mod data_loss;
mod passwords;
mod cluster_state;
mod ownership;
mod defaults;
mod plan;
mod next_run;
pub mod lockout;
pub mod remaining_rights;
mod schemas;
mod execution;
mod run;
mod export;
mod startup;

#[cfg(test)]
mod tests;

pub use cluster_state::ClusterState;
pub use declaration::Declaration;
pub use execution::{Execution, ExecutionMode};
pub use export::export;
pub use ottla_admin::registry::LocalRegistry;
pub use plan::{Plan, PlanOptions};
pub use run::ApplyRun;
pub use schemas::SchemaPlan;
pub use startup::{ApplyOutcome, StartupApply, StartupSources};
