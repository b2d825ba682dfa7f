//! Copies topics to Apache Iceberg tables, exactly once (ADR 66). It is a client, and the tables are its only state.
//!
//! All tables of a [`Lake`] run in one task. Modules are listed lowest first: each uses only those above it.

mod error;
mod progress;
mod memory;
mod context;
mod objects;
mod stored_table;
mod upkeep;
mod cursor;
mod reader;
mod sample;
mod writer;
mod lake;

pub use context::{Lake, LakeOptions, SchemaAnswer, SchemaSource};
pub use error::LakeError;
pub use progress::{LakeProgress, TableProgress};
pub use sample::sample_values;
