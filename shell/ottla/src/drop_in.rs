//! Drop-in replacements for Kafka's container images, its start scripts, ZooKeeper and Confluent's schema registry.

use std::path::Path;

use ottla_tools::exit::Exit;
use ottla_tools::output;

pub(crate) mod container;
pub(crate) mod logins;
pub(crate) mod volumes;
pub(crate) mod zookeeper;

#[cfg(feature = "schemas")]
mod schema_registry;
pub(crate) mod server_scripts;

const REGISTRY_SCRIPT: &str = "schema-registry-start";

/// Runs a registry if this process was called as [`REGISTRY_SCRIPT`], by its name or by its first argument.
pub(crate) fn run_schema_registry() -> Option<Exit> {
    let words: Vec<_> = std::env::args_os().collect();
    let is_script = |word| Path::new(word).file_name() == Some(REGISTRY_SCRIPT.as_ref());
    let at = words.iter().take(2).position(is_script)?;
    let Err(message) = serve_schemas(&words[at + 1..]) else { return Some(Exit::Done) };
    output::eprint_line(&format!("error: {message}"));
    Some(Exit::Failed)
}

#[cfg(feature = "schemas")]
use schema_registry::run as serve_schemas;

#[cfg(not(feature = "schemas"))]
fn serve_schemas(_: &[std::ffi::OsString]) -> Result<(), String> {
    Err(crate::features::needs(REGISTRY_SCRIPT, "schemas"))
}
