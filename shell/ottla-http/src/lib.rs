//! A node's HTTP server: the console, metrics, health checks, schemas and records. `table` lists the routes, and
//! `dispatch` leads each request to one of them. Handlers act as their caller (ADR 39).
//!
//! A module uses only modules that stand before it in this file.

mod error;

mod memory;

mod work;

mod spelling;

mod fields;

mod base_url;

mod answer;

mod scrapes;

mod idle;

mod together;

mod pulse;

mod started;

mod lone;

mod places;

mod peer;

mod request_body;

mod call;

mod route;

mod parameters;

mod sites;

mod prefix;

mod admission;

mod monitoring;

mod schemas;

mod time_text;

mod records;

mod proxy;

mod events;

mod queues;

mod console;

mod openapi;

mod table;

mod dispatch;

mod tls;

mod connection;

mod server;

mod probe;

pub use probe::probe;
pub use scrapes::MirrorPage;
pub use server::HttpServer;
