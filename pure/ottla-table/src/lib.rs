//! Records as the rows of a table: [`load`] reads CSV and JSON files, [`filter`] chooses records by their fields, and
//! [`export`] writes CSV. The commands and the console share all three (ADR 51).
//!
//! Modules are listed lowest first: each uses only those above it.

mod json;
mod record;

pub mod text;

pub mod export;
pub mod filter;
pub mod load;

pub use json::normalized_json;
pub use record::{PartView, RecordView};
