//! Commands that talk to a running cluster: topics, records, groups, cluster state, measurements.
//!
//! Results go to standard output, as tables for people or JSON for programs; notes go to standard error. Commands use
//! only the Kafka protocol and the schema registry's HTTP API.

use clap::ValueEnum;
use ottla_admin::{CommandResult, Failure};

#[cfg(feature = "commands")]
use crate::{position, template, text_input};

mod profiles;
mod login;
mod connection;
#[cfg(feature = "commands")]
mod registry;
#[cfg(feature = "commands")]
mod decoding;
#[cfg(feature = "commands")]
mod filtering;
pub mod record_json;
pub mod table;
#[cfg(feature = "commands")]
mod stall;

#[cfg(feature = "commands")]
pub mod acl;
#[cfg(feature = "commands")]
pub mod queue;
#[cfg(feature = "commands")]
pub mod quota;
#[cfg(feature = "commands")]
pub mod cluster;
#[cfg(feature = "commands")]
pub mod cert;
#[cfg(feature = "commands")]
pub mod consume;
#[cfg(feature = "commands")]
mod loss_guard;
#[cfg(feature = "commands")]
pub mod config;
pub mod endpoint;
#[cfg(feature = "commands")]
pub mod group;
#[cfg(feature = "commands")]
pub mod names;
#[cfg(feature = "commands")]
pub mod perf;
#[cfg(feature = "commands")]
pub mod produce;
#[cfg(feature = "commands")]
pub mod sign_on;
#[cfg(feature = "commands")]
pub mod profile;
#[cfg(feature = "commands")]
pub mod token;
pub mod scripts;
#[cfg(feature = "commands")]
pub mod top;
#[cfg(feature = "commands")]
pub mod topic;
#[cfg(feature = "commands")]
pub mod schema;
#[cfg(feature = "commands")]
pub mod txn;
#[cfg(feature = "commands")]
pub mod user;
#[cfg(feature = "commands")]
pub mod apply;

pub use connection::ClusterFlags;
pub use login::security as client_security;
#[cfg(feature = "commands")]
pub use registry::{RegistryFlags, SchemaLookup};

/// A command that describes many topics or groups asks for so many at once, so that their round trips overlap.
#[cfg(feature = "commands")]
const CONCURRENT_MAX: usize = 16;

/// Format of the results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
pub enum Format {
    /// For people.
    #[default]
    Text,
    /// One JSON document.
    Json,
    /// One JSON document per line.
    Jsonl,
}

impl Format {
    /// Formats a list for this output format: `table` for text, or `objects` as one JSON array or as one JSON object per line.
    fn list(self, table: &table::TextTable, objects: Vec<serde_json::Value>) -> String {
        match self {
            Format::Text => table::text(table),
            Format::Json => format!("{:#}\n", serde_json::Value::from(objects)),
            Format::Jsonl => objects.iter().map(|object| format!("{object}\n")).collect(),
        }
    }
}
