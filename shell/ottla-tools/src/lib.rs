//! The command-line tools: Ottla's own commands, and Kafka's scripts. Both read flags and print. They use only Kafka's
//! protocol and the schema registry's HTTP API.
//!
//! Modules are listed lowest first: each uses only those above it.

#![cfg_attr(
    not(feature = "commands"),
    allow(dead_code, reason = "the rest has parts that only commands use")
)]

pub mod output;
#[cfg(feature = "commands")]
mod warnings;

pub mod exit;
pub use ottla_config::units;

pub mod outside;

pub mod jaas_file;
#[cfg(feature = "commands")]
pub mod position;
#[cfg(feature = "commands")]
pub mod schedule;
#[cfg(feature = "commands")]
pub mod template;
#[cfg(feature = "commands")]
pub mod text_input;

#[cfg(feature = "commands")]
pub mod scripts;

pub mod commands;
