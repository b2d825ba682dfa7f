//! The reading part of Iceberg's REST catalog (`rest-catalog-open-api.yaml` in Apache Iceberg), for the tables in one store (ADR 72).
//!
//! It has no state: each request asks the store. It hands out no credentials, so a reader needs its own for the files.
//!
//! Modules are listed lowest first: each uses only those above it.

mod error;
mod tables;
mod routes;

pub use routes::LakeCatalog;
