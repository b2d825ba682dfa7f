//! The command-line tools: Ottla's own commands, and Kafka's scripts. Both read flags and print. They use only Kafka's
//! protocol and the schema registry's HTTP API.
//!
//! Modules are listed lowest first: each uses only those above it.

pub mod exit;
pub mod output;
pub use ottla_config::units;

pub mod outside;

pub mod jaas_file;
pub mod position;
pub mod schedule;
pub mod template;
pub mod text_input;

pub mod scripts;

pub mod commands;
