//! TLS from Kafka's `ssl.*` settings, on rustls. This crate opens no file and no socket: callers pass in a function that reads
//! files, and the streams. Errors are texts for people. They say how to fix the problem, and never contain a password or a key.
//!
//! A module uses only those listed above it.

mod der;
mod name;
mod mapping;
mod advice;
mod curves;
mod trust;
mod identities;
mod store;
mod settings;
mod policy;
mod session;
mod server;
mod client;
mod development;
mod inspection;

pub use advice::{certificate_refusal, handshake_failure};
pub use client::ClientTls;
pub use development::DevelopmentCa;
pub use inspection::{CertificateReport, StoreFile, inspect};
pub use name::distinguished_name;
pub use server::{AcceptedTls, ServerTls};
pub use session::TlsSession;
pub use settings::{STORE_BYTES_MAX, SYSTEM_ROOTS, TlsSettings};
