//! The settings of a registry.

use ottla_protocol::Str;
use ottla_schema::CompatibilityLevel;

/// The default is that of a registry inside a node.
#[derive(Debug, Clone)]
pub struct RegistryOptions {
    pub topic: Str,
    /// The group in which other vendors' registries elect their writer.
    pub group: Str,
    /// Replicas of a new topic, if the cluster has this many brokers. `None` leaves it to Ottla's controller.
    pub replication_factor: Option<i16>,
    /// The compatibility level that applies if no record sets one.
    pub default_level: CompatibilityLevel,
    /// The registry's part of the memory budget, in bytes: for parsed schemas, and for parsing.
    pub memory_bytes: usize,
}

impl Default for RegistryOptions {
    fn default() -> RegistryOptions {
        RegistryOptions {
            topic: Str::from_static("_schemas"),
            group: Str::from_static("schema-registry"),
            replication_factor: None,
            default_level: CompatibilityLevel::Backward,
            memory_bytes: 256 << 20,
        }
    }
}
