//! The targets, by kind of input.

pub mod batches;
pub mod codecs;
pub mod config;
pub mod connection;
pub mod disk;
pub mod logins;
pub mod logs;
pub mod schemas;
pub mod telemetry;
pub mod tls;
pub mod wire;
