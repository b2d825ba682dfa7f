//! The flags that say where the schema registry is, and the search for it.

use clap::Args;

mod access;
mod locate;
mod lookup;

pub(super) use access::{RegistryFinder, checked_url};
pub(super) use locate::RegistryAbsence;
pub use lookup::SchemaLookup;
pub(super) use lookup::schema_route;

/// The address of the schema registry.
#[derive(Debug, Clone, Default, Args)]
pub struct RegistryFlags {
    /// URL of the schema registry; several are separated by commas. By default OTTLA_REGISTRY, that of the profile,
    /// schema.registry.url of --command-config, or the one that the brokers name.
    #[arg(long, value_name = "URL")]
    pub(super) registry: Option<String>,
}
