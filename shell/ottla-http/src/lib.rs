//! A node's HTTP listener: metrics for Prometheus, and health checks. It only reads. Begin to read in `server`.
//!
//! A module uses only modules that stand before it in this file.

mod exchange;

mod scrapes;

mod routes;

mod server;

mod probe;

pub use probe::probe;
pub use server::HttpServer;
