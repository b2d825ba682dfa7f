//! An HTTP server, and a node's metrics and health checks. Other crates add their routes to its `table`, and `dispatch` passes each
//! request to one of them. Handlers act with the permissions of their caller (ADR 39).
//!
//! A module uses only modules that stand before it in this file.

pub mod error;

pub mod memory;

pub mod work;

pub mod spelling;

pub mod fields;

mod base_url;

pub mod answer;

mod scrapes;

pub mod idle;

pub mod started;

#[cfg(feature = "schemas")]
mod registry;

mod slots;

pub mod peer;

pub mod request_body;

pub mod call;

pub mod route;

mod parameters;

pub mod local;

pub mod sites;

mod prefix;

pub mod sign_on;

mod admission;

mod openapi;

mod table;

pub mod monitoring;

mod dispatch;

mod tls;

mod connection;

mod planes;

mod server;

mod probe;

pub use admission::PAGE_CLOSED;
pub use hyper::http::Extensions;
pub use probe::probe;
pub use scrapes::MirrorPage;
pub use server::HttpServer;
pub use table::{BrowserPages, FailureWriter, RouteTable};
