//! Commands that talk to a running cluster: topics, records, groups, cluster state, measurements.
//!
//! Results go to standard output, as tables for people or JSON for programs; notes go to standard error. Commands use
//! only the Kafka protocol and the schema registry's HTTP API.

use clap::ValueEnum;

use crate::exit::Exit;
use crate::{position, template, text_input};

mod failure;
mod login;
mod profiles;
mod connection;
mod registry;
mod decoding;
pub mod record_json;
pub mod table;
mod stall;

pub mod acl;
pub mod queue;
pub mod quota;
pub mod cluster;
pub mod cert;
pub mod config;
pub mod consume;
pub mod endpoint;
pub mod group;
pub mod names;
pub mod perf;
pub mod produce;
pub mod profile;
pub mod token;
pub mod scripts;
pub mod top;
pub mod topic;
pub mod schema;
pub mod txn;
pub mod user;

pub use connection::ClusterFlags;
use failure::Failure;
pub use login::security as client_security;

/// How the program ends, or why the command failed.
type CommandResult<T = Exit> = Result<T, Failure>;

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
    /// A list as this table, as an array of these objects, or as one object a line.
    fn list(self, table: &table::TextTable, objects: Vec<serde_json::Value>) -> String {
        match self {
            Format::Text => table::text(table),
            Format::Json => format!("{:#}\n", serde_json::Value::from(objects)),
            Format::Jsonl => objects.iter().map(|object| format!("{object}\n")).collect(),
        }
    }
}
