//! Kafka's own scripts and kcat, with their flags, output and exit codes (ADR 20).
//!
//! Other programs read this output, so standard output has the originals' texts, with their oddities. Standard error has
//! Ottla's own words. The scripts use only Kafka's protocol.
//!
//! Modules are listed lowest first: each uses only those above it.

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

mod acls;
mod api_versions;
pub(crate) mod cat;
mod cluster;
mod configs;
mod console_consumer;
mod console_producer;
mod console_share_consumer;
mod groups;
mod consumer_groups;
mod consumer_perf;
mod cub;
mod delete_records;
mod features;
mod get_offsets;
mod leader_election;
mod log_dirs;
mod metadata_quorum;
mod producer_perf;
mod reassign;
mod share_groups;
mod streams_groups;
mod topics;
mod transactions;

pub use call::ReadSecurity;
pub use script::ClientScript;

/// The scripts that are clients.
pub const SCRIPTS: &[ClientScript] = &[
    acls::SCRIPT,
    api_versions::SCRIPT,
    cat::SCRIPT,
    cluster::SCRIPT,
    configs::SCRIPT,
    console_consumer::SCRIPT,
    console_producer::SCRIPT,
    console_share_consumer::SCRIPT,
    consumer_groups::SCRIPT,
    consumer_perf::SCRIPT,
    cub::SCRIPT,
    delete_records::SCRIPT,
    features::SCRIPT,
    get_offsets::SCRIPT,
    groups::SCRIPT,
    leader_election::SCRIPT,
    log_dirs::SCRIPT,
    metadata_quorum::SCRIPT,
    producer_perf::SCRIPT,
    reassign::SCRIPT,
    share_groups::SCRIPT,
    streams_groups::SCRIPT,
    topics::SCRIPT,
    transactions::SCRIPT,
];
