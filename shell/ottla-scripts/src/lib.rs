//! Kafka's own scripts and kcat, with their flags, output and exit codes (ADR 20).
//!
//! Other programs read this output, so standard output has the originals' texts, with their oddities. Standard error has
//! Ottla's own words. The scripts use only Kafka's protocol. The public modules are shared with Ottla's own commands.
//!
//! Modules are listed lowest first: each uses only those above it.

pub mod position;
pub mod schedule;
pub mod template;
pub mod text_input;

mod java;
mod error;
mod layout;
mod flags;
mod files;
pub mod properties;
mod call;
mod script;
mod requests;
mod reading;
mod sending;

mod api_versions;
mod console_consumer;
mod console_producer;
mod cub;
mod topics;

pub use call::ReadSecurity;
pub use script::ClientScript;

/// All scripts of this crate.
pub const SCRIPTS: &[ClientScript] = &[
    api_versions::SCRIPT,
    console_consumer::SCRIPT,
    console_producer::SCRIPT,
    cub::SCRIPT,
    topics::SCRIPT,
];
