//! Tests of the `ottla` binary from outside: real processes, real sockets on loopback, free ports.

// Tests from outside use the operating system's clock and sockets directly.
#![allow(clippy::unwrap_used, clippy::disallowed_types, clippy::disallowed_methods)]

mod acls;
mod apply;
mod cluster;
mod commands;
mod config;
mod data_dir;
mod defaults;
mod help;
mod http;
mod missing;
mod disks;
mod monitoring;
mod node;
mod mistakes;
mod other_clusters;
mod perf;
mod queues;
mod readers;
mod portable;
mod released;
mod schema_commands;
mod scripts;
mod secrets;
mod server;
mod shell;
mod storage;
mod tables;
mod tls;
mod top;
mod transactions;
